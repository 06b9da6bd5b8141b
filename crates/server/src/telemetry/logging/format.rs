//! Adds the request id to log lines that belong to a request.

use std::fmt::{self, Write};

use streamkeeper_http::server::RequestContext;
use tracing::{Event, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

use crate::config::LogFormat;

/// The name of the field, which some events set themselves.
const REQUEST_ID: &str = "request_id";

/// A format that adds `request_id` and `trace_id` to the end of lines.
///
/// A span would be slower: it formats its fields for each request, even if nothing is logged.
pub(super) struct WithRequest<F> {
    pub(super) format: F,
    pub(super) kind: LogFormat,
}

impl<S, N, F> FormatEvent<S, N> for WithRequest<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        let Some(request) = RequestContext::current() else {
            return self.format.format_event(context, writer, event);
        };
        let mut line = String::new();
        self.format.format_event(context, Writer::new(&mut line), event)?;
        let has_id = event.metadata().fields().field(REQUEST_ID).is_some();
        writer.write_str(&add(line.trim_end(), self.kind, &request, has_id)?)
    }
}

/// Adds the ids to a line. They contain no characters that need escaping.
fn add(
    line: &str,
    kind: LogFormat,
    request: &RequestContext,
    has_id: bool,
) -> Result<String, fmt::Error> {
    let id = request.id();
    let trace = request.trace();
    let trace = trace.map(|trace| format!("{:032x}", trace.trace_id));
    let mut line = line.to_owned();
    match kind {
        LogFormat::Text => {
            if !has_id {
                write!(line, " {REQUEST_ID}={id}")?;
            }
            if let Some(trace) = trace {
                write!(line, " trace_id={trace}")?;
            }
            line.push('\n');
        }
        LogFormat::Json => {
            // Top-level members instead of `fields`, so that every line has them in the same place.
            let closed = line.pop();
            debug_assert_eq!(closed, Some('}'), "an event is an object");
            write!(line, ",\"{REQUEST_ID}\":\"{id}\"")?;
            if let Some(trace) = trace {
                write!(line, ",\"trace_id\":\"{trace}\"")?;
            }
            line.push_str("}\n");
        }
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use http::HeaderMap;

    use super::*;

    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";

    fn request(headers: &[(&'static str, &str)]) -> RequestContext {
        let header = |(name, value): &(&'static str, &str)| {
            (http::HeaderName::from_static(name), value.parse().expect("a value"))
        };
        RequestContext::of(&headers.iter().map(header).collect::<HeaderMap>(), 5)
    }

    #[test]
    fn a_line_names_its_request_once() {
        let plain = request(&[]);
        let text = |has_id| add("WARN failed", LogFormat::Text, &plain, has_id);
        assert_eq!(text(false).as_deref(), Ok("WARN failed request_id=0000000000000005\n"));
        assert_eq!(text(true).as_deref(), Ok("WARN failed\n"));
    }

    #[test]
    fn a_line_of_json_stays_an_object() {
        let traceparent = format!("00-{TRACE}-b7ad6b7169203331-00");
        let traced = request(&[("x-request-id", "a-7"), ("traceparent", &traceparent)]);
        let line = add(r#"{"fields":{}}"#, LogFormat::Json, &traced, true).expect("a line");
        let line: serde_json::Value = serde_json::from_str(&line).expect("JSON");
        assert_eq!((&line["request_id"], &line["trace_id"]), (&"a-7".into(), &TRACE.into()));
    }
}
