//! Sends reads of every kind, and compares the responses with the model.

use serde_json::Value;
use streamkeeper::Timestamp;
use streamkeeper_testkit::{Request, Response};

use super::client::Client;
use super::model::{Message, StreamModel, position};
use super::state::{Access, Millis, SECOND, time};
use super::writes::is_missing;

/// The position at which a read begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Start {
    Beginning,
    Offset(u64),
    Number(u64),
    /// This many messages before the end.
    Last(u64),
    Time(Millis),
}

/// The kind of a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Page,
    /// A page of at most this many bytes.
    SmallPage(u64),
    LongPoll,
    Sse,
    /// Only for a closed stream that is not JSON.
    Raw,
    Head,
}

/// A read whose response has not been checked yet.
pub(super) struct Read {
    start: Start,
    mode: Mode,
    sent: Millis,
    response: Option<Response>,
}

/// The messages in a response, in the form of a page.
struct Page {
    /// Without the brackets of a JSON array.
    body: String,
    /// `None` if the response does not say where it ends.
    end: Option<u64>,
}

impl Read {
    /// Whether the read has succeeded without any message.
    pub(super) fn is_empty(&self) -> bool {
        self.response.as_ref().is_some_and(|response| match self.mode {
            Mode::Sse => response.status == 200 && !response.text().contains("event: data"),
            _ => response.status == 204,
        })
    }

    fn page(&self, response: &Response, is_json: bool) -> Page {
        let text = response.text();
        match self.mode {
            Mode::Sse => events(&text, is_json),
            Mode::Raw => Page { body: text, end: None },
            _ => Page { body: unwrapped(&text, is_json).to_owned(), end: response.position() },
        }
    }
}

impl Client {
    /// Reads a stream, and checks the response.
    pub(super) async fn read(&mut self, name: &str, start: Start, mode: Mode) {
        if let Some(mut stream) = self.sim.stream(name) {
            if mode != Mode::Head {
                stream.requested = self.sim.now();
                self.sim.store(stream);
            }
            let read = self.fetch(name, start, mode).await;
            self.check(name, &read);
        }
    }

    /// Sends a read, and leaves the model alone.
    pub(super) async fn fetch(&mut self, name: &str, start: Start, mode: Mode) -> Read {
        let sent = self.sim.now();
        let stream = self.sim.stream(name).unwrap_or_default();
        let response = self.send(name, request(name, &stream, start, mode)).await;
        Read { start, mode, sent, response }
    }

    /// Compares a response with the model, and updates the model with what the response has shown.
    pub(super) fn check(&self, name: &str, read: &Read) {
        let sim = &self.sim;
        let Some(stream) = sim.stream(name) else { return };
        let Some(response) = &read.response else { return };
        if response.status >= 500 {
            let excuses = sim.excuses(name, Access::Read);
            // A response to HEAD has no code.
            let is_explained = match read.mode {
                Mode::Head => !excuses.is_empty(),
                _ => excuses.contains(&&*response.code()),
            };
            if !is_explained {
                sim.fail(name, format!("no fault explains {}", response.summary()));
            }
            if read.mode != Mode::Head {
                sim.store(stream.refused(read.sent, sim.now()));
            }
            return;
        }
        let now = sim.now();
        let checked = compare(&stream, read, response, now).or_else(|without| {
            let Some(doubt) = &stream.doubt else { return Err(without) };
            let with = compare(&stream.settled(now), read, response, now);
            with.map_err(|with| format!("{without}; and after {:?}: {with}", doubt.change))
        });
        match checked {
            Ok(mut stream) => {
                let text = response.text();
                let in_event = text.rsplit_once(r#""streamNextOffset":""#).map(|(_, at)| &at[..33]);
                stream.note_offset(response.header("stream-next-offset").or(in_event));
                sim.store(stream);
            }
            Err(reason) => sim.fail(name, format!("{:?} {:?}: {reason}", read.mode, read.start)),
        }
    }
}

fn request(name: &str, stream: &StreamModel, start: Start, mode: Mode) -> Request {
    let start = match start {
        Start::Beginning => "-1".to_owned(),
        Start::Offset(position) => stream.offset(position),
        Start::Number(number) => format!("message:{number}"),
        Start::Last(count) => format!("now-{count}"),
        Start::Time(at) => format!("@{}", Timestamp::from_millis(at).to_rfc3339()),
    };
    let more = match mode {
        Mode::Head => return Request::stream("HEAD", name),
        Mode::Page => String::new(),
        Mode::SmallPage(bytes) => format!("&page-size={bytes}"),
        Mode::LongPoll => "&live=long-poll".to_owned(),
        Mode::Sse => "&live=sse".to_owned(),
        Mode::Raw => "&live=raw".to_owned(),
    };
    Request::stream("GET", &format!("{name}?offset={start}{more}"))
}

/// Returns the model with what the response has shown, or the reason why they contradict.
fn compare(
    stream: &StreamModel,
    read: &Read,
    response: &Response,
    now: Millis,
) -> Result<StreamModel, String> {
    let is_head = read.mode == Mode::Head;
    let code = if is_head || response.status < 400 { String::new() } else { response.code() };
    if is_missing(response.status, &code) || (is_head && response.status == 410) {
        return match stream.exists {
            false => Ok(stream.clone()),
            true if stream.may_have_expired(now) => Ok(stream.gone()),
            true => Err(format!("it is gone too early: {}", stream.describe_deadline())),
        };
    }
    if !stream.exists {
        return Err(format!("it should not exist, but got {}", response.status));
    }
    let mut stream = stream.clone();
    let earliest = response.header("stream-earliest-offset").and_then(position);
    match response.status {
        200 if is_head => {
            ensure(response.position() == Some(stream.tail), "the wrong tail")?;
            ensure(response.closed() == stream.closed, "the wrong closure")?;
            see_earliest(&mut stream, earliest.unwrap_or(0), now)?;
        }
        410 if code == "offset_trimmed" => {
            see_earliest(&mut stream, earliest.ok_or("no earliest offset")?, now)?;
            ensure(wanted(&stream, read.start).is_none(), "the position is not trimmed")?;
        }
        200 | 204 | 206 => {
            see_page(&mut stream, read, response, now)?;
            stream.used = stream.used.max(read.sent);
            stream.requested = now;
        }
        _ => return Err(response.summary()),
    }
    Ok(stream)
}

/// Notes that the stream now begins at `earliest`.
fn see_earliest(stream: &mut StreamModel, earliest: u64, now: Millis) -> Result<(), String> {
    let allowed = stream.earliest()..=stream.droppable(now);
    ensure(allowed.contains(&earliest), format!("it begins at {earliest}, not in {allowed:?}"))?;
    stream.drop_before(earliest);
    ensure(stream.earliest() == earliest, format!("{earliest} is inside a message"))
}

/// The position at which a read must begin if no further messages were dropped; `None` if its
/// message is known to be dropped.
fn wanted(stream: &StreamModel, start: Start) -> Option<u64> {
    let first = |is_wanted: &dyn Fn(&Message) -> bool| {
        let found = stream.messages.iter().find(|message| is_wanted(message));
        found.map_or(stream.tail, |message| message.start)
    };
    let dropped = stream.count - stream.messages.len() as u64;
    match start {
        Start::Beginning => Some(stream.earliest()),
        Start::Offset(position) => (position >= stream.earliest()).then_some(position),
        Start::Number(number) => (number >= dropped).then(|| first(&|at| at.number >= number)),
        Start::Last(count) => Some(first(&|message| stream.count - message.number <= count)),
        Start::Time(at) => Some(first(&|message| message.sent >= at)),
    }
}

fn see_page(
    stream: &mut StreamModel,
    read: &Read,
    response: &Response,
    now: Millis,
) -> Result<(), String> {
    let page = read.page(response, stream.is_json);
    let end = page.end.unwrap_or(stream.tail);
    let begin = find_begin(stream, &page.body, end)?;
    if !matches!(read.mode, Mode::SmallPage(_)) {
        ensure(end == stream.tail, format!("it ends at {end}, not at {}", stream.tail))?;
    }
    if matches!(read.mode, Mode::Page | Mode::SmallPage(_)) {
        let is_at_tail = end == stream.tail;
        ensure(response.up_to_date() == is_at_tail, "the wrong Stream-Up-To-Date")?;
        ensure(response.closed() == (is_at_tail && stream.closed), "the wrong closure")?;
    }
    let wanted = wanted(stream, read.start).ok_or("dropped messages have returned")?;
    match read.start {
        _ if begin == wanted => Ok(()),
        Start::Beginning | Start::Last(_) | Start::Time(_) if begin > wanted => {
            see_earliest(stream, begin, now)
        }
        // A live read from the future starts at the end, and receives what arrives while it waits.
        Start::Time(at) if matches!(read.mode, Mode::LongPoll | Mode::Sse) => {
            check_earliness(stream, begin, at.min(read.sent), now)
        }
        Start::Time(at) => check_earliness(stream, begin, at, now),
        _ => Err(format!("it begins at {begin}, not at {wanted}")),
    }
}

/// Returns the position from which the messages up to `end` make up the body.
fn find_begin(stream: &StreamModel, body: &str, end: u64) -> Result<u64, String> {
    let mut rest = body;
    let mut begin = end;
    for message in stream.messages.iter().rev().skip_while(|message| message.end > end) {
        if rest.is_empty() || message.end != begin {
            break;
        }
        let before = rest.strip_suffix(&*message.text);
        rest = before.ok_or_else(|| format!("message {} differs", message.number))?;
        if stream.is_json {
            rest = rest.trim_end_matches([',', ' ']);
        }
        begin = message.start;
    }
    ensure(rest.is_empty(), format!("{} bytes before {begin} should not exist", rest.len()))?;
    Ok(begin)
}

/// A read from a time "starts early by at most one minute or a thirtieth of the stream's age".
fn check_earliness(
    stream: &StreamModel,
    begin: u64,
    at: Millis,
    now: Millis,
) -> Result<(), String> {
    let allowed = ((now - stream.created) / 30).max(60 * SECOND);
    let first = stream.messages.iter().find(|message| message.start == begin);
    let stored = first.map_or(at, |message| message.confirmed);
    let reason = format!("asked for {}, got a message of {}", time(at), time(stored));
    ensure(at - stored <= allowed, reason)
}

/// Joins the data of server-sent events.
fn events(text: &str, is_json: bool) -> Page {
    let mut parts = Vec::new();
    let mut end = None;
    for event in text.split("\n\n") {
        let data = event.lines().find_map(|line| line.strip_prefix("data:")).unwrap_or_default();
        let data = data.trim_prefix(' ');
        if event.contains("event: data") {
            parts.push(unwrapped(data, is_json));
        } else if let Ok(control) = serde_json::from_str::<Value>(data) {
            end = control["streamNextOffset"].as_str().and_then(position);
        }
    }
    Page { body: parts.join(if is_json { "," } else { "" }), end }
}

fn unwrapped(body: &str, is_json: bool) -> &str {
    if is_json { body.trim_matches(['[', ']', ' ']) } else { body }
}

fn ensure(holds: bool, reason: impl Into<String>) -> Result<(), String> {
    holds.ok_or_else(|| reason.into())
}
