//! Logs why tokens are refused, if the cause may be a flag or a setting of the provider.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_auth::jwt::{ClaimFault, TokenFault, TokenPolicy};
use tokio::time::Instant;

/// Minimum time between two warnings about one part of a token.
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last warning about each part of a token. Each part has its own limit, so that
/// strangers' tokens cannot hide the mistake in those of users.
#[derive(Default)]
pub(super) struct MistakeLog(Mutex<HashMap<&'static str, Instant>>);

impl MistakeLog {
    pub(super) fn report(&self, fault: &TokenFault, policy: &TokenPolicy) {
        let Some((part, mistake)) = describe(fault, policy) else { return };
        if self.is_due(part) {
            tracing::warn!("refused a token: {mistake}. This is logged at most once a minute");
        }
    }

    fn is_due(&self, part: &'static str) -> bool {
        let mut warned = self.0.lock();
        let is_due = warned.get(part).is_none_or(|last| last.elapsed() >= WARNING_INTERVAL);
        if is_due {
            warned.insert(part, Instant::now());
        }
        is_due
    }
}

/// Returns the wrong part of the token, and a description. `None` for ordinary refusals.
fn describe(fault: &TokenFault, policy: &TokenPolicy) -> Option<(&'static str, String)> {
    let TokenPolicy { issuer, audience } = policy;
    Some(match fault {
        TokenFault::Algorithm(name) => {
            // Anyone can choose this text.
            let name: String = name.chars().take(16).collect();
            ("alg", format!("its algorithm is {name:?}, and not EdDSA, ES256 or RS256"))
        }
        TokenFault::UnknownKey => ("kid", "its key is not in the key set of --jwks".to_owned()),
        TokenFault::Claim(ClaimFault::Malformed(claim)) => {
            (*claim, format!("its claim `{claim}` is missing or malformed"))
        }
        TokenFault::Claim(ClaimFault::Issuer(found)) => {
            ("iss", format!("its issuer is {found:?}, but --jwt-issuer is {issuer:?}"))
        }
        TokenFault::Claim(ClaimFault::Audience(found)) => {
            ("aud", format!("its audience is {found:?}, but --jwt-audience is {audience:?}"))
        }
        TokenFault::Claim(ClaimFault::NoAudience(clients)) => (
            "aud",
            format!(
                "it has no audience in `aud`; --jwt-audience-fallback would compare its `azp` and \
                 `client_id`, {clients:?}, with --jwt-audience"
            ),
        ),
        TokenFault::Claim(ClaimFault::Client(clients)) => (
            "aud",
            format!(
                "it has no `aud`, and its `azp` and `client_id` are {clients:?}, but \
                 --jwt-audience is {audience:?}"
            ),
        ),
        TokenFault::Rejected(_) | TokenFault::Claim(ClaimFault::Expired | ClaimFault::NotYet) => {
            return None;
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_part_is_reported_once_a_minute() {
        let log = MistakeLog::default();
        assert!(log.is_due("alg") && log.is_due("iss"));
        tokio::time::advance(Duration::from_secs(59)).await;
        assert!(!log.is_due("alg"));
        tokio::time::advance(Duration::from_secs(1)).await;
        assert!(log.is_due("alg") && !log.is_due("alg"));
    }
}
