//! The signals that ask a program to stop. They are here because the system and the client both
//! offer them, and neither depends on the other.

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};

use futures::FutureExt;
use futures::future::{BoxFuture, Shared, poll_fn};
#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{CtrlC as Signal, ctrl_c};

/// The receivers outlive all futures and runtimes, and keep a signal until they are polled.
static RECEIVERS: Mutex<Vec<Signal>> = Mutex::new(Vec::new());
/// The future that all callers share. It completes only in a poll that reports the signal.
static CURRENT: Mutex<Option<Shared<BoxFuture<'static, ()>>>> = Mutex::new(None);

/// Returns a future that completes at SIGTERM or Ctrl-C. Docker, Kubernetes and systemd stop a
/// program with SIGTERM. On Windows, only Ctrl-C completes the future.
///
/// The call installs handlers for the rest of the process, so these signals no longer end it. Your
/// program must exit by itself. Streamkeeper's libraries install no handler unless you ask for one.
///
/// A signal completes all futures that exist, in every runtime. If none of them reports it, the
/// next future completes at once, so one loop can call this function in each `select!`. Once a
/// future has reported the signal, a new call waits for a second one, for example to force an exit.
///
/// # Stop several parts of a program
///
/// Create one future for each part before you start any of them, and keep it across the part's
/// loop. With a new call in each iteration, a busy part would miss a signal that another part has
/// reported.
///
/// ```no_run
/// # use streamkeeper_scheduling::shutdown_signal;
/// # async fn next_job() {}
/// # async fn handle(_job: ()) {}
/// async fn worker(stop: impl Future<Output = ()>) {
///     let mut stop = std::pin::pin!(stop);
///     loop {
///         tokio::select! {
///             () = &mut stop => break,
///             job = next_job() => handle(job).await,
///         }
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// tokio::join!(worker(shutdown_signal()), worker(shutdown_signal()));
/// # }
/// ```
///
/// For parts that start later, keep one [`shared`](FutureExt::shared) future, and clone it.
///
/// # Panics
///
/// If it is called outside a tokio runtime, or in one without I/O.
pub fn shutdown_signal() -> impl Future<Output = ()> + Send + 'static {
    // Without handlers, a signal still ends the process.
    if let Ok(new) = install_handlers() {
        let mut receivers = lock(&RECEIVERS);
        if receivers.is_empty() {
            *receivers = new;
        }
    }
    let mut current = lock(&CURRENT);
    current.take_if(|future| future.peek().is_some());
    current.get_or_insert_with(|| poll_fn(poll_receivers).boxed().shared()).clone()
}

/// Polls all receivers, so that signals which arrive together are reported once.
fn poll_receivers(context: &mut Context<'_>) -> Poll<()> {
    let mut has_signal = false;
    for receiver in lock(&RECEIVERS).iter_mut() {
        has_signal |= receiver.poll_recv(context).is_ready();
    }
    if has_signal { Poll::Ready(()) } else { Poll::Pending }
}

#[cfg(unix)]
fn install_handlers() -> io::Result<Vec<Signal>> {
    Ok(vec![signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?])
}

#[cfg(windows)]
fn install_handlers() -> io::Result<Vec<Signal>> {
    Ok(vec![ctrl_c()?])
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
