//! Starts tasks; no other module does. A panic ends the task and is reported through its handle.

use std::any::Any;
use std::panic::AssertUnwindSafe;

use futures::FutureExt;
use tokio::task::JoinHandle;

/// Starts a task. `ended` gets the result of `work`, or the message of its panic, and must not
/// panic.
///
/// # Panics
///
/// Outside of a tokio runtime.
pub(crate) fn spawn<T, R: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
    ended: impl FnOnce(Result<T, String>) -> R + Send + 'static,
) -> JoinHandle<R> {
    // Boxed, so that tokio's code for a task is not compiled for each type of work.
    tokio::spawn(async move { ended(catch(work).await) }.boxed())
}

/// Runs a future and converts a panic into an error.
pub(crate) async fn catch<T>(work: impl Future<Output = T>) -> Result<T, String> {
    let caught = AssertUnwindSafe(work).catch_unwind().await;
    caught.map_err(|panic| panic_text(panic.as_ref()))
}

fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "a panic without a message".to_owned())
}
