//! Waits with generous deadlines, because the machine may be slow and busy.

use std::future::Future;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

/// The deadline for anything that must happen. Only a bug should reach it.
///
/// It exceeds several default timeouts of the server. If such a timeout could cause what a test
/// waits for, the test must raise it.
pub const DEADLINE: Duration = Duration::from_secs(60);

/// Waits for something that must happen.
///
/// # Panics
///
/// If it does not happen within the [`DEADLINE`].
pub async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match timeout(DEADLINE, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what}: not within {DEADLINE:?}"),
    }
}

/// Polls until the condition is true.
///
/// # Panics
///
/// If it is still false at the [`DEADLINE`].
pub async fn eventually(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    until(DEADLINE, what, async || condition().await.then_some(())).await;
}

/// Polls until there is a result.
///
/// # Panics
///
/// If there is none after `time_limit`.
pub async fn until<T>(
    time_limit: Duration,
    what: &str,
    mut ask: impl AsyncFnMut() -> Option<T>,
) -> T {
    let deadline = Instant::now() + time_limit;
    loop {
        if let Some(answer) = ask().await {
            return answer;
        }
        assert!(Instant::now() < deadline, "{what}: not within {time_limit:?}");
        sleep(Duration::from_millis(5)).await;
    }
}
