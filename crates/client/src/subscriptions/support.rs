//! Asks a server whether it has holds, with which a new subscription can choose its start.

use http::Method;

use super::{Subscription, SubscriptionError};
use crate::error::BufferedResponse;

impl Subscription {
    /// Whether [`from`](super::SubscriptionSpec::from) would apply to this subscription: `false` if
    /// it exists, and `None` if the server has no holds, and so would ignore it. Changes nothing.
    /// For the command `sub create`.
    ///
    /// # Errors
    ///
    /// The request failed.
    #[doc(hidden)]
    pub async fn accepts_from(&self) -> Result<Option<bool>, SubscriptionError> {
        let mut call = self.call(Method::GET, "");
        call.expected.member = Some("id");
        let found = self.client.execute(&call).await?;
        if found.status.is_success() {
            return Ok(announces_holds(&found).then_some(false));
        }
        match SubscriptionError::from_response(call.context(), &found) {
            SubscriptionError::NotFound { .. } => {
                Ok((is_streamkeeper(&found) && self.may_have_holds().await).then_some(true))
            }
            error => Err(error),
        }
    }

    /// Asks a Streamkeeper server by `OPTIONS`. Gateways often answer that themselves, so only the
    /// server's own response counts against it.
    async fn may_have_holds(&self) -> bool {
        let call = self.call(Method::OPTIONS, "");
        let response = self.without_retries().client.execute(&call).await;
        response.ok().filter(is_streamkeeper).is_none_or(|response| announces_holds(&response))
    }
}

fn is_streamkeeper(response: &BufferedResponse) -> bool {
    response.header("stream-server").is_some()
}

pub(super) fn announces_holds(response: &BufferedResponse) -> bool {
    let extensions = response.header("stream-extensions").unwrap_or_default();
    extensions.split(',').any(|extension| extension.trim() == "holds")
}
