//! Starts the tasks of tests.

use futures::FutureExt;
use tokio::task::JoinHandle;

/// Starts a task like [`tokio::spawn`], with a boxed future. tokio's code for a task, about 250
/// functions, is then compiled once for each type of output instead of once for each call.
pub fn spawn<T: Send + 'static>(work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(work.boxed())
}
