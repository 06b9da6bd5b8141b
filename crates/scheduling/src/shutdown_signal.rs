//! The signals that ask a program to stop. They are here because the system and the client both
//! offer them, and neither depends on the other.

/// Returns a future that completes at SIGTERM or Ctrl-C. Docker, Kubernetes and systemd stop a
/// program with SIGTERM. On Windows, only Ctrl-C completes the future.
///
/// The call installs handlers for the rest of the process, so these signals no longer end it. Your
/// program must exit by itself. Streamkeeper's libraries install no handler unless you ask for one.
///
/// You can call it once for each part of your program: a signal completes all futures that exist
/// at that time.
///
/// # Panics
///
/// If it is called outside a tokio runtime, or in one without I/O.
pub fn shutdown_signal() -> impl Future<Output = ()> + Send + 'static {
    first_signal()
}

#[cfg(unix)]
fn first_signal() -> impl Future<Output = ()> {
    use tokio::signal::unix::{SignalKind, signal};

    // Installed before the first poll, so that a signal in between is not missed.
    let terminate = signal(SignalKind::terminate());
    let interrupt = signal(SignalKind::interrupt());
    async move {
        tokio::select! {
            Some(()) = async { terminate.ok()?.recv().await } => {}
            Some(()) = async { interrupt.ok()?.recv().await } => {}
            // Without handlers, a signal still ends the process.
            else => std::future::pending().await,
        }
    }
}

#[cfg(not(unix))]
async fn first_signal() {
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending().await
    }
}
