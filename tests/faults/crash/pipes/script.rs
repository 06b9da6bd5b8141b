//! The data that a stream gets, known in advance: at any time the stream is a prefix of it.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

/// Content types that cut the body of a live append into messages in different ways.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Events,
    Text,
    Binary,
    Json,
}

impl Kind {
    pub(super) const ALL: [Self; 4] = [Self::Events, Self::Text, Self::Binary, Self::Json];

    pub(super) fn content_type(self) -> &'static str {
        match self {
            Self::Events => "text/event-stream",
            Self::Text => "text/plain",
            Self::Binary => "application/octet-stream",
            Self::Json => "application/json",
        }
    }
}

/// The whole data of a stream. Each message names its number, so no two are the same.
#[derive(Debug)]
pub(super) struct Script {
    pub(super) kind: Kind,
    pub(super) bytes: Vec<u8>,
    /// The end of each message.
    ends: Vec<usize>,
}

impl Script {
    pub(super) fn new(kind: Kind, rng: &mut SmallRng) -> Self {
        let mut script = Self { kind, bytes: Vec::new(), ends: vec![0] };
        for number in 0..rng.random_range(5..50) {
            // Some messages are larger than the buffers on their way.
            let length = if rng.random_bool(0.03) { 20_000 } else { rng.random_range(0..60) };
            let filler = "é🦀x".chars().cycle().take(length).collect::<String>();
            script.bytes.extend(
                match kind {
                    Kind::Events => format!(": {number}\nid: {number}\r\ndata: {filler}\n\n"),
                    Kind::Text | Kind::Binary => format!("{number} {filler} "),
                    Kind::Json => format!("{{\"number\":{number},\"text\":\"{filler}\"}}\n"),
                }
                .bytes(),
            );
            script.ends.push(script.bytes.len());
        }
        script
    }

    /// Whether the data before this position has only complete messages. In text and binary
    /// streams a message is any piece that has arrived, but no character is split.
    pub(super) fn is_complete(&self, position: usize) -> bool {
        match self.kind {
            Kind::Events | Kind::Json => self.ends.binary_search(&position).is_ok(),
            Kind::Text => std::str::from_utf8(&self.bytes[..position]).is_ok(),
            Kind::Binary => true,
        }
    }

    /// The last position up to here that is known to be the end of a message.
    pub(super) fn message_end(&self, position: usize) -> usize {
        let after = self.ends.partition_point(|end| *end <= position);
        self.ends[after - 1]
    }

    /// Describes the first difference of data that was read from this position.
    pub(super) fn difference(&self, from: usize, read: &[u8]) -> Option<String> {
        let expected = &self.bytes[from..];
        let same = expected.iter().zip(read).take_while(|(one, other)| one == other).count();
        let around = |bytes: &[u8]| {
            let part =
                &bytes[same.saturating_sub(40).min(bytes.len())..(same + 40).min(bytes.len())];
            String::from_utf8_lossy(part).into_owned()
        };
        (same < read.len()).then(|| {
            format!("at {}: {:?} instead of {:?}", from + same, around(read), around(expected))
        })
    }
}

#[test]
fn lost_repeated_and_split_data_is_noticed() {
    let mut rng = SmallRng::seed_from_u64(7);
    for kind in Kind::ALL {
        let script = Script::new(kind, &mut rng);
        let first = script.ends[1];
        let second = script.ends[2];
        let whole = &script.bytes[..];
        let message = &script.bytes[first..second];
        assert_eq!(script.difference(0, whole), None);
        assert_eq!(script.difference(first, message), None);
        assert!(script.difference(second, message).is_some(), "{kind:?}: repeated");
        assert!(script.difference(0, message).is_some(), "{kind:?}: lost");
        assert!(script.difference(0, &[whole, b"x"].concat()).is_some(), "{kind:?}: too long");
        assert!(script.is_complete(second));
        let is_cut = matches!(kind, Kind::Events | Kind::Json);
        assert_eq!(script.is_complete(second - 1), !is_cut, "{kind:?}");
        assert_eq!(script.message_end(second - 1), first);
    }
}
