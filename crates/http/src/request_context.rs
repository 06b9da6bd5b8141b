//! The identity of the current request in logs, errors and traces.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use http::{HeaderMap, HeaderName, HeaderValue};
use streamkeeper::{TraceContext, TraceParent};

/// The header with the request id of a client or proxy.
const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// The header with the trace that a request belongs to.
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// The vendor-specific state of a trace (W3C Trace Context).
const TRACESTATE: HeaderName = HeaderName::from_static("tracestate");

/// The longest [`TRACESTATE`] that is forwarded, in bytes. The standard requires at least 512.
const MAX_STATE: usize = 4096;

/// Maximum length of a request id that is taken from the client, in bytes.
const MAX_LENGTH: usize = 128;

thread_local! {
    /// The request that the thread is working on. It changes several times per request. It needs no
    /// destructor, which makes the thread-local access faster.
    static CURRENT: Cell<Option<CurrentRequest>> = const { Cell::new(None) };
    /// The request's id and trace from the client, if it has sent any.
    static INCOMING: Cell<Option<Arc<IncomingContext>>> = const { Cell::new(None) };
}

#[derive(Debug, Clone, Copy)]
struct CurrentRequest {
    drawn: u64,
    has_incoming: bool,
}

/// The context of the current request. Cheap to clone: it allocates only if the client sends an id
/// or a trace.
///
/// A server enters it whenever it works on the request, so that log events can be assigned to the
/// request:
///
/// ```
/// use http::HeaderMap;
/// use streamkeeper_http::server::RequestContext;
///
/// let context = RequestContext::of(&HeaderMap::new(), 7);
/// let id = context.enter(|| RequestContext::current().map(|context| context.id().to_string()));
/// assert_eq!(id.as_deref(), Some("0000000000000007"));
/// assert!(RequestContext::current().is_none());
/// ```
#[derive(Debug, Clone)]
pub struct RequestContext {
    drawn: u64,
    /// Most requests have neither an id nor a trace. Then the context is small.
    incoming: Option<Arc<IncomingContext>>,
}

/// The id and the trace that a client has sent.
#[derive(Debug, Clone, Default)]
struct IncomingContext {
    id: Option<Arc<str>>,
    trace: Option<TraceParent>,
    is_random: bool,
    state: Option<Arc<str>>,
}

/// The id of a request.
#[derive(Debug, Clone)]
pub struct RequestId(Id);

#[derive(Debug, Clone)]
enum Id {
    Drawn(u64),
    Given(Arc<str>),
}

/// Restores the previous request of the thread when dropped.
struct Entered {
    previous: Option<CurrentRequest>,
    /// The client's id and trace of the previous request, if they were replaced.
    incoming: Option<Arc<IncomingContext>>,
}

impl Drop for Entered {
    fn drop(&mut self) {
        if CURRENT.replace(self.previous).is_some_and(|request| request.has_incoming) {
            INCOMING.set(self.incoming.take());
        }
    }
}

impl RequestContext {
    /// Creates the context of a request with these headers. The id is its `X-Request-Id`, if that
    /// is short and has only letters, digits and `-_.:/+=@~`; otherwise the number `drawn`.
    pub fn of(headers: &HeaderMap, drawn: u64) -> Self {
        let mut given = None;
        let mut trace = None;
        let mut has_state = false;
        // In one pass: a request has few headers, and looking each of these up costs more.
        for (name, value) in headers {
            if *name == X_REQUEST_ID {
                given = given.or(Some(value));
            } else if *name == TRACEPARENT {
                trace = trace.or(Some(value));
            } else if *name == TRACESTATE {
                has_state = true;
            }
        }
        if given.is_none() && trace.is_none() {
            return Self { drawn, incoming: None };
        }
        let id = given.and_then(|id| given_id(id.as_bytes()));
        let trace = trace.and_then(|value| TraceContext::parse(value.as_bytes()));
        // `tracestate` is invalid without `traceparent`.
        let state = trace.as_ref().filter(|_| has_state).and_then(|_| trace_state(headers));
        let is_random = trace.as_ref().is_some_and(|trace| trace.is_random);
        let trace = trace.map(|trace| trace.parent);
        Self { drawn, incoming: Some(Arc::new(IncomingContext { id, trace, is_random, state })) }
    }

    /// The id of the request, which errors return as `request_id`.
    pub fn id(&self) -> RequestId {
        let given = self.incoming.as_ref().and_then(|incoming| incoming.id.clone());
        RequestId(given.map_or(Id::Drawn(self.drawn), Id::Given))
    }

    /// The trace that the request belongs to.
    pub fn trace(&self) -> Option<TraceParent> {
        self.incoming.as_ref()?.trace
    }

    /// The value of `tracestate`.
    pub fn trace_state(&self) -> Option<&str> {
        self.incoming.as_ref()?.state.as_deref()
    }

    /// Makes requests that this one causes part of a trace: that of the span in which the server
    /// answers this one.
    pub fn set_trace(&mut self, parent: TraceParent) {
        let incoming = Arc::make_mut(self.incoming.get_or_insert_default());
        if incoming.trace.is_none_or(|before| before.trace_id != parent.trace_id) {
            (incoming.is_random, incoming.state) = (false, None);
        }
        incoming.trace = Some(parent);
    }

    /// The trace context for requests that this one causes.
    pub fn trace_context(&self) -> Option<Arc<TraceContext>> {
        let incoming = self.incoming.as_ref()?;
        let mut context = TraceContext::from(incoming.trace?);
        (context.is_random, context.state) = (incoming.is_random, incoming.state.clone());
        Some(Arc::new(context))
    }

    /// Adds the id and the trace to the headers of a request that is made on behalf of this one.
    pub fn pass_on(&self, headers: &mut HeaderMap) {
        let outgoing = [
            (X_REQUEST_ID, Some(self.id().to_string())),
            (TRACEPARENT, self.trace_context().map(|trace| trace.trace_parent())),
            (TRACESTATE, self.trace_state().map(str::to_owned)),
        ];
        for (name, text) in outgoing {
            // Their characters are valid in a header.
            if let Some(Ok(value)) = text.map(HeaderValue::try_from) {
                headers.insert(name, value);
            }
        }
    }

    /// Runs a part of the work on the request, such as one poll of its future.
    #[inline]
    pub fn enter<T>(&self, work: impl FnOnce() -> T) -> T {
        let request = CurrentRequest { drawn: self.drawn, has_incoming: self.incoming.is_some() };
        let incoming =
            self.incoming.as_ref().and_then(|incoming| INCOMING.replace(Some(incoming.clone())));
        let _entered = Entered { previous: CURRENT.replace(Some(request)), incoming };
        work()
    }

    /// The request that is being worked on; `None` outside of [`enter`](Self::enter).
    pub fn current() -> Option<Self> {
        let CurrentRequest { drawn, has_incoming } = CURRENT.get()?;
        let read = |incoming: &Cell<Option<Arc<IncomingContext>>>| {
            let found = incoming.take();
            incoming.set(found.clone());
            found
        };
        // While a thread ends, only the number is available.
        let incoming = if has_incoming { INCOMING.try_with(read).ok().flatten() } else { None };
        Some(Self { drawn, incoming })
    }
}

/// The combined value of all `tracestate` headers; `None` if it is too long.
fn trace_state(headers: &HeaderMap) -> Option<Arc<str>> {
    let lines = headers.get_all(TRACESTATE).iter().map(HeaderValue::to_str);
    let lines: Vec<&str> = lines.collect::<Result<_, _>>().ok()?;
    let list = lines.join(",");
    (list.len() <= MAX_STATE).then(|| list.into())
}

fn given_id(value: &[u8]) -> Option<Arc<str>> {
    let is_sane = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.:/+=@~".contains(byte);
    let fits = (1..=MAX_LENGTH).contains(&value.len()) && value.iter().all(is_sane);
    std::str::from_utf8(value).ok().filter(|_| fits).map(Arc::from)
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Id::Drawn(number) => write!(f, "{number:016x}"),
            Id::Given(text) => f.write_str(text),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(given: &[u8]) -> String {
        let value = HeaderValue::from_bytes(given).expect("a value");
        let headers = HeaderMap::from_iter([(X_REQUEST_ID, value)]);
        RequestContext::of(&headers, 255).id().to_string()
    }

    #[test]
    fn a_valid_request_id_is_used() {
        for sane in ["a", "7f3c-11", "Root=1-67891233-abcdef012345678912345678", &"x".repeat(128)] {
            assert_eq!(id(sane.as_bytes()), sane);
        }
        for odd in ["", " ", "a b", "a\"b", "a\\b", "a\tb", "{}", "é", &"x".repeat(129)] {
            assert_eq!(id(odd.as_bytes()), "00000000000000ff", "{odd:?}");
        }
    }

    #[test]
    fn a_forwarded_request_has_the_same_id() {
        let mut headers = HeaderMap::new();
        let context = RequestContext::of(&HeaderMap::new(), 9);
        headers.insert(X_REQUEST_ID, HeaderValue::from_static("odd \""));
        context.pass_on(&mut headers);
        let passed_on = RequestContext::of(&headers, 1);
        assert_eq!(passed_on.id().to_string(), context.id().to_string());
    }

    #[test]
    fn forwarded_requests_belong_to_the_same_trace() {
        const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331";
        let passed_on = |given: &[(HeaderName, &str)]| {
            let value = |value: &str| HeaderValue::from_str(value).expect("a value");
            let mut headers = HeaderMap::new();
            for (name, text) in given {
                headers.append(name, value(text));
            }
            let mut passed_on = HeaderMap::new();
            RequestContext::of(&headers, 1).pass_on(&mut passed_on);
            let text = |name| passed_on.get(name).map(|value| value.to_str().unwrap().to_owned());
            (text(TRACEPARENT), text(TRACESTATE))
        };
        for flags in ["00", "01", "02", "03"] {
            let parent = format!("{TRACE}-{flags}");
            let states = [(TRACESTATE, "a=1,b=2"), (TRACESTATE, "c=3")];
            let given = [&[(TRACEPARENT, parent.as_str())][..], &states].concat();
            assert_eq!(passed_on(&given), (Some(parent.clone()), Some("a=1,b=2,c=3".to_owned())));
        }
        assert_eq!(passed_on(&[(TRACESTATE, "a=1")]), (None, None), "a state needs a trace");
        assert_eq!(passed_on(&[(TRACEPARENT, "nonsense"), (TRACESTATE, "a=1")]), (None, None));
    }

    #[test]
    fn the_outer_request_is_current_again_after_the_inner_one() {
        let current = || RequestContext::current().map(|context| context.id().to_string());
        let [outer, inner] = [1, 2].map(|drawn| RequestContext::of(&HeaderMap::new(), drawn));
        outer.enter(|| {
            assert_eq!(inner.enter(current), Some("0000000000000002".to_owned()));
            assert_eq!(current(), Some("0000000000000001".to_owned()));
        });
        assert_eq!(current(), None);
    }
}
