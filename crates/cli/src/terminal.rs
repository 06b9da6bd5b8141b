//! The process of a command: its output, its exit code, its runtime and its signals.

mod colour;
pub(crate) mod exit;
pub(crate) mod notes;
pub(crate) mod output;
pub(crate) mod table;

use std::process;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use tokio::signal::unix::{SignalKind, signal};

use exit::{Code, Failure};

/// Time in which further signals count as the same one. `timeout` sends its signal twice.
const SAME_SIGNAL: Duration = Duration::from_millis(500);

/// Runs the future of a command in a new runtime.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(Failure::general)?;
    // Boxed, so that tokio's code is not compiled for each command.
    let done = runtime.block_on(work.boxed_local());
    // A read of standard input cannot be cancelled; the process does not wait for it.
    runtime.shutdown_background();
    done
}

/// Waits for SIGTERM, with which service managers stop a program.
pub(crate) async fn terminated() {
    match signal(SignalKind::terminate()) {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => std::future::pending().await,
    }
}

/// Waits for Ctrl-C.
pub(crate) async fn interrupted() {
    if tokio::signal::ctrl_c().await.is_err() {
        // The platform has no such signal.
        std::future::pending().await
    }
}

/// Completes at Ctrl-C or SIGTERM, for all requests of a command that must report their outcomes.
pub(crate) type Interruption = Shared<BoxFuture<'static, ()>>;

/// Handles both signals from now on.
pub(crate) fn interruption() -> Interruption {
    exit_at_second(either_signal);
    let interruption = either_signal().boxed().shared();
    // The first poll starts listening.
    interruption.clone().now_or_never();
    interruption
}

async fn either_signal() {
    tokio::select! {
        () = interrupted() => {}
        () = terminated() => {}
    }
}

/// Ends the process at the second signal. After the first one, a command finishes its output or
/// cleans up, which blocks if nobody reads the output or the server hangs.
pub(crate) fn exit_at_second<F: Future<Output = ()> + Send + 'static>(signal: fn() -> F) {
    tokio::spawn(async move {
        signal().await;
        tokio::time::sleep(SAME_SIGNAL).await;
        signal().await;
        process::exit(Code::Interrupted as i32);
    });
}
