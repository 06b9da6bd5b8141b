//! The pauses between the attempts of one request, and the decision to give up.

use std::time::Duration;

use tokio::time::Instant;

use super::{Call, Failed, Repeatable};
use crate::hurry::{self, Pause};
use crate::{Client, RequestError};

/// Time of failed attempts after which a warning is logged.
const WORTH_A_WARNING: Duration = Duration::from_secs(3);

/// The retries of one request so far.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    count: u32,
    has_warned: bool,
    since: Option<Instant>,
    pub(super) in_doubt: bool,
}

impl Retries {
    /// Whether a failed attempt may have been executed.
    pub(crate) fn in_doubt(&self) -> bool {
        self.in_doubt
    }

    /// Waits before the next attempt, or returns the error that ends them.
    pub(super) async fn next(
        &mut self,
        client: &Client,
        call: &Call,
        failed: Failed,
    ) -> Result<(), RequestError> {
        let Failed { error, retry_after, .. } = failed;
        self.in_doubt |= error.outcome_unknown();
        let may_repeat = match call.repeatable {
            Repeatable::Always => true,
            Repeatable::IfNotExecuted => !error.outcome_unknown(),
            Repeatable::UnlessSilent => !matches!(error, RequestError::Timeout { .. }),
        };
        if error.is_retryable() && may_repeat {
            self.wait(client, error, retry_after).await
        } else {
            Err(error.in_doubt(self.in_doubt))
        }
    }

    /// Waits before the next attempt, or returns the error if the policy allows none.
    pub(crate) async fn wait(
        &mut self,
        client: &Client,
        error: RequestError,
        retry_after: Option<Duration>,
    ) -> Result<(), RequestError> {
        if let RequestError::Server { code: Some(code), .. } = &error
            && client.0.retry.final_codes.contains(&code.as_str())
        {
            return Err(error.in_doubt(self.in_doubt));
        }
        let elapsed = self.since.get_or_insert_with(Instant::now).elapsed();
        let fraction = client.0.random.fraction();
        let policy = match error {
            RequestError::RateLimited { .. } => client.0.retry.while_rate_limited(),
            _ => client.0.retry.clone(),
        };
        let Some(delay) = policy.delay(self.count, elapsed, retry_after, fraction) else {
            return Err(error.in_doubt(self.in_doubt));
        };
        if elapsed >= WORTH_A_WARNING && !self.has_warned {
            self.has_warned = true;
            tracing::warn!(%error, "the request fails and is repeated");
        } else {
            tracing::debug!(%error, ?delay, "request failed, retrying")
        }
        // An early attempt does not count, so that it cannot make the request give up sooner.
        if hurry::pause(delay, retry_after.unwrap_or_default()).await == Pause::Complete {
            self.count = self.count.saturating_add(1);
        }
        Ok(())
    }
}
