//! Faults of commits and of other calls, and selectors for them.

use std::sync::Arc;

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage::{Entry, Range, StorageError};
use tokio::sync::Semaphore;
use tokio::time::Duration;

/// A fault in a commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fault {
    /// No fault: durable at once.
    None,
    /// Accepted; durable when the test releases it.
    Hold,
    /// Accepted; durable after this time, in order.
    After(Duration),
    /// Refused at once.
    Refuse(StorageError),
    /// Accepted, then failed, together with all held commits of its stream.
    Fail(StorageError),
    /// Accepted, then failed in its turn. The backend refuses the commits that depend on it.
    Lose(StorageError),
    /// Written, but the outcome is an error: a lost acknowledgement.
    LoseAck(StorageError),
    /// Never written. It and all later commits of its stream hang, until a load fails them.
    Hang,
    /// Panics before anything is written.
    Panic,
    /// Panics after it was accepted. It is written all the same.
    PanicAfter,
}

impl Fault {
    /// Accepted, and durable after 200 µs.
    pub const SLOW: Self = Self::After(Duration::from_micros(200));
}

/// A call of the storage, other than a commit.
#[derive(Debug, Clone, Copy)]
pub enum Method<'a> {
    /// A load of a stream, with or without its producers.
    Load(&'a StreamName),
    /// A read.
    Read(&'a Range),
    /// `close`, which cannot return an error.
    Close,
    /// Another asynchronous method, such as `list` or `erase`.
    Async,
    /// A synchronous method, such as `health`. Its only possible fault is a panic.
    Sync,
}

/// A fault in a call of a [`Method`].
#[derive(Debug, Clone)]
pub enum CallFault {
    /// No fault: completed at once.
    None,
    /// Completed once the gate has a permit.
    Wait(Arc<Semaphore>),
    /// Failed.
    Fail(StorageError),
    /// Panics.
    Panic,
}

/// Returns the kind of a record as one word.
pub fn kind(record: &Record) -> &'static str {
    match record {
        Record::Created { .. } => "create",
        Record::Appended { batch: Some(_), .. } => "append",
        Record::Appended { batch: None, .. } => "close",
        Record::Touched { .. } => "touch",
        Record::Truncated { .. } => "truncate",
        Record::ForkAdded { .. } => "fork",
        Record::ForkReleased { .. } => "release",
        Record::RunStarted { .. } => "run",
        Record::SoftDeleted => "soft-delete",
        Record::Deleted => "delete",
    }
}

/// Returns a script with a fault for every commit of one kind to one stream.
pub fn when(
    name: &str,
    wanted: &'static str,
    fault: Fault,
) -> impl FnMut(&Entry) -> Fault + Send + use<> {
    let name = name.to_owned();
    move |entry| {
        let hit = entry.name.as_str() == name && kind(&entry.record) == wanted;
        if hit { fault.clone() } else { Fault::None }
    }
}

/// A stream identified by its name or by the path of its URL.
pub trait Named {
    /// Returns the name.
    fn stream_name(&self) -> StreamName;
}

impl Named for StreamName {
    fn stream_name(&self) -> StreamName {
        self.clone()
    }
}

impl<N: Named + ?Sized> Named for &N {
    fn stream_name(&self) -> StreamName {
        (**self).stream_name()
    }
}

impl Named for str {
    fn stream_name(&self) -> StreamName {
        let name =
            self.strip_prefix(streamkeeper_testkit::stream::MOUNT).map_or(self, |rest| &rest[1..]);
        StreamName::new(name).expect("a test's name is valid")
    }
}

impl Named for String {
    fn stream_name(&self) -> StreamName {
        self.as_str().stream_name()
    }
}
