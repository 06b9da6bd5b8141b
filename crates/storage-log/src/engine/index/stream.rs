//! A stream in the index: either asleep in one small allocation, or awake.

use std::sync::Arc;

use parking_lot::Mutex;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;

use super::slot::Slot;

/// A stream. It takes little memory while it is asleep, regardless of its length.
#[derive(Debug)]
pub(crate) struct Stream {
    pub(crate) id: StreamId,
    pub(crate) name: StreamName,
    slot: Mutex<StreamData>,
}

#[derive(Debug)]
enum StreamData {
    /// The data encoded by [`Slot::encode`].
    Asleep(Box<[u8]>),
    Awake(Box<Slot>),
}

impl Stream {
    /// Creates a stream that is asleep.
    pub(crate) fn new(id: StreamId, name: StreamName, slot: &Slot) -> Arc<Self> {
        Arc::new(Self { id, name, slot: Mutex::new(StreamData::Asleep(asleep(id, slot))) })
    }

    /// Reads a stream without waking it. Changes to a sleeping stream are discarded.
    pub(crate) fn peek<T>(&self, peek: impl FnOnce(&mut Slot) -> T) -> T {
        match &mut *self.slot.lock() {
            StreamData::Awake(slot) => peek(slot),
            StreamData::Asleep(bytes) => peek(&mut awake(self.id, bytes)),
        }
    }

    /// Reads a stream that was found earlier, unless it has ended since.
    pub(crate) fn peek_if_alive<T>(&self, peek: impl FnOnce(&mut Slot) -> T) -> Option<T> {
        self.peek(|slot| (!slot.ended).then(|| peek(slot)))
    }

    /// Whether the stream is awake and has not ended.
    pub(crate) fn is_awake_and_alive(&self) -> bool {
        matches!(&*self.slot.lock(), StreamData::Awake(slot) if !slot.ended)
    }

    /// Whether the stream is asleep and has at least this many bytes of data.
    pub(crate) fn is_asleep_with(&self, bytes: usize) -> bool {
        matches!(&*self.slot.lock(), StreamData::Asleep(data) if data.len() >= bytes)
    }

    /// Changes a stream without waking it.
    pub(crate) fn edit<T>(&self, edit: impl FnOnce(&mut Slot) -> T) -> T {
        match &mut *self.slot.lock() {
            StreamData::Awake(slot) => edit(slot),
            StreamData::Asleep(bytes) => {
                let mut slot = awake(self.id, bytes);
                let edited = edit(&mut slot);
                *bytes = asleep(self.id, &slot);
                edited
            }
        }
    }

    /// Wakes a stream and uses it. Also returns whether it was asleep.
    pub(crate) fn wake<T>(&self, using: impl FnOnce(&mut Slot) -> T) -> (T, bool) {
        let mut data = self.slot.lock();
        let woken = match &*data {
            StreamData::Asleep(bytes) => {
                *data = StreamData::Awake(Box::new(awake(self.id, bytes)));
                true
            }
            StreamData::Awake(_) => false,
        };
        match &mut *data {
            StreamData::Awake(slot) => (using(slot), woken),
            StreamData::Asleep(_) => unreachable!("it was woken"),
        }
    }

    /// Number of producers that are in memory, if the stream is awake.
    pub(crate) fn awake_producers(&self) -> usize {
        match &*self.slot.lock() {
            StreamData::Awake(slot) => slot.producers_in_memory(),
            StreamData::Asleep(_) => 0,
        }
    }

    pub(crate) fn sleep(&self) {
        let mut data = self.slot.lock();
        if let StreamData::Awake(slot) = &*data {
            *data = StreamData::Asleep(asleep(self.id, slot));
        }
    }
}

fn asleep(id: StreamId, slot: &Slot) -> Box<[u8]> {
    let mut buffer = Vec::with_capacity(256);
    slot.encode(id, &mut buffer);
    // Copied, so that the allocation has the exact size.
    Box::from(&buffer[..])
}

fn awake(id: StreamId, bytes: &[u8]) -> Slot {
    Slot::decode(id, bytes).unwrap_or_else(|error| {
        let mut slot = Slot::cold(&[]);
        slot.corrupt = Some(format!("what was kept in memory is unreadable: {error}"));
        slot
    })
}
