//! Ends single live requests as a shutdown would, while this server continues.

use std::future::pending;
use std::sync::Arc;

use http::request::Parts;
use tokio::sync::watch;

/// The signal that ends the live requests which another server has forwarded, when that server
/// shuts down. These requests have an `Arc<LiveEnd>` in their extensions.
#[derive(Debug, Default)]
pub struct LiveEnd(watch::Sender<bool>);

impl LiveEnd {
    /// Ends the requests.
    pub fn begin(&self) {
        self.0.send_replace(true);
    }

    pub(crate) fn of(request: &Parts) -> Option<Arc<Self>> {
        request.extensions.get().cloned()
    }

    pub(crate) fn has_begun(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits for the signal that ends a request. Without a signal, it never completes. Cancel safe.
    pub(crate) async fn wait(end: Option<&Self>) {
        match end {
            // Boxed, so that this future does not enlarge the many requests without a signal.
            Some(end) => Box::pin(end.begun()).await,
            None => pending().await,
        }
    }

    async fn begun(&self) {
        // This fails only without a sender.
        _ = self.0.subscribe().wait_for(|has_begun| *has_begun).await;
    }
}
