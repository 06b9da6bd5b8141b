//! A naive model: streams own all their messages, forks copy them, and searches are linear.
//!
//! It was written from PROTOCOL.md and the protocol notes, independently of the product code.
//! Results are short texts.

mod append;
mod create;

use crate::command::{Anchor, Command, End, From, NAMES, ProducerPosition, TYPES};

/// A stream in its simplest form.
#[derive(Debug, Clone, Default)]
pub(crate) struct Naive {
    pub(crate) incarnation: u64,
    pub(crate) content_type: String,
    pub(crate) end: Option<End>,
    /// Maximum size in bytes.
    pub(crate) limit: Option<u64>,
    /// All messages ever appended, including inherited ones.
    pub(crate) messages: Vec<String>,
    /// Number of messages removed from the start.
    pub(crate) dropped: usize,
    pub(crate) closed: bool,
    /// All appends of producers: producer, epoch, sequence number.
    pub(crate) produced: Vec<(usize, u64, u64)>,
    pub(crate) seqs: Vec<String>,
    pub(crate) used_at: i64,
    /// Source, its incarnation, position and sub-offset.
    pub(crate) origin: Option<(usize, u64, u64, u64)>,
    /// The incarnations of the living forks.
    pub(crate) forks: Vec<u64>,
    pub(crate) soft_deleted: bool,
}

/// All streams, the current time, and the number of incarnations so far.
#[derive(Debug, Default)]
pub(crate) struct NaiveStreams {
    pub(crate) streams: [Option<Naive>; NAMES.len()],
    pub(crate) now: i64,
    pub(crate) incarnations: u64,
}

/// The result of a command in one or two words.
pub(crate) type Words = String;

pub(crate) fn words(text: &str) -> Words {
    text.to_owned()
}

fn essence(content_type: &str) -> String {
    content_type.split(';').next().unwrap().trim().to_lowercase()
}

/// The messages of a body in stored form.
pub(crate) fn framed(content_type: &str, body: &[u16]) -> Vec<String> {
    if essence(content_type) == "application/json" {
        return body.iter().map(|number| format!("{number},")).collect();
    }
    let text: String = body.iter().map(|number| number.to_string()).collect();
    if text.is_empty() { vec![] } else { vec![text] }
}

impl Naive {
    pub(crate) fn tail(&self) -> u64 {
        self.messages.concat().len() as u64
    }

    pub(crate) fn position(&self, message: usize) -> u64 {
        self.messages[..message.min(self.messages.len())].concat().len() as u64
    }

    /// Whether these messages would exceed the size limit.
    pub(crate) fn is_full_for(&self, more: &[String]) -> bool {
        let held = self.messages[self.dropped..].concat().len() + more.concat().len();
        !more.is_empty() && self.limit.is_some_and(|limit| held as u64 > limit)
    }

    pub(crate) fn last_of(&self, who: usize) -> Option<(u64, u64)> {
        let mut mine = self.produced.iter().filter(|(by, ..)| *by == who);
        mine.next_back().map(|(_, epoch, seq)| (*epoch, *seq))
    }

    /// The epoch and sequence number that a producer sends.
    pub(crate) fn place(&self, who: usize, place: ProducerPosition) -> (u64, u64) {
        match (place, self.last_of(who)) {
            (ProducerPosition::Exactly(epoch, seq), _) => (epoch, seq),
            (_, None) => (0, 0),
            (ProducerPosition::Next, Some((epoch, seq))) => (epoch, seq + 1),
            (ProducerPosition::Again, Some(last)) => last,
            (ProducerPosition::Renewed, Some((epoch, _))) => (epoch + 1, 0),
        }
    }
}

impl NaiveStreams {
    /// The position of a fork offset, for both the model and the product.
    pub(crate) fn anchored(&self, from: &From) -> Option<u64> {
        match (from.anchor, &self.streams[from.source]) {
            (Anchor::Tail, _) => None,
            (Anchor::Position(position), _) => Some(position),
            (Anchor::Message(_), None) => Some(0),
            (Anchor::Message(n), Some(source)) => Some(source.position(n)),
        }
    }

    fn expired(&self, name: usize) -> bool {
        let Some(stream) = &self.streams[name] else { return false };
        !stream.soft_deleted
            && match stream.end {
                None | Some(End::Never) => false,
                Some(End::Ttl(seconds)) => self.now >= stream.used_at + 1_000 * seconds as i64,
                Some(End::At(millis)) => self.now >= millis,
            }
    }

    /// Ends a stream, or soft-deletes it until its last fork ends.
    fn end(&mut self, name: usize) {
        let stream = self.streams[name].as_mut().unwrap();
        if !stream.forks.is_empty() {
            stream.soft_deleted = true;
            return;
        }
        let ended = self.streams[name].take().unwrap();
        let Some((source, incarnation, ..)) = ended.origin else { return };
        let Some(holder) = &mut self.streams[source] else { return };
        if holder.incarnation == incarnation {
            holder.forks.retain(|fork| *fork != ended.incarnation);
            if holder.soft_deleted && holder.forks.is_empty() {
                self.end(source);
            }
        }
    }

    /// Ends a stream if it has expired. Returns whether it had.
    fn bury(&mut self, name: usize) -> bool {
        let expired = self.expired(name);
        if expired {
            self.end(name);
        }
        expired
    }

    /// Runs a command and returns the allowed results. There are several if the protocol does not
    /// specify which error takes precedence.
    pub(crate) fn run(&mut self, command: &Command) -> Vec<Words> {
        match command {
            Command::Create { name, content_type, end, limit, closed, body, fork } => {
                let closed = *closed;
                let limit = *limit;
                let used_at = self.now;
                let mut stream = Naive { closed, limit, used_at, ..Default::default() };
                self.incarnations += 1;
                stream.incarnation = self.incarnations;
                let kind = content_type.map(|kind| TYPES[kind]);
                self.create(*name, stream, kind, *end, body, fork.as_ref())
            }
            Command::Append { name, content_type, body, producer, seq, close } => {
                let kind = content_type.map(|kind| TYPES[kind]);
                let word = self.append(*name, kind, body, *producer, seq.as_ref(), *close);
                if word == "not found" {
                    self.bury(*name);
                }
                vec![word]
            }
            Command::Delete { name } => {
                if self.bury(*name) {
                    return vec![words("not found")];
                }
                match &self.streams[*name] {
                    None => vec![words("not found")],
                    Some(stream) if stream.soft_deleted => vec![words("gone")],
                    Some(_) => {
                        self.end(*name);
                        vec![words("deleted")]
                    }
                }
            }
            Command::Read { name, .. } => {
                let now = self.now;
                let expired = self.expired(*name);
                match &mut self.streams[*name] {
                    None => vec![words("not found")],
                    Some(_) if expired => vec![words("not found")],
                    Some(stream) if stream.soft_deleted => vec![words("gone")],
                    Some(stream) => {
                        stream.used_at = now;
                        vec![words("read")]
                    }
                }
            }
            Command::Truncate { name, messages } => {
                if let Some(stream) = self.streams[*name].as_mut().filter(|s| !s.soft_deleted) {
                    stream.dropped = stream.dropped.max(*messages).min(stream.messages.len());
                }
                vec![words("truncated")]
            }
            Command::Sweep { name } => {
                if self.bury(*name) {
                    vec![words("expired")]
                } else {
                    vec![words("lives on")]
                }
            }
            Command::Pass(millis) => {
                self.now += millis;
                vec![words("passed")]
            }
        }
    }
}
