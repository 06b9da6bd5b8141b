//! The limit for the large blocks that a backend loads at once.
//!
//! A read loads whole blocks or records, however few bytes it asks for, and only the backend knows
//! their size. So the backend waits here before it loads a large one. The memory is reserved until
//! the read returns. Its caller then drops the data, or reserves memory of its own for it.
//!
//! A load waits for no client and for no other memory. So stalled readers cannot stop searches,
//! erasures or retention, and a caller may wait here while it holds memory for a response.

use std::panic::resume_unwind;

use tokio::task::JoinSet;

use crate::StorageError;
use crate::memory::{MemoryPermit, MemoryPool};

/// The memory for loads in bytes: two records of the largest usual size.
const TOTAL_BYTES: u64 = 32 << 20;

/// The memory for the large loads of one backend. Clones share it.
#[derive(Debug, Clone)]
pub struct LoadGate(MemoryPool);

impl Default for LoadGate {
    fn default() -> Self {
        Self(MemoryPool::new(TOTAL_BYTES))
    }
}

impl LoadGate {
    /// Loads of at most this many bytes need not pass the gate.
    pub const SMALL_BYTES: u64 = 256 << 10;

    /// Waits for `bytes` of memory, and runs a load with their permit. Cancel safe.
    ///
    /// It runs in a task, because a caller that stops polling would otherwise block other loads.
    pub async fn run<T, F>(
        &self,
        bytes: u64,
        load: impl FnOnce(MemoryPermit) -> F + Send + 'static,
    ) -> Result<T, StorageError>
    where
        T: Send + 'static,
        F: Future<Output = Result<T, StorageError>> + Send + 'static,
    {
        let permit = self.0.reserve(bytes, 1);
        // The set aborts the task when it is dropped.
        let mut task = JoinSet::new();
        task.spawn(async move { load(permit.await).await });
        match task.join_next().await {
            Some(Ok(loaded)) => loaded,
            Some(Err(error)) if error.is_panic() => resume_unwind(error.into_panic()),
            _ => Err(StorageError::Unavailable("the runtime has ended during a read".into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    #[tokio::test]
    async fn callers_that_stop_polling_block_no_other_load() {
        let gate = LoadGate::default();
        let load = || gate.run(TOTAL_BYTES, async |_permit| Ok(7));
        let mut stalled = pin!(load());
        assert!(stalled.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        assert_eq!(load().await, Ok(7));
        assert_eq!(gate.0.reserved(), 0);
    }
}
