//! Starts the tasks of the storage. No other module spawns any. Each task ends with its owner, or
//! after a timeout.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures::FutureExt;
use streamkeeper_supervisor::restart_after_panic;
use tokio::task::JoinHandle;

const RESTART_PAUSE: Duration = Duration::from_millis(100);

/// Runs a task independently of the caller, and passes its result to `ended`. A panic is an error.
pub(crate) fn run<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
    ended: impl FnOnce(Result<T, Box<dyn Any + Send>>) + Send + 'static,
) {
    // Boxed, so that tokio's code for a task is not compiled for each type of work.
    tokio::spawn(async move { ended(AssertUnwindSafe(task).catch_unwind().await) }.boxed());
}

/// A task that runs as long as this value exists. After a panic it is restarted.
#[derive(Debug)]
pub(crate) struct Background(JoinHandle<()>);

impl Background {
    pub(crate) fn start<F>(what: &'static str, mut task: impl FnMut() -> F + Send + 'static) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        Self(tokio::spawn(restart_after_panic(what, RESTART_PAUSE, move |_| task())))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        self.0.abort();
    }
}
