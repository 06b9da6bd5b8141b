//! The trace of a request, from the headers `traceparent` and `tracestate` (W3C Trace Context).

use std::fmt;
use std::num::{NonZeroU64, NonZeroU128};
use std::sync::Arc;

/// The length of version 00; later versions may append fields.
const LENGTH: usize = 55;

/// The flag of `traceparent` for a random trace id.
const RANDOM: u128 = 2;

/// The position of a request in a distributed trace: the trace, and the operation that caused the
/// request.
///
/// ```
/// use streamkeeper::TraceParent;
///
/// let header = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
/// let parent = TraceParent::parse(header.as_bytes()).ok_or("malformed")?;
/// assert_eq!(format!("{:032x}", parent.trace_id), "4bf92f3577b34da6a3ce929d0e0e4736");
/// assert_eq!(parent.to_string(), header);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TraceParent {
    /// The trace.
    pub trace_id: NonZeroU128,
    /// The operation that caused the request.
    pub span_id: NonZeroU64,
    /// Whether the caller records the trace.
    pub sampled: bool,
}

impl TraceParent {
    /// Parses a header value; `None` if it is malformed, which means that there is no trace.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let fields = value.get(..LENGTH)?;
        let rest = &value[LENGTH..];
        let version = hex(&fields[..2])?;
        let is_known = match version {
            0 => rest.is_empty(),
            0xff => false,
            _ => rest.is_empty() || rest[0] == b'-',
        };
        if !is_known || [2, 35, 52].iter().any(|at| fields[*at] != b'-') {
            return None;
        }
        Some(Self {
            trace_id: NonZeroU128::new(hex(&fields[3..35])?)?,
            span_id: NonZeroU64::new(u64::try_from(hex(&fields[36..52])?).ok()?)?,
            sampled: hex(&fields[53..])? & 1 == 1,
        })
    }
}

/// The trace of a request with everything that requests caused by it must pass on.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct TraceContext {
    /// The position of the request in the trace.
    pub parent: TraceParent,
    /// Whether the trace id is random, as far as the caller knows.
    pub is_random: bool,
    /// The value of `tracestate`.
    pub state: Option<Arc<str>>,
}

impl TraceContext {
    /// Parses the value of `traceparent` with its random flag; `None` if it is malformed.
    pub fn parse(trace_parent: &[u8]) -> Option<Self> {
        let parent = TraceParent::parse(trace_parent)?;
        let flags = hex(&trace_parent[53..LENGTH])?;
        Some(Self { is_random: flags & RANDOM != 0, ..parent.into() })
    }

    /// Formats the value of `traceparent`.
    pub fn trace_parent(&self) -> String {
        let TraceParent { trace_id, span_id, sampled } = self.parent;
        let flags = u8::from(sampled) | u8::from(self.is_random) << 1;
        format!("00-{trace_id:032x}-{span_id:016x}-{flags:02x}")
    }
}

impl From<TraceParent> for TraceContext {
    fn from(parent: TraceParent) -> Self {
        Self { parent, is_random: false, state: None }
    }
}

/// Parses up to 32 lowercase hexadecimal digits.
fn hex(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number, digit| {
        let value = match digit {
            b'0'..=b'9' => digit - b'0',
            b'a'..=b'f' => digit - b'a' + 10,
            _ => return None,
        };
        Some(number << 4 | u128::from(value))
    })
}

/// Formats the header value.
impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { trace_id, span_id, sampled } = self;
        write!(f, "00-{trace_id:032x}-{span_id:016x}-{:02x}", u8::from(*sampled))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "0af7651916cd43dd8448eb211c80319c";
    const SPAN: &str = "b7ad6b7169203331";

    fn parse(text: &str) -> Option<TraceParent> {
        TraceParent::parse(text.as_bytes())
    }

    #[test]
    fn what_is_written_is_read_back() {
        for (trace, span, sampled) in [(1, 1, false), (u128::MAX, u64::MAX, true)] {
            let trace_id = NonZeroU128::new(trace);
            let span_id = NonZeroU64::new(span);
            let trace_id = trace_id.expect("not 0");
            let span_id = span_id.expect("not 0");
            let parent = TraceParent { trace_id, span_id, sampled };
            assert_eq!(parse(&parent.to_string()), Some(parent));
        }
    }

    #[test]
    fn later_versions_are_read_as_far_as_they_are_known() {
        let known = parse(&format!("00-{TRACE}-{SPAN}-01"));
        assert!(known.is_some_and(|parent| parent.sampled));
        assert_eq!(parse(&format!("cc-{TRACE}-{SPAN}-03")), known);
        assert_eq!(parse(&format!("cc-{TRACE}-{SPAN}-01-more")), known);
    }

    #[test]
    fn what_is_malformed_is_no_trace() {
        let none = "0".repeat(32);
        for bad in [
            String::new(),
            "00".to_owned(),
            format!("00-{TRACE}-{SPAN}"),
            format!("00-{TRACE}-{SPAN}-01-more"),
            format!("00-{TRACE}-{SPAN}-01 "),
            format!("cc-{TRACE}-{SPAN}-01.more"),
            format!("ff-{TRACE}-{SPAN}-01"),
            format!("00-{none}-{SPAN}-01"),
            format!("00-{TRACE}-{}-01", &none[..16]),
            format!("00-{}-{SPAN}-01", TRACE.to_uppercase()),
            format!("00-{TRACE}-+{}-01", &SPAN[1..]),
            format!("00_{TRACE}-{SPAN}-01"),
            format!("00-{TRACE}-{SPAN}-é"),
        ] {
            assert_eq!(parse(&bad), None, "{bad}");
        }
    }
}
