//! The table of all kinds of request.
//!
//! In its texts, `{B}` is a base path and `{F}` the other one, `{N}` is the folder of a cell's
//! streams, and `{S}` the id of its subscription. The stream `{N}/a` has the messages [`STORED`].

use http::{HeaderMap, HeaderName};
use streamkeeper_http::server::{Closure, Operation};

/// The messages of `{N}/a`: two rows of a table.
pub(super) const STORED: &str = concat!(
    r#"[{"type":"row","key":"1","value":"first","headers":{"operation":"insert"}},"#,
    r#"{"type":"row","key":"2","value":"second","headers":{"operation":"insert"}}]"#,
);

/// The message that writes send.
pub(super) const MESSAGE: &str =
    "{\"type\":\"row\",\"key\":\"3\",\"value\":\"third\",\"headers\":{\"operation\":\"insert\"}}\n";

/// The configuration of the subscription `{S}`. A claim lasts longer than any test.
pub(super) const SUBSCRIPTION: &str =
    r#"{"type":"pull-wake","pattern":"{N}/*","wake_stream":"{N}-wake","lease_ttl_ms":600000}"#;

pub(super) const JSON: Header = ("content-type", "application/json");
const CLOSE: Header = ("stream-closed", "true");
const LIVE: Header = ("stream-append", "live");
const HTML: Header = ("accept", "text/html");

type Header = (&'static str, &'static str);

/// A kind of request, and the properties from which the rules derive their expectations.
#[derive(Debug, Clone, Copy)]
pub(super) struct Row {
    pub(super) method: &'static str,
    pub(super) target: &'static str,
    pub(super) headers: &'static [Header],
    pub(super) body: &'static str,
    pub(super) needs: Needs,
    /// The status if nothing is in the way.
    pub(super) status: u16,
    /// A text in the body of that response.
    pub(super) shows: &'static str,
    /// The label `operation` in metrics.
    pub(super) label: &'static str,
    pub(super) mode: Mode,
    pub(super) caching: Caching,
    /// Whether it adds something that quotas count.
    pub(super) stores: bool,
    /// The status of its repetition, if that stores nothing.
    pub(super) repeated: Option<u16>,
}

/// The credential that a request needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Needs {
    Grants(&'static str),
    /// Any key with a grant that fits some stream: the response has only what the key may see.
    AnyKey,
    /// The token of a worker that has claimed `{S}`.
    WorkerToken,
    Nothing,
}

/// The way in which a request lasts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Short,
    LongPoll,
    Events,
    /// Events of many streams.
    Group,
    Raw,
    LiveAppend,
    LiveBatch,
}

/// The caches that may store a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caching {
    /// No cache: it says so, or its method is not cacheable.
    Never,
    /// All caches if everyone may read the stream, and otherwise only the client's.
    History,
    Always,
}

const READ: Needs = Needs::Grants("read:{N}/a");
const LIST: Needs = Needs::Grants("list,read:{N}/");
const CREATE: Needs = Needs::Grants("create:{N}/new");
const APPEND: Needs = Needs::Grants("append:{N}/a");
const DELETE: Needs = Needs::Grants("delete:{N}/a");
const SUBSCRIBE: Needs = Needs::Grants("subscribe,read:{N}/ append:{N}-wake");

/// Lists the rows of each operation. Does not compile unless every operation has one, and panics if
/// the server takes a row for another operation.
macro_rules! by_operation {
    ($($operation:pat => $rows:expr,)*) => {{
        let arm = |operation| match operation { $($operation => stringify!($operation),)* };
        let mut all = Vec::new();
        $(
            let rows: &[Row] = &$rows;
            assert!(!rows.is_empty(), "{} has no row", stringify!($operation));
            for row in rows {
                assert_eq!(arm(row.operation()), stringify!($operation), "{row:?}");
            }
            all.extend(rows);
        )*
        all
    }};
}

/// All rows.
pub(super) fn all() -> Vec<Row> {
    const PRODUCER: &[Header] =
        &[JSON, ("producer-id", "p"), ("producer-epoch", "0"), ("producer-seq", "0")];
    const FORK: Header = ("stream-forked-from", "{F}/{N}/a");
    const AT_START: Header = ("stream-fork-offset", "0000000000000000_0000000000000000");
    let needs = |grants, row| Row { needs: Needs::Grants(grants), ..row };
    let read = |target| row("GET", target, READ, 200).shows("first").label("read");
    let poll = |target| read(target).live(Mode::LongPoll, "long_poll").cached(Caching::History);
    let events = |target| read(target).live(Mode::Events, "sse");
    let group = |target| read(target).live(Mode::Group, "sse");
    let create = row("PUT", "{B}/{N}/new", CREATE, 201).label("create").stores().repeated(200);
    let fork = needs("create:{N}/new read,fork:{N}/a", create);
    let append = row("POST", "{B}/{N}/a", APPEND, 204).label("append").stores();
    let last = needs("append,close:{N}/a", append);
    let live = |row: Row, headers| row.with(headers, MESSAGE).live(Mode::LiveAppend, "live_append");
    let patch = |headers| row("PATCH", "{B}/{N}/a", DELETE, 200).with(headers, "");
    let protocol = by_operation! {
        Operation::Preflight => [row("OPTIONS", "{B}/{N}/a", Needs::Nothing, 204)],
        Operation::Head => [row("HEAD", "{B}/{N}/a", READ, 200).with(&[("stream-batch", "true")], "").label("head")],
        Operation::Read => [
            read("{B}/{N}/a"),
            read("{B}/{N}/a?offset=-1&page-size=1").cached(Caching::History),
            read("{B}/{N}/a?offset=now-2"),
            read("{B}/{N}/a?offset=message:0"),
            read("{B}/{N}/a?offset=-1&where=type=row"),
            read("{B}/{N}/a?offset=-1&fold=key"),
        ],
        Operation::LongPoll => [
            poll("{B}/{N}/a?offset=-1&live=long-poll"),
            poll("{B}/{N}/a?offset=-1&live=true&where=type=row"),
        ],
        Operation::Sse => [
            events("{B}/{N}/a?offset=-1&live=sse"),
            events("{B}/{N}/a?offset=-1&l%69ve=%73se&where=type=row"),
            events("{B}/{N}/a?offset=-1&live=sse&fold=key"),
        ],
        Operation::Raw => [read("{B}/{N}/a?offset=-1&live=raw").live(Mode::Raw, "raw")],
        Operation::List => [
            row("GET", "{B}/?prefix={N}/", LIST, 200).shows("/a").label("read"),
            row("GET", "{B}/{N}/?list=true", LIST, 200).shows(r#"{"name":"a"}"#).label("read"),
        ],
        Operation::Follow => [
            group("{B}/?offset=-1&live=sse&stream={N}/a"),
            Row { needs: LIST, ..group("{B}/?offset=-1&live=sse&prefix={N}/") },
            group("{B}/{N}/?list=true&offset=-1&live=sse&stream=a"),
            Row { needs: LIST, ..group("{B}/{N}/?list=true&offset=-1&live=sse") },
        ],
        Operation::Create { is_fork: false, is_live: false } => [
            create,
            create.with(&[JSON], MESSAGE),
        ],
        Operation::Create { is_fork: false, is_live: true } => [
            live(create, &[JSON, LIVE]).repeated(409),
        ],
        Operation::Create { is_fork: true, is_live: false } => [fork.with(&[FORK], "")],
        Operation::Create { is_fork: true, is_live: true } => [
            live(fork, &[JSON, LIVE, FORK, AT_START]).repeated(409),
        ],
        Operation::Append { closure: Closure::None, is_live: false } => [
            append.with(&[JSON], MESSAGE),
            append.with(&[JSON, ("idempotency-key", "event")], MESSAGE).repeated(204),
            Row { status: 200, ..append }.with(PRODUCER, MESSAGE).repeated(204),
        ],
        Operation::Append { closure: Closure::None, is_live: true } => [
            live(append, &[JSON, LIVE]),
        ],
        Operation::Append { closure: Closure::After, is_live: false } => [
            last.with(&[JSON, CLOSE], MESSAGE),
        ],
        Operation::Append { closure: Closure::After, is_live: true } => [
            live(last, &[JSON, LIVE, CLOSE]),
        ],
        Operation::Append { closure: Closure::Only, is_live: _ } => [
            Row { stores: false, ..needs("close:{N}/a", append) }.with(&[CLOSE], ""),
        ],
        Operation::Trim => [patch(&[("stream-earliest-offset", "message:1")])],
        Operation::Erase => [
            patch(&[("stream-erase", "message:1")]).shows(r#""messages":1"#),
            row("PATCH", "{B}/{N}/a?where=value=first", DELETE, 200)
                .with(&[("stream-erase", "-1..now; filtered")], "")
                .shows(r#""messages":1"#),
            patch(&[("stream-erase", "deleted")]),
        ],
        Operation::ErasePrefix => [
            row("PATCH", "{B}/?prefix={N}/", Needs::Grants("delete:{N}/"), 200)
                .with(&[("stream-erase", "deleted")], ""),
            row("PATCH", "{B}/{N}/", Needs::Grants("delete:{N}/"), 200)
                .with(&[("stream-erase", "deleted-below")], ""),
        ],
        Operation::Delete => [row("DELETE", "{B}/{N}/a", DELETE, 204).label("delete")],
        Operation::Control => [subscriptions(), batches()].concat(),
        Operation::Unknown => [row("PATCH", "{B}/{N}/a", Needs::AnyKey, 405)],
    };
    [protocol, beside_streams()].concat()
}

fn subscriptions() -> Vec<Row> {
    const WAKE: &str = r#"{"wake_id":"{WAKE}","generation":{GENERATION}}"#;
    const WORK: &str = r#"{"worker":"w","seq":1,"capacity":1,"page_size":1000}"#;
    const RETRY: &str = concat!(
        r#"{"stream":"{N}/a","from":"0000000000000000_0000000000000000","#,
        r#""to":"0000000000000000_0000000000000000"}"#,
    );
    const ACK: &str = r#"{"wake_id":"{WAKE}","generation":{GENERATION},"acks":[]}"#;
    let get = |target, needs| row("GET", target, needs, 200).label("read");
    let post = |target, needs, status, body| {
        row("POST", target, needs, status).with(&[JSON], body).label("append")
    };
    let delete = |target| row("DELETE", target, SUBSCRIBE, 204).label("delete");
    vec![
        get("{B}/__ds/subscriptions?prefix={S}", Needs::AnyKey).shows("{S}"),
        row("PUT", "{B}/__ds/subscriptions/{S}-new", SUBSCRIBE, 201)
            .with(&[JSON], SUBSCRIPTION)
            .label("create")
            .stores()
            .repeated(200),
        get("{B}/__ds/subscriptions/{S}", SUBSCRIBE).shows("pull-wake"),
        row("HEAD", "{B}/__ds/subscriptions/{S}", SUBSCRIBE, 200).label("head"),
        delete("{B}/__ds/subscriptions/{S}"),
        post("{B}/__ds/subscriptions/{S}/streams", SUBSCRIBE, 204, r#"{"streams":["{N}/b"]}"#),
        delete("{B}/__ds/subscriptions/{S}/streams/{N}/a"),
        get("{B}/__ds/subscriptions/{S}/backlog", SUBSCRIBE).shows("waited_ms"),
        row("HEAD", "{B}/__ds/subscriptions/{S}/backlog", SUBSCRIBE, 200).label("head"),
        post("{B}/__ds/subscriptions/{S}/seek", SUBSCRIBE, 204, RETRY),
        post("{B}/__ds/subscriptions/{S}/claim", SUBSCRIBE, 200, r#"{"worker":"w"}"#),
        post("{B}/__ds/subscriptions/{S}/work", SUBSCRIBE, 200, WORK)
            .label("other")
            .shows("granted"),
        post("{B}/__ds/subscriptions/{S}/ack", Needs::WorkerToken, 200, ACK),
        post("{B}/__ds/subscriptions/{S}/release", Needs::WorkerToken, 204, WAKE),
        get("{B}/__ds/jwks.json", Needs::Nothing).shows("keys").cached(Caching::Always),
        row("HEAD", "{B}/__ds/jwks.json", Needs::Nothing, 200)
            .label("head")
            .cached(Caching::Always),
    ]
}

/// Batches of one entry. Their status is that of the entry if it is refused.
fn batches() -> Vec<Row> {
    // The message is so long that a quota has room for it only once.
    macro_rules! entries {
        () => {
            concat!(
                r#""entries":[{"stream":"{N}/a","contentType":"application/json","close":true,"#,
                r#""text":"[\"third third third third third third third third third third\"]","#,
                r#""producer":{"id":"p","epoch":0,"seq":0}}]"#,
            )
        };
    }
    const PRODUCE: &str = concat!("{", entries!(), "}");
    const PRODUCE_LINE: &str = concat!(r#"{"id":1,"#, entries!(), "}\n");
    let batch = |grants, body| {
        let row = row("POST", "{B}/__ds/batch", Needs::Grants(grants), 200);
        row.with(&[JSON], body).label("append").shows("offset")
    };
    let live = |grants, line| {
        let row = batch(grants, "").with(&[("content-type", "application/x-ndjson"), LIVE], line);
        row.live(Mode::LiveBatch, "live_append")
    };
    vec![
        live("append,close:{N}/a", PRODUCE_LINE).stores().repeated(200),
        batch("append,close:{N}/a", PRODUCE).stores().repeated(200),
        batch("close:{N}/a", r#"{"entries":[{"stream":"{N}/a","close":true}]}"#),
        batch("read:{N}/a", r#"{"entries":[{"stream":"{N}/a","head":true}]}"#),
    ]
}

fn beside_streams() -> Vec<Row> {
    vec![
        row("GET", "/streams/{N}/a", READ, 200).with(&[HTML], "").shows("2 messages").label("read"),
        row("GET", "/healthz", Needs::Nothing, 200).label("read"),
        row("HEAD", "/healthz", Needs::Nothing, 200).label("head"),
        row("HEAD", "/nowhere", Needs::Nothing, 404).label("head"),
    ]
}

fn row(method: &'static str, target: &'static str, needs: Needs, status: u16) -> Row {
    Row {
        method,
        target,
        headers: &[],
        body: "",
        needs,
        status,
        shows: "",
        label: "other",
        mode: Mode::Short,
        caching: Caching::Never,
        stores: false,
        repeated: None,
    }
}

impl Row {
    fn with(self, headers: &'static [Header], body: &'static str) -> Self {
        Self { headers, body, ..self }
    }

    fn shows(self, shows: &'static str) -> Self {
        Self { shows, ..self }
    }

    fn label(self, label: &'static str) -> Self {
        Self { label, ..self }
    }

    fn live(self, mode: Mode, label: &'static str) -> Self {
        Self { mode, label, ..self }
    }

    fn cached(self, caching: Caching) -> Self {
        Self { caching, ..self }
    }

    fn stores(self) -> Self {
        Self { stores: true, ..self }
    }

    fn repeated(self, status: u16) -> Self {
        Self { repeated: Some(status), ..self }
    }

    /// The operation as which the server classifies it.
    fn operation(&self) -> Operation {
        let pairs = self.headers.iter();
        let mut headers: HeaderMap = pairs
            .map(|(name, value)| (HeaderName::from_static(name), value.parse().unwrap()))
            .collect();
        headers.insert("content-length", self.body.len().into());
        let uri: http::Uri = self.target["{B}".len()..].replace(['{', '}'], "").parse().unwrap();
        let operation = Operation::of(&self.method.parse().unwrap(), &uri, &headers);
        match uri.path() {
            _ if self.is_control() || self.is_batch() => Operation::Control,
            path if path.ends_with('/') => operation.of_folder(),
            _ => operation,
        }
    }

    /// Whether it belongs to the protocol, and not to a web page or a health check.
    pub(super) fn is_api(&self) -> bool {
        self.target.starts_with("{B}")
    }

    /// Whether it is about subscriptions.
    pub(super) fn is_control(&self) -> bool {
        self.target.contains("/__ds/") && !self.is_batch()
    }

    pub(super) fn is_batch(&self) -> bool {
        self.target.ends_with("/__ds/batch")
    }

    pub(super) fn is_read(&self) -> bool {
        matches!(self.method, "GET" | "HEAD")
    }

    pub(super) fn is_live_read(&self) -> bool {
        !matches!(self.mode, Mode::Short | Mode::LiveAppend | Mode::LiveBatch)
    }

    /// Whether it needs a key, or a URL that a key has signed.
    pub(super) fn needs_key(&self) -> bool {
        matches!(self.needs, Needs::Grants(_) | Needs::AnyKey)
    }

    /// The grants that are just sufficient.
    pub(super) fn grants(&self) -> &'static str {
        match self.needs {
            Needs::Grants(grants) => grants,
            _ => "subscribe,read:{N}/ append:{N}-wake",
        }
    }
}
