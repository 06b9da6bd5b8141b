//! The header of a JetStream message. It contains everything that a new owner needs to index a
//! stream without reading its messages.

use async_nats::HeaderMap;
use streamkeeper_protocol::StreamName;

/// The name of the header.
pub(crate) const HEADER: &str = "Sk";

/// The kind of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The first or a middle part of a group that is too large for one message.
    Part,
    /// A group, or its last part.
    Group,
    /// Like `Group`, for a stream that time can change.
    Scheduled,
    /// The last group of an incarnation.
    Ended,
    /// A message of the journal.
    Journal,
    /// A key of the journal.
    Key,
    /// A part of a checkpoint, or an index page.
    Checkpoint,
    /// The places of a stream that has forks.
    ForForks,
}

/// The content of the header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Label {
    pub(crate) kind: Kind,
    /// The term of the owner that wrote the message.
    pub(crate) term: u64,
    /// The position of the group's first message. In the journal and in a checkpoint: the sequence
    /// number of its previous message.
    pub(crate) position: u64,
    /// The sequence number of the first message of the last group that contains a state, which may
    /// be this one. In the journal: its floor. In a checkpoint: the end of the last complete one.
    pub(crate) base: u64,
    /// Number of messages of the group before this one.
    pub(crate) part: u64,
    pub(crate) name: StreamName,
}

impl Label {
    /// Encodes the header as text. The name comes last and is followed by a dot, because NATS trims
    /// header values.
    pub(crate) fn encode(&self) -> String {
        let Self { kind, term, position, base, part, name } = self;
        let kind = match kind {
            Kind::Part => 'p',
            Kind::Group => 'g',
            Kind::Scheduled => 's',
            Kind::Ended => 'e',
            Kind::Journal => 'j',
            Kind::Key => 'k',
            Kind::Checkpoint => 'c',
            Kind::ForForks => 'f',
        };
        format!("{kind} {term} {position} {base} {part} {}.", name.as_str())
    }

    /// The label among the headers of a message; `None` if it is missing or invalid.
    pub(crate) fn of(headers: &HeaderMap) -> Option<Self> {
        Self::parse(headers.get(HEADER)?.as_str())
    }

    /// Parses the text of [`encode`](Self::encode); `None` if it is invalid.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut fields = text.strip_suffix('.')?.splitn(6, ' ');
        let kind = match fields.next()? {
            "p" => Kind::Part,
            "g" => Kind::Group,
            "s" => Kind::Scheduled,
            "e" => Kind::Ended,
            "j" => Kind::Journal,
            "k" => Kind::Key,
            "c" => Kind::Checkpoint,
            "f" => Kind::ForForks,
            _ => return None,
        };
        let mut number = || fields.next()?.parse().ok();
        let term = number()?;
        let position = number()?;
        let base = number()?;
        let part = number()?;
        let name = StreamName::stored(fields.next()?).ok()?;
        Some(Self { kind, term, position, base, part, name })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_read_back() {
        for name in ["a", " a b ", "x.", "ü/ß"] {
            let name = StreamName::new(name).unwrap();
            use Kind::*;
            for kind in [Part, Group, Scheduled, Ended, Journal, Key, Checkpoint, ForForks] {
                let name = name.clone();
                let label = Label { kind, term: 1, position: u64::MAX, base: 2, part: 3, name };
                assert_eq!(Label::parse(&label.encode()), Some(label));
            }
        }
        for bad in ["", ".", "g 1 2 3 a.", "x 1 2 3 4 a.", "g 1 2 3 4 .", "g 1 2 3 4 a"] {
            assert_eq!(Label::parse(bad), None, "{bad}");
        }
    }
}
