//! A stream of the model as one reader must see it.

use std::ops::Range;

use serde_json::Value;
use streamkeeper_testkit::OffsetToken;

use super::Run;
use super::message::{FILTERS, Filter, Kind, Message, Role};
use super::streams::{Id, Model, Stream};

/// The parameters that change the content of a read.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Selection {
    pub(super) filter: Option<Filter>,
    pub(super) fold: bool,
    /// Whether messages of the State Protocol get no `headers.offset`.
    pub(super) as_stored: bool,
}

impl Selection {
    pub(super) const AS_STORED: Self = Self { filter: None, fold: false, as_stored: true };

    pub(super) fn query(self) -> String {
        let filter = self.filter.map_or_default(|(text, _)| format!("&where={text}"));
        let fold = if self.fold { "&fold=key" } else { "" };
        format!("{filter}{fold}{}", if self.as_stored { "&message-offsets=false" } else { "" })
    }
}

/// The messages that a reader has received.
pub(super) enum Content {
    Json(Vec<Value>),
    Bytes(Vec<u8>),
}

impl Content {
    /// Parses the body of a page.
    pub(super) fn of(kind: Kind, body: &[u8]) -> Self {
        match kind {
            Kind::Json if body.is_empty() => Self::Json(Vec::new()),
            Kind::Json => Self::Json(serde_json::from_slice(body).expect("a page is an array")),
            _ => Self::Bytes(body.to_vec()),
        }
    }
}

impl Run {
    pub(super) fn selection(&mut self, id: Id) -> Selection {
        let kind = self.model.streams[id].kind;
        if kind != Kind::Json {
            return Selection::default();
        }
        let filter = self.chance(40).then(|| self.pick(FILTERS));
        let fold = self.chance(35);
        Selection { filter, fold, as_stored: self.chance(30) }
    }
}

pub(super) struct View<'a> {
    model: &'a Model,
    pub(super) stream: &'a Stream,
    selection: Selection,
    /// The position before each message, and the end.
    positions: Vec<u64>,
}

impl<'a> View<'a> {
    /// The view of pages, in which a folded table is always folded.
    pub(super) fn new(model: &'a Model, id: Id, selection: Selection) -> Self {
        let mut view = Self::live(model, id, selection);
        view.selection.fold = selection.fold || view.stream.is_folded;
        view
    }

    /// The view of live reads, which ignore `fold`.
    pub(super) fn live(model: &'a Model, id: Id, selection: Selection) -> Self {
        let stream = &model.streams[id];
        let mut positions = vec![0];
        for number in 0..stream.end() {
            positions.push(positions[number] + model.bytes(id, number..number + 1));
        }
        Self { model, stream, selection: Selection { fold: false, ..selection }, positions }
    }

    pub(super) fn offset(&self, number: usize) -> OffsetToken {
        self.model.offset_at(self.stream, number, self.positions[number])
    }

    /// The number of the message after an offset of the server.
    #[track_caller]
    pub(super) fn number(&self, offset: &str) -> usize {
        let number = self.positions.binary_search(&offset[17..].parse().unwrap());
        let number = number.unwrap_or_else(|_| panic!("{offset} is not between two messages"));
        assert_eq!(OffsetToken::from(offset), self.offset(number));
        number
    }

    pub(super) fn bytes(&self, numbers: Range<usize>) -> u64 {
        self.positions[numbers.end] - self.positions[numbers.start]
    }

    /// Whether every message is returned.
    pub(super) fn is_plain(&self) -> bool {
        self.selection.filter.is_none() && !self.selection.fold && !self.stream.is_folded
    }

    /// The messages in a range that pass the filter, with their numbers.
    pub(super) fn selected(&self, numbers: Range<usize>) -> Vec<(usize, &'a Message)> {
        let select = |number: usize| {
            let (message, owner) = &self.model.messages[self.stream.messages[number]];
            let is_skipped =
                message.is_erased && self.model.streams[*owner].is_folded && message.data.len() > 4;
            let passes = self.selection.filter.is_none_or(|(_, holds)| holds(&message.value));
            (passes && !is_skipped).then_some((number, message))
        };
        numbers.filter_map(select).collect()
    }

    /// Asserts that the content is that of a range.
    #[track_caller]
    pub(super) fn assert(&self, numbers: Range<usize>, content: &Content) {
        let missing = self.first_missing(numbers.clone(), content);
        assert_eq!(missing, None, "{}, {numbers:?}: a message is missing", self.stream.name);
    }

    /// Asserts that a page has no change that a fold leaves out, if the read folds.
    #[track_caller]
    pub(super) fn assert_folded(&self, numbers: Range<usize>, body: &[u8]) {
        let body = String::from_utf8_lossy(body);
        let messages =
            self.selected(numbers).into_iter().filter(|(_, message)| message.role != Role::Other);
        // Placeholders have no mark.
        let messages = messages.filter(|(_, message)| !message.is_placeholder());
        let sent =
            messages.filter(|(_, message)| self.selection.fold && body.contains(&message.mark));
        let roles: Vec<Role> = sent.map(|(_, message)| message.role).collect();
        let replaced = (0..roles.len()).find(|at| !roles[*at].stays(&roles[at + 1..]));
        assert_eq!(replaced, None, "{}: not folded: {roles:?}", self.stream.name);
    }

    /// Asserts that the content is the beginning of a range. Returns the next message that must
    /// follow.
    #[track_caller]
    pub(super) fn first_missing(&self, numbers: Range<usize>, content: &Content) -> Option<usize> {
        let place = format!("{}, {numbers:?}", self.stream.name);
        let messages = self.selected(numbers);
        match content {
            Content::Json(values) => self.first_missing_value(&place, &messages, values),
            Content::Bytes(bytes) => {
                let mut rest = &bytes[..];
                for (number, Message { data, .. }) in messages {
                    match rest.strip_prefix(&data[..]) {
                        Some(after) => rest = after,
                        None if data.starts_with(rest) => return Some(number),
                        None => panic!("{place}: message {number} is {}", short(rest)),
                    }
                }
                assert!(rest.is_empty(), "{place}: followed by {}", short(rest));
                None
            }
        }
    }

    #[track_caller]
    fn first_missing_value(
        &self,
        place: &str,
        messages: &[(usize, &Message)],
        values: &[Value],
    ) -> Option<usize> {
        let roles: Vec<Role> = messages.iter().map(|(_, message)| message.role).collect();
        let mut values = values.iter().peekable();
        let is_required = |at: usize| {
            let (_, message) = messages[at];
            !message.may_be_dropped
                && (!self.selection.fold || message.role.stays(&roles[at + 1..]))
        };
        for (at, (number, message)) in messages.iter().enumerate() {
            // Placeholders can be equal, so a value may belong to a later one.
            if message.is_placeholder() && self.selection.as_stored && !is_required(at) {
                let is_twin = |later: &usize| messages[*later].1.value == message.value;
                let twins = (at + 1..messages.len()).filter(is_twin);
                let sent = values.clone().filter(|value| **value == message.value).count();
                if sent <= twins.filter(|later| is_required(*later)).count() {
                    continue;
                }
            }
            let is_sent =
                values.next_if(|value| self.is_sent_as(*number, message, value)).is_some();
            if !is_sent && is_required(at) {
                let Some(value) = values.peek() else { return Some(*number) };
                let value = short(value.to_string().as_bytes());
                let data = short(&message.data);
                panic!("{place}: message {number} is\n{value}\ninstead of\n{data}");
            }
        }
        let surplus = values.next().map(|value| short(value.to_string().as_bytes()));
        assert_eq!(surplus, None, "{place}: not a message of this range");
        None
    }

    fn is_sent_as(&self, number: usize, message: &Message, value: &Value) -> bool {
        if self.selection.as_stored || message.role == Role::Other {
            return *value == message.value;
        }
        let mut sent = message.value.clone();
        sent["headers"]["offset"] = self.offset(number + 1).to_string().into();
        *value == sent
    }
}

fn short(data: &[u8]) -> String {
    String::from_utf8_lossy(&data[..data.len().min(200)]).into_owned()
}
