//! The facts that a check has found about one stream.
//!
//! A check holds all streams in memory, often beside the server. So it keeps their states encoded,
//! as the server does.

use std::borrow::Cow;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamId, StreamState};

use super::ranges::Ranges;
use crate::codec::{self, Malformed};
use crate::files::compacted::Gap;

/// A state with this many forks remains decoded, because each fork would decode it again.
const MANY_FORKS: usize = 16;
/// A state with this many producers remains decoded once a journal record has needed it, because
/// the next record would decode all producers again.
const MANY_PRODUCERS: usize = 100;

/// The known facts about a live stream.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    pub(crate) name: Option<StreamName>,
    /// The state without missing records.
    state: Option<State>,
    pub(crate) ranges: Ranges,
    /// The space of its entries in compacted segments.
    pub(super) entry_bytes: u64,
    /// Number of its messages in intact blocks.
    pub(super) counted: u64,
    /// Whether it has records in the journal.
    pub(super) is_journaled: bool,
    unusual: Option<Box<Unusual>>,
}

#[derive(Debug)]
enum State {
    Encoded(Box<[u8]>),
    Decoded(Box<StreamState>),
    /// Bytes that cannot be decoded.
    Unreadable(Box<[u8]>),
}

/// The facts that few streams have.
#[derive(Debug, Default)]
struct Unusual {
    /// The messages that segments omit on purpose, in order.
    gaps: Vec<Gap>,
    marked: Option<String>,
    lost: Option<String>,
    suspicion: Option<String>,
}

impl Stream {
    /// A stream that a journal record creates.
    pub(super) fn created(name: StreamName, state: Option<StreamState>) -> Self {
        let state = state.map(|state| State::Decoded(Box::new(state)));
        Self { name: Some(name), state, is_journaled: true, ..Self::default() }
    }

    /// The state; `None` if it cannot be decoded.
    pub(crate) fn state(&self) -> Option<Cow<'_, StreamState>> {
        match self.state.as_ref()? {
            State::Encoded(bytes) => codec::decode_state(bytes).ok().map(Cow::Owned),
            State::Decoded(state) => Some(Cow::Borrowed(state)),
            State::Unreadable(_) => None,
        }
    }

    /// Like [`state`](Self::state), but may omit the producers, which take most of the time.
    pub(crate) fn outline(&self) -> Option<Cow<'_, StreamState>> {
        let Some(State::Encoded(bytes)) = &self.state else { return self.state() };
        codec::decode_state(&codec::without_producers(bytes).ok()?).ok().map(Cow::Owned)
    }

    /// The state in the current format, or its stored bytes if it cannot be decoded.
    pub(super) fn encoded_state(&self) -> Option<Vec<u8>> {
        match self.state.as_ref()? {
            State::Unreadable(bytes) => Some(bytes.to_vec()),
            _ => self.state().map(|state| codec::encode_state(&state)),
        }
    }

    /// Replaces the state and the mark by those of a footer. Fails for an unreadable state, unless
    /// a repair has already marked it.
    pub(super) fn set_state(&mut self, stored: Box<[u8]>) -> Result<(), Malformed> {
        let unmarked = codec::unmark(&stored);
        let mark = unmarked.as_ref().ok().and_then(|(mark, _)| mark.map(str::to_owned));
        let decoded = unmarked.and_then(|(_, bytes)| codec::decode_state(bytes));
        let is_marked = mark.is_some();
        if is_marked || self.marked().is_some() {
            self.unusual().marked = mark;
        }
        match decoded {
            Ok(state) if is_marked || state.forks.len() >= MANY_FORKS => {
                self.state = Some(State::Decoded(Box::new(state)));
            }
            Ok(_) => self.state = Some(State::Encoded(stored)),
            Err(error) => {
                self.state = Some(State::Unreadable(stored));
                if !is_marked {
                    return Err(error);
                }
            }
        }
        Ok(())
    }

    /// Prepares the state for [`decoded_mut`](Self::decoded_mut). Returns whether it was encoded.
    pub(super) fn decode(&mut self) -> bool {
        let Some(Cow::Owned(state)) = self.state() else { return false };
        self.state = Some(State::Decoded(Box::new(state)));
        true
    }

    pub(super) fn decoded_mut(&mut self) -> Option<&mut StreamState> {
        match &mut self.state {
            Some(State::Decoded(state)) => Some(state),
            _ => None,
        }
    }

    /// Encodes the state again, unless decoding it is expensive.
    pub(super) fn encode(&mut self) {
        if let Some(State::Decoded(state)) = &self.state
            && state.forks.len() < MANY_FORKS
            && state.producers.len() < MANY_PRODUCERS
        {
            self.state = Some(State::Encoded(codec::encode_state(state).into()));
        }
    }

    /// Whether the stream contains a memo of the server.
    pub(crate) fn is_memo(&self) -> bool {
        self.name.as_ref().is_some_and(|name| streamkeeper_storage::is_memo(name.as_str()))
    }

    /// The name of the stream, or its id if the name is unknown.
    pub(crate) fn label(&self, id: StreamId) -> String {
        self.name.as_ref().map_or_else(|| id.to_string(), |name| name.to_string())
    }

    /// The gaps from a position on.
    pub(crate) fn gaps_from(&self, start: u64) -> impl Iterator<Item = Gap> {
        let gaps = self.unusual.iter().flat_map(|unusual| &unusual.gaps);
        gaps.filter(move |gap| gap.until > start).map(move |gap| {
            if gap.from >= start {
                return *gap;
            }
            // No earlier message is left whose number depends on this one.
            let messages = gap.messages.min((gap.until - start).div_ceil(2));
            Gap { from: start, messages, ..*gap }
        })
    }

    pub(super) fn add_gap(&mut self, gap: Gap) {
        self.unusual().gaps.push(gap);
    }

    /// The reason why an earlier repair marked the stream.
    pub(crate) fn marked(&self) -> Option<&str> {
        self.unusual.as_ref()?.marked.as_deref()
    }

    /// A description of the lost data.
    pub(super) fn lost(&self) -> Option<&str> {
        self.unusual.as_ref()?.lost.as_deref()
    }

    pub(super) fn lose(&mut self, what: String) {
        self.unusual().lost.get_or_insert(what);
    }

    /// Records a damaged frame with the id of this stream. A later record may prove that nothing is
    /// missing.
    pub(super) fn suspect(&mut self, what: String) {
        self.unusual().suspicion.get_or_insert(what);
    }

    pub(super) fn take_suspicion(&mut self) -> Option<String> {
        self.unusual.as_mut()?.suspicion.take()
    }

    fn unusual(&mut self) -> &mut Unusual {
        self.unusual.get_or_insert_default()
    }
}
