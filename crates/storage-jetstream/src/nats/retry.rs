//! Repeats requests to JetStream while its servers are not ready.

use std::error::Error;
use std::time::Duration;

use async_nats::jetstream::ErrorCode;
use async_nats::jetstream::context::{CreateStreamError, CreateStreamErrorKind as StreamKind};
use tokio::time::{Instant, sleep};

use crate::nats::errors::Meaning;
use crate::nats::settings::with_cure;

/// Maximum time to retry while servers are not ready.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_secs(1);

/// Whether the error may soon disappear: servers that were just started elect a leader, and do not
/// know each other yet.
pub(crate) fn is_not_ready(error: &CreateStreamError) -> bool {
    match error.kind() {
        StreamKind::TimedOut | StreamKind::JetStreamUnavailable => true,
        StreamKind::JetStream(error) => {
            Meaning::of(error.error_code().0, error.code() as u64) == Meaning::Retry
        }
        _ => false,
    }
}

/// Whether several replicas were requested from a server without a cluster. A cluster reports
/// itself what it lacks: servers, or space on them.
pub(crate) fn lacks_servers(error: &CreateStreamError) -> bool {
    let refused = ErrorCode::STREAM_REPLICAS_NOT_SUPPORTED;
    matches!(error.kind(), StreamKind::JetStream(error) if error.error_code() == refused)
}

/// Repeats a request to JetStream until `timeout` has passed, while its errors are temporary: its
/// servers may be electing a leader.
///
/// # Errors
///
/// The first error that is not temporary, or the last one.
pub async fn patiently<T, E: Error, Answer: Future<Output = Result<T, E>>>(
    timeout: Duration,
    ask: impl Fn() -> Answer,
    is_temporary: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let deadline = Instant::now() + timeout;
    let mut reported = String::new();
    loop {
        match ask().await {
            Err(error) if is_temporary(&error) && Instant::now() < deadline => {
                let reason = reason(&error);
                if reason != reported {
                    tracing::info!("JetStream is not ready: {reason}");
                    reported = reason;
                }
                sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

/// An error and its source, unless the error already includes that. Names a limit of NATS.
pub(crate) fn reason(error: &dyn Error) -> String {
    let text = error.to_string();
    with_cure(match error.source().map(ToString::to_string) {
        Some(source) if !text.contains(&source) => format!("{text}: {source}"),
        _ => text,
    })
}
