//! The model: streams as lists of messages, and the rules of the documents for changing them.
//!
//! All positions are message numbers. A fork shares the messages that it inherits.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use streamkeeper_testkit::OffsetToken;

use super::message::{Filter, Kind, Message, Role};

/// The first half of an offset that matches every stream.
pub(super) const ANY_EPOCH: &str = "0000000000000000";

/// One incarnation of a stream: its index in the model.
pub(super) type Id = usize;

/// The status and the code of an error.
pub(super) type Refusal = (u16, &'static str);

/// The number and the bytes of the messages that a trim or an erasure reports.
pub(super) type Removed = (usize, u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Retention {
    Messages(usize),
    Bytes(u64),
}

#[derive(Debug, Clone)]
pub(super) struct Stream {
    pub(super) name: String,
    pub(super) kind: Kind,
    pub(super) is_folded: bool,
    pub(super) retention: Option<Retention>,
    /// The first half of the offsets after its own messages. Zeros until the server has shown it.
    pub(super) epoch: String,
    /// The epoch before each restart, with the number of messages that the model had then.
    pub(super) former_epochs: Vec<(usize, String)>,
    pub(super) source: Option<Id>,
    /// Indexes of all its messages in the model, including the trimmed ones.
    pub(super) messages: Vec<usize>,
    /// Numbers of the first message that is kept, and of the first that is not inherited.
    pub(super) first: usize,
    pub(super) own: usize,
    pub(super) is_closed: bool,
    pub(super) is_deleted: bool,
    /// The epoch and the sequence number of each producer.
    pub(super) producers: HashMap<&'static str, (u64, u64)>,
    pub(super) keys: HashSet<&'static str>,
    pub(super) seq: Option<u64>,
}

/// The headers of an append.
#[derive(Debug, Default)]
pub(super) struct Append {
    pub(super) producer: Option<(&'static str, u64, u64)>,
    pub(super) key: Option<&'static str>,
    /// The number of messages that `If-Match` expects.
    pub(super) if_match: Option<usize>,
    pub(super) seq: Option<u64>,
    pub(super) closes: bool,
}

pub(super) struct Model {
    pub(super) streams: Vec<Stream>,
    /// Each message, and the stream that it was appended to.
    pub(super) messages: Vec<(Message, Id)>,
    /// Whether the storage drops changes of folded tables.
    drops_changes: bool,
}

impl Stream {
    /// The epoch of one of its own messages, if that is older than a restart.
    pub(super) fn former_epoch(&self, index: usize) -> Option<&str> {
        self.former_epochs.iter().find(|(until, _)| index < *until).map(|(_, epoch)| &epoch[..])
    }

    pub(super) fn new(name: String, kind: Kind) -> Self {
        Self {
            name,
            kind,
            is_folded: false,
            retention: None,
            epoch: ANY_EPOCH.to_owned(),
            former_epochs: Vec::new(),
            source: None,
            messages: Vec::new(),
            first: 0,
            own: 0,
            is_closed: false,
            is_deleted: false,
            producers: HashMap::new(),
            keys: HashSet::new(),
            seq: None,
        }
    }

    /// The number of the next message.
    pub(super) fn end(&self) -> usize {
        self.messages.len()
    }
}

impl Model {
    pub(super) fn new(drops_changes: bool) -> Self {
        Self { streams: Vec::new(), messages: Vec::new(), drops_changes }
    }

    pub(super) fn readable(&self) -> impl Iterator<Item = Id> {
        (0..self.streams.len()).filter(|id| !self.streams[*id].is_deleted)
    }

    /// The stream that has a name. A deleted one keeps it while it has forks.
    pub(super) fn named(&self, name: &str) -> Option<Id> {
        (0..self.streams.len()).find(|id| self.streams[*id].name == name && self.exists(*id))
    }

    fn exists(&self, id: Id) -> bool {
        !self.streams[id].is_deleted || self.forks(id) > 0
    }

    pub(super) fn forks(&self, id: Id) -> usize {
        let is_fork = |fork: &Id| self.streams[*fork].source == Some(id) && self.exists(*fork);
        (id..self.streams.len()).filter(is_fork).count()
    }

    /// The stored size of some messages of a stream. JSON messages have a comma.
    pub(super) fn bytes(&self, id: Id, numbers: Range<usize>) -> u64 {
        let stream = &self.streams[id];
        let comma = usize::from(stream.kind == Kind::Json);
        let size = |index: &usize| (self.messages[*index].0.data.len() + comma) as u64;
        stream.messages[numbers].iter().map(size).sum()
    }

    /// The offset before a message.
    pub(super) fn offset(&self, id: Id, number: usize) -> OffsetToken {
        self.offset_at(&self.streams[id], number, self.bytes(id, 0..number))
    }

    /// Like [`Self::offset`], for a known position. A fork has the offsets of its source.
    pub(super) fn offset_at(&self, stream: &Stream, number: usize, position: u64) -> OffsetToken {
        let epoch = stream.messages[..number].last().map_or(ANY_EPOCH, |index| {
            let owner = &self.streams[self.messages[*index].1];
            owner.former_epoch(*index).unwrap_or(&owner.epoch)
        });
        format!("{epoch}_{position:016}").as_str().into()
    }

    /// Later messages may get offsets with another first half.
    pub(super) fn restart(&mut self) {
        for stream in &mut self.streams {
            let epoch = std::mem::replace(&mut stream.epoch, ANY_EPOCH.to_owned());
            stream.former_epochs.push((self.messages.len(), epoch));
        }
    }

    pub(super) fn create(&mut self, stream: Stream) -> Result<Id, Refusal> {
        if self.named(&stream.name).is_some() {
            return Err((409, "stream_soft_deleted"));
        }
        self.streams.push(stream);
        Ok(self.streams.len() - 1)
    }

    /// Creates a fork with the first `own` messages of a source, and the settings of both.
    pub(super) fn fork(&mut self, asked: Stream, id: Id, own: usize) -> Result<Id, Refusal> {
        let source = &self.streams[id];
        if own < if source.is_folded { source.end() } else { source.first } {
            return Err((400, "fork_offset_trimmed"));
        }
        let fork = Stream {
            is_folded: asked.is_folded || source.is_folded,
            retention: asked.retention.or(source.retention),
            source: Some(id),
            messages: source.messages[..own].to_vec(),
            first: source.first,
            own,
            ..asked
        };
        if fork.is_folded && fork.retention.is_some() {
            return Err((400, "invalid_fold"));
        }
        self.create(fork)
    }

    /// Returns the status of the response.
    pub(super) fn append(
        &mut self,
        id: Id,
        append: &Append,
        messages: Vec<Message>,
    ) -> Result<u16, Refusal> {
        let stream = &mut self.streams[id];
        if append.key.is_some_and(|key| stream.keys.contains(key)) {
            return Ok(204);
        }
        if let Some((name, epoch, seq)) = append.producer {
            match stream.producers.get(name) {
                Some(last) if epoch < last.0 => return Err((403, "stale_epoch")),
                Some(last) if (epoch, seq) <= *last => return Ok(204),
                _ => {}
            }
        }
        if stream.is_closed {
            return Err((409, "stream_closed"));
        }
        if append.if_match.is_some_and(|end| end != stream.end()) {
            return Err((412, "tail_mismatch"));
        }
        if append.seq.is_some() && append.seq <= stream.seq {
            return Err((409, "seq_regression"));
        }
        stream.producers.extend(append.producer.map(|(name, epoch, seq)| (name, (epoch, seq))));
        stream.keys.extend(append.key);
        stream.seq = stream.seq.max(append.seq);
        stream.is_closed = append.closes;
        for message in messages {
            stream.messages.push(self.messages.len());
            self.messages.push((message, id));
        }
        Ok(if append.producer.is_some() { 200 } else { 204 })
    }

    pub(super) fn trim(&mut self, id: Id, before: usize) -> Removed {
        let numbers = self.streams[id].first..before.max(self.streams[id].first);
        self.streams[id].first = numbers.end;
        (numbers.len(), self.bytes(id, numbers))
    }

    /// Does the work of the background: retention, and the compaction of folded tables.
    pub(super) fn settle(&mut self) {
        for id in self.readable().collect::<Vec<_>>() {
            while self.exceeds_retention(id) {
                self.streams[id].first += 1;
            }
        }
        for (id, stream) in self.streams.iter().enumerate() {
            if self.drops_changes && stream.is_folded && self.forks(id) == 0 {
                let own = &stream.messages[stream.own..];
                let roles = self.roles(own);
                for (at, index) in own.iter().enumerate() {
                    self.messages[*index].0.may_be_dropped |= !roles[at].stays(&roles[at + 1..]);
                }
            }
        }
    }

    fn exceeds_retention(&self, id: Id) -> bool {
        let stream = &self.streams[id];
        stream.retention.is_some_and(|retention| match retention {
            Retention::Messages(most) => stream.end() - stream.first.max(stream.own) > most,
            Retention::Bytes(most) => {
                stream.end() - stream.first > 1 && self.bytes(id, stream.first..stream.end()) > most
            }
        })
    }

    pub(super) fn roles(&self, indexes: &[usize]) -> Vec<Role> {
        indexes.iter().map(|index| self.messages[*index].0.role).collect()
    }

    /// Erases messages. Also returns their marks, which no file may have afterwards.
    ///
    /// `is_refused` is the answer of the server. It counts only where compaction decides it.
    pub(super) fn erase(
        &mut self,
        id: Id,
        mut numbers: Vec<usize>,
        filter: Option<Filter>,
        is_refused: bool,
    ) -> Result<(Removed, Vec<String>), Refusal> {
        let stream = &self.streams[id];
        let value = |number: &usize| &self.messages[stream.messages[*number]].0.value;
        numbers.retain(|number| filter.is_none_or(|(_, holds)| holds(value(number))));
        numbers.sort_unstable();
        numbers.dedup();
        // A source cannot read a change that it has dropped or erased.
        let is_certain = |number: usize| {
            let (message, owner) = &self.messages[stream.messages[number]];
            !(message.may_be_dropped || (message.is_erased && self.streams[*owner].is_folded))
        };
        let is_inherited = |number: &usize| self.is_readable_in_source(id, *number);
        if numbers.iter().any(|at| is_inherited(at) && (is_refused || is_certain(*at))) {
            return Err((409, "message_inherited"));
        }
        numbers.retain(|number| !is_inherited(number));
        let bytes = numbers.iter().map(|number| self.bytes(id, *number..number + 1)).sum();
        let mut indexes: Vec<usize> = numbers.iter().map(|at| stream.messages[*at]).collect();
        indexes
            .extend(indexes.iter().flat_map(|index| self.erased_with(*index)).collect::<Vec<_>>());
        indexes.sort_unstable();
        indexes.dedup();
        let kind = stream.kind;
        let marks = self.marks(&indexes);
        let needs = |index: &usize| self.needs_placeholder(*index, &indexes);
        let placeholders: Vec<usize> = indexes.iter().copied().filter(needs).collect();
        for index in indexes {
            let (message, _) = &mut self.messages[index];
            if placeholders.contains(&index) {
                message.leave_placeholder();
            } else {
                message.erase(kind);
            }
        }
        for (index, (message, _)) in self.messages.iter().enumerate() {
            let may_be_lost = message.may_be_dropped && !message.is_erased;
            assert!(!may_be_lost || !self.stays(index), "{} depends on compaction", message.mark);
        }
        Ok(((numbers.len(), bytes), marks))
    }

    fn marks(&self, indexes: &[usize]) -> Vec<String> {
        let marks = indexes.iter().map(|index| self.messages[*index].0.mark.clone());
        marks.filter(|mark| !mark.is_empty()).collect()
    }

    fn is_readable_in_source(&self, id: Id, number: usize) -> bool {
        let source = self.streams[id].source.filter(|_| number < self.streams[id].own);
        source.is_some_and(|source| {
            let Stream { is_deleted, first, .. } = self.streams[source];
            (!is_deleted && number >= first) || self.is_readable_in_source(source, number)
        })
    }

    /// The messages of `owner` that a stream can read.
    fn shared(&self, id: Id, owner: Id) -> Vec<usize> {
        let kept = self.streams[id].messages[self.streams[id].first..].iter().copied();
        kept.filter(|index| self.messages[*index].1 == owner).collect()
    }

    /// The outcome of `Stream-Erase: deleted` for the names with a prefix, and the marks that no
    /// file may have afterwards.
    pub(super) fn erase_deleted(&self, prefix: &str) -> (Result<u16, Refusal>, Vec<String>) {
        let mut outcome = Ok(200);
        let mut erased = Vec::new();
        for (id, stream) in
            self.streams.iter().enumerate().filter(|(_, s)| s.name.starts_with(prefix))
        {
            let end = if stream.is_deleted { stream.end() } else { stream.first.max(stream.own) };
            let read: Vec<usize> = self.readable().flat_map(|fork| self.shared(fork, id)).collect();
            for index in &stream.messages[stream.own..end] {
                if read.contains(index) {
                    outcome = Err((409, "kept_for_forks"));
                } else {
                    erased.push(*index);
                }
            }
        }
        (outcome, self.marks(&erased))
    }
}
