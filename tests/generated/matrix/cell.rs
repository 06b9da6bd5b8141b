//! One kind of request over one version of HTTP, with streams and keys of its own.

use std::fmt::Debug;
use std::ops::Deref;

use serde_json::Value;
use streamkeeper::Timestamp;
use streamkeeper_auth::{Secret, signed_url};

use super::client::{Answer, Call, Exchange, Version};
use super::requests::{JSON, MESSAGE, Mode, Needs, Row, STORED, SUBSCRIPTION};
use super::server::RuleServer;

/// A message that is written while a request is open.
pub(super) const LATE: &str =
    r#"{"type":"row","key":"4","value":"belated","headers":{"operation":"insert"}}"#;

/// The part of a cell that is known before the server starts.
pub(super) struct Case {
    pub(super) row: Row,
    pub(super) version: Version,
    /// The first segment of its stream names, and the id of its subscription.
    pub(super) id: String,
    /// The folder of its streams below the id.
    pub(super) folder: &'static str,
    /// The base path of its request, and the other one.
    pub(super) bases: [&'static str; 2],
    pub(super) grants: String,
    /// A key with exactly these grants.
    pub(super) key: Secret,
    /// The keys that the rule has added.
    pub(super) others: Vec<Secret>,
}

pub(super) struct Cell<'a> {
    pub(super) server: &'a RuleServer,
    case: &'a Case,
    /// The value of `{N}`.
    pub(super) names: String,
    /// The end of `{N}/a`.
    tail: String,
    /// The response to a worker's claim.
    claim: Value,
}

impl Deref for Cell<'_> {
    type Target = Case;

    fn deref(&self) -> &Case {
        self.case
    }
}

/// A request that the server has accepted and not finished.
pub(super) enum Open {
    /// The response has not begun: a long-poll, or a write whose body has not ended.
    Waiting(Exchange),
    Reading(Box<Answer>),
}

impl Open {
    pub(super) async fn answer(self) -> Answer {
        match self {
            Self::Waiting(exchange) => exchange.answer().await,
            Self::Reading(answer) => *answer,
        }
    }
}

impl<'a> Cell<'a> {
    pub(super) fn new(server: &'a RuleServer, case: &'a Case) -> Self {
        let names = format!("{}/{}", case.id, case.folder);
        Self { server, case, names, tail: String::new(), claim: Value::Null }
    }

    /// Creates what the request needs.
    pub(super) async fn prepare(&mut self) {
        let server = self.server;
        if self.row.is_control() {
            server.arrange(self.json("PUT", "{B}/{N}-wake", "")).await;
            server.arrange(self.json("PUT", "{B}/__ds/subscriptions/{S}", SUBSCRIPTION)).await;
        }
        let created = server.arrange(self.json("PUT", "{B}/{N}/a", STORED)).await;
        self.tail = created.header("stream-next-offset");
        if self.row.is_control() {
            // There is work to claim once the wake stream has an event.
            server.arrange(self.json("GET", "{B}/{N}-wake?offset=-1&live=long-poll", "")).await;
        }
        if self.row.needs == Needs::WorkerToken {
            let claim = self.json("POST", "{B}/__ds/subscriptions/{S}/claim", r#"{"worker":"w"}"#);
            self.claim = serde_json::from_str(&server.arrange(claim).await.text).unwrap();
        }
    }

    /// Replaces the placeholders of the table.
    pub(super) fn fill(&self, text: &str) -> String {
        text.replace("{B}", self.bases[0])
            .replace("{F}", self.bases[1])
            .replace("{N}", &self.names)
            .replace("{S}", &self.id)
            .replace("{WAKE}", self.claim["wake_id"].as_str().unwrap_or("none"))
            .replace("{GENERATION}", &self.claim["generation"].as_u64().unwrap_or(1).to_string())
    }

    /// Another request than that of the row.
    pub(super) fn json(&self, method: &'static str, target: &str, body: &str) -> Call {
        Call::new(method, self.fill(target)).header(JSON.0, JSON.1).body(self.fill(body))
    }

    /// The request without a credential.
    pub(super) fn anonymous(&self) -> Call {
        let Row { method, target, headers, body, .. } = self.row;
        let call = Call::new(method, self.fill(target)).body(self.fill(body));
        headers.iter().fold(call, |call, (name, value)| call.header(name, self.fill(value)))
    }

    /// The request with the credential that it needs.
    pub(super) fn call(&self) -> Call {
        match self.row.needs {
            Needs::Nothing => self.anonymous(),
            Needs::WorkerToken => {
                self.anonymous().bearer(self.claim["token"].as_str().unwrap_or("none"))
            }
            Needs::Grants(_) | Needs::AnyKey => self.anonymous().bearer(self.key.reveal()),
        }
    }

    /// Signs a request with the cell's key, including its `Stream-*` headers if `pins` is set.
    pub(super) fn sign(&self, call: Call, pins: bool, expires_at: Timestamp) -> Call {
        let (path, query) = call.target.split_once('?').unwrap_or((&call.target, ""));
        let pinned = call.headers.iter().filter(|(name, _)| pins && name.starts_with("stream-"));
        let pinned =
            pinned.map(|(name, value)| format!("ds-header-{name}={value}").replace(' ', "%20"));
        let query = pinned.chain([query.to_owned()]).filter(|part| !part.is_empty());
        let query = query.collect::<Vec<_>>().join("&");
        let method = if call.method == "HEAD" { "GET" } else { call.method };
        let target = signed_url::sign(self.key.parts(), method, path, &query, expires_at);
        Call { target, ..call }
    }

    /// Sends a request on a new connection.
    pub(super) async fn send(&self, call: &Call) -> Answer {
        self.server.clients.connect(self.version).await.begin(call).answer().await
    }

    /// Lets a long-poll wait, instead of returning the stored messages.
    pub(super) fn at_tail(&self, call: Call) -> Call {
        let target = call.target.replace("offset=-1", &format!("offset={}", self.tail));
        if self.row.mode == Mode::LongPoll { Call { target, ..call } } else { call }
    }

    /// Begins a live read that has all stored messages, a live append whose first message is
    /// stored, or a write without its body. A long-poll may not have arrived yet.
    pub(super) async fn open(&self, call: Call) -> Open {
        let mut connection = self.server.clients.connect(self.version).await;
        match self.row.mode {
            Mode::Short | Mode::LiveBatch => Open::Waiting(connection.begin_upload(&call).await),
            Mode::LongPoll => Open::Waiting(connection.begin(&self.at_tail(call))),
            Mode::Events | Mode::Group | Mode::Raw => {
                let mut answer = connection.begin(&call).answer().await;
                answer.shows("second").await;
                Open::Reading(Box::new(answer))
            }
            Mode::LiveAppend => {
                let exchange = connection.begin_upload(&call).await;
                exchange.write(MESSAGE);
                Open::Waiting(exchange)
            }
        }
    }

    /// The path of the stream that the request reads or writes.
    pub(super) fn stream(&self) -> &'static str {
        if self.row.method == "PUT" { "{B}/{N}/new" } else { "{B}/{N}/a" }
    }

    /// Everything that a request could change.
    pub(super) async fn snapshot(&self) -> String {
        let mut snapshot = String::new();
        let subscriptions = self.row.is_control().then_some("{B}/__ds/subscriptions?prefix={S}");
        for target in ["{B}/{N}/a", "{B}/{N}/new"].into_iter().chain(subscriptions) {
            let read = self.server.as_root(self.json("GET", target, "")).await;
            let text = if read.status == 200 { without_age(&read.text) } else { String::new() };
            snapshot += &format!("{} {} {text}\n", read.status, read.header("stream-closed"));
        }
        snapshot
    }

    /// Notes a fault unless two values are equal.
    pub(super) fn check<T: PartialEq + Debug>(&self, what: &str, seen: T, expected: T) {
        self.require(what, seen == expected, &format_args!("{seen:?}, not {expected:?}"));
    }

    /// Notes a fault unless a condition holds.
    pub(super) fn require(&self, what: &str, holds: bool, seen: &dyn Debug) {
        let (checks, wrong) = &mut *self.server.verdicts.lock();
        *checks += 1;
        if !holds {
            let Row { method, target, headers, .. } = self.row;
            let version = self.version;
            wrong.push(format!("{version:?} {method} {target} {headers:?}: {what}: {seen:?}"));
        }
    }

    /// Sends a request that must get the row's response.
    pub(super) async fn succeeds(&self, what: &str, call: &Call) -> Answer {
        let mut answer = self.send(call).await;
        let is_right =
            answer.status == self.row.status && answer.shows(&self.fill(self.row.shows)).await;
        self.require(what, is_right, &answer);
        answer
    }

    /// Sends a request that must be refused.
    pub(super) async fn fails(&self, what: &str, call: &Call, status: u16, code: &str) -> Answer {
        let answer = self.send(call).await;
        self.refused(what, &answer, status, code);
        answer
    }

    /// Checks a refusal, and what all refusals have in common.
    pub(super) fn refused(&self, what: &str, answer: &Answer, status: u16, code: &str) {
        let has_code = match self.row.method {
            "HEAD" => answer.text.is_empty(),
            _ => !self.row.is_api() || answer.text.contains(&format!(r#""code":"{code}""#)),
        };
        let is_line = answer.header("content-type") == "application/x-ndjson";
        let caching = if is_line { "no-store, no-transform" } else { "no-store" };
        let is_right = answer.status == status
            && has_code
            && answer.header("cache-control") == caching
            && answer.header("x-content-type-options") == "nosniff"
            && answer.headers.contains_key("retry-after") == matches!(status, 429 | 503 | 507)
            && !answer.text.contains(r#""first""#);
        self.require(&format!("{what}, {status} {code}"), is_right, answer);
    }
}

/// Opens the request of each cell, and waits until the server has accepted them all.
pub(super) async fn open_all(cells: &[Cell<'_>]) -> Vec<Open> {
    let mut all: Vec<Option<Open>> = cells.iter().map(|_| None).collect();
    // Only the number of readers shows that a long-poll has arrived, so they come first.
    for polls in [true, false] {
        for (cell, open) in cells.iter().zip(&mut all) {
            if (cell.row.mode == Mode::LongPoll) == polls {
                *open = Some(cell.open(cell.call()).await);
            }
        }
        if polls {
            cells[0].server.await_readers(all.iter().flatten().count()).await;
        }
    }
    for cell in cells.iter().filter(|cell| cell.row.mode == Mode::LiveAppend) {
        let stored = async || cell.snapshot().await.contains("third");
        streamkeeper_testkit::eventually("the first message of a live append", stored).await;
    }
    all.into_iter().flatten().collect()
}

/// Omits the age of a backlog, which grows without any request.
fn without_age(text: &str) -> String {
    let parts = text.split(r#""oldest_ms":"#);
    parts.map(|part| part.trim_start_matches(|digit: char| digit.is_ascii_digit())).collect()
}
