//! Sends writes, repeats those without a certain outcome, and checks the responses.

use serde_json::{Value, json};
use streamkeeper::Timestamp;
use streamkeeper_testkit::{Request, Response};

use super::client::Client;
use super::model::{Change, Doubt, Expiry, Form, StreamModel, position};
use super::state::{Access, SECOND, time};

/// The codes for which the manual says that the write may have happened.
const UNKNOWN: [&str; 2] = ["outcome_unknown", "storage_unavailable"];

/// The result of a write, as its client knows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Outcome {
    Written,
    /// The server was unable to write, and gave this code.
    Refused(String),
    Unknown,
    /// The stream is gone, as the model allows.
    Gone,
}

/// The parts of a response, or of a batch's result, that the model predicts.
#[derive(Debug)]
struct Answer {
    status: u16,
    code: String,
    offset: Option<String>,
}

impl Answer {
    fn of(response: &Response) -> Self {
        let result = serde_json::from_slice::<Value>(&response.body).unwrap_or_default();
        let result = &result["results"][0];
        let Some(status) = result["status"].as_u64() else {
            let code = if response.status < 400 { String::new() } else { response.code() };
            return Self {
                status: response.status,
                code,
                offset: response.header("stream-next-offset").map(str::to_owned),
            };
        };
        Self {
            status: u16::try_from(status).expect("a status"),
            code: result["code"].as_str().unwrap_or_default().to_owned(),
            offset: result["offset"].as_str().map(str::to_owned),
        }
    }
}

impl Client {
    /// Creates a stream with the settings of its model.
    pub(super) async fn create(&mut self, stream: StreamModel, text: Option<String>) -> Outcome {
        self.begin_write(stream, Change::Create { text }).await
    }

    /// Sends the write that `choose` makes of the stream's model. If an earlier write is still in
    /// doubt, repeats that one instead.
    pub(super) async fn write(
        &mut self,
        name: &str,
        choose: impl FnOnce(&mut Self, &StreamModel) -> Change,
    ) -> Outcome {
        let Some(stream) = self.sim.stream(name) else { return Outcome::Gone };
        if stream.doubt.is_some() {
            return self.attempt(stream, true).await;
        }
        let change = choose(self, &stream);
        self.begin_write(stream, change).await
    }

    /// Repeats the write in doubt, if there is one.
    pub(super) async fn settle(&mut self, name: &str) -> Outcome {
        match self.sim.stream(name) {
            Some(stream) if stream.doubt.is_some() => self.attempt(stream, true).await,
            Some(_) => Outcome::Written,
            None => Outcome::Gone,
        }
    }

    async fn begin_write(&mut self, mut stream: StreamModel, change: Change) -> Outcome {
        stream.doubt = Some(Doubt { change, sent: self.sim.now() });
        self.attempt(stream, false).await
    }

    async fn attempt(&mut self, mut stream: StreamModel, is_repeat: bool) -> Outcome {
        let sim = self.sim.clone();
        let name = stream.name.clone();
        let change = stream.doubt.clone().expect("a write is in doubt").change;
        let sent = sim.now();
        stream.requested = sent;
        // The power may fail before the response.
        sim.store(stream.clone());
        let response = self.send(&name, request(&stream, &change, is_repeat)).await;
        let Some(answer) = response.as_ref().map(Answer::of) else { return Outcome::Unknown };
        let now = sim.now();
        stream.requested = now;
        if answer.status >= 500 {
            if !sim.excuses(&name, Access::Write).contains(&&*answer.code) {
                sim.fail(&name, format!("no fault explains {answer:?}"));
            }
            let is_unknown = UNKNOWN.contains(&answer.code.as_str());
            if matches!(change, Change::Append { .. }) {
                stream = stream.refused(sent, now);
            }
            if !is_unknown && !is_repeat {
                stream.doubt = None;
            }
            sim.store(stream);
            return if is_unknown { Outcome::Unknown } else { Outcome::Refused(answer.code) };
        }
        let mut settled = stream.settled(now);
        if is_success(&change, &answer, &settled, is_repeat) {
            if matches!(change, Change::Create { .. } | Change::Append { .. }) {
                settled.furthest = answer.offset;
            }
            if let Change::Fork(mut fork) = change {
                // Retention may have dropped messages of the source before the fork began.
                fork.released = fork.released.max(settled.droppable(now));
                fork.requested = now;
                fork.furthest.clone_from(&settled.furthest);
                sim.store(*fork);
            }
            sim.store(settled);
            return Outcome::Written;
        }
        if is_missing(answer.status, &answer.code) && stream.may_have_expired(now) {
            sim.store(stream.gone());
            return Outcome::Gone;
        }
        let deadline = stream.describe_deadline();
        sim.fail(&name, format!("{answer:?} to {change:?} at {}; {deadline}", stream.tail))
    }
}

impl StreamModel {
    /// Says until when the stream must exist.
    pub(super) fn describe_deadline(&self) -> String {
        format!("{:?}, last used on {}", self.expiry, time(self.used))
    }
}

/// Whether a response says that there is no such stream.
pub(super) fn is_missing(status: u16, code: &str) -> bool {
    status == 404 || code == "stream_gone" || code == "fork_source_deleted"
}

/// Whether the answer shows that the change has happened exactly once, in this attempt or before.
fn is_success(change: &Change, answer: &Answer, after: &StreamModel, is_repeat: bool) -> bool {
    let has_tail = answer.offset.as_deref().and_then(position) == Some(after.tail);
    match change {
        Change::Create { .. } => {
            has_tail && (answer.status == 201 || (is_repeat && answer.status == 200))
        }
        Change::Append { form: Form::Producer | Form::Once { .. }, .. } => {
            has_tail && (answer.status == 200 || (is_repeat && answer.status == 204))
        }
        Change::Append { .. } => {
            let was_stored = matches!(answer.code.as_str(), "tail_mismatch" | "stream_closed");
            has_tail && (answer.status == 204 || (is_repeat && was_stored))
        }
        Change::Trim { .. } | Change::Erase { .. } => answer.status == 200,
        Change::Fork(_) => answer.status == 201 || (is_repeat && answer.status == 200),
        Change::Delete => {
            answer.status == 204 || (is_repeat && is_missing(answer.status, &answer.code))
        }
    }
}

/// Builds the request of a change. A repeat has a form that cannot take effect twice.
fn request(stream: &StreamModel, change: &Change, is_repeat: bool) -> Request {
    let to = |method| Request::stream(method, &stream.name);
    match change {
        Change::Create { text } => creation(stream, text.as_deref()),
        Change::Append { text, closes, form } => {
            let is_producer = matches!(form, Form::Producer | Form::Once { .. });
            let form = if is_repeat && !is_producer { &Form::IfMatch } else { form };
            append(stream, text, *closes, form)
        }
        Change::Trim { before } => {
            to("PATCH").header("stream-earliest-offset", stream.offset(*before))
        }
        Change::Erase { number } => to("PATCH").header("stream-erase", format!("message:{number}")),
        Change::Fork(fork) => Request::stream("PUT", &fork.name)
            .header("stream-forked-from", format!("/v1/stream/{}", stream.name))
            .header("stream-fork-offset", stream.offset(fork.tail)),
        Change::Delete => to("DELETE"),
    }
}

fn content_type(stream: &StreamModel) -> &'static str {
    if stream.is_json { "application/json" } else { "text/plain" }
}

fn creation(stream: &StreamModel, text: Option<&str>) -> Request {
    let limits = stream.limits;
    let expiry = match stream.expiry {
        Expiry::Never => None,
        Expiry::Ttl(ttl) => Some(("stream-ttl", (ttl / SECOND).to_string())),
        Expiry::At(at) => Some(("stream-expires-at", Timestamp::from_millis(at).to_rfc3339())),
    };
    let headers = [
        expiry,
        limits.age.map(|age| ("stream-retention-max-age", (age / SECOND).to_string())),
        limits.messages.map(|count| ("stream-retention-max-messages", count.to_string())),
        limits.bytes.map(|bytes| ("stream-retention-max-bytes", bytes.to_string())),
    ];
    let request = Request::stream("PUT", &stream.name);
    let request = request.content(content_type(stream), text.unwrap_or_default());
    headers
        .into_iter()
        .flatten()
        .fold(request, |request, (name, value)| request.header(name, value))
}

fn append(stream: &StreamModel, text: &str, closes: bool, form: &Form) -> Request {
    let mut request = Request::stream("POST", &stream.name).content(content_type(stream), text);
    if closes {
        request = request.closing();
    }
    match form {
        Form::Plain => request,
        Form::IfMatch => request.header("if-match", stream.offset(stream.tail)),
        Form::StreamSeq => request.header("stream-seq", format!("{:012}", stream.count)),
        Form::Live => {
            request.header("stream-append", "live").header("if-match", stream.offset(stream.tail))
        }
        Form::Producer => request.producer(&stream.name, 0, stream.producer_seq),
        Form::Once { id, epoch } => request.producer(id, *epoch, 0),
        Form::Batch => {
            let entry = json!({
                "stream": stream.name,
                "contentType": content_type(stream),
                "text": text,
                "close": closes,
            });
            let body = json!({ "entries": [entry] }).to_string();
            Request::stream("POST", "__ds/batch").content("application/json", body)
        }
    }
}
