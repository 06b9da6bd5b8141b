//! The gauges of the subscriptions on this node.
//!
//! Clients choose the ids of subscriptions, so an id is a label only if the operator has named it.
//! All other subscriptions share the series with the empty label.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures::{StreamExt, stream};
use streamkeeper::protocol::subscription::{Backlog, SubscriptionId};
use streamkeeper::{SubscriptionError, Subscriptions};
use tokio::time::sleep;

/// Number of subscriptions that are asked concurrently.
const AT_ONCE: usize = 64;

/// Time limit of a measurement. The other metrics must reach Prometheus even if the storage hangs.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The backlog of each label.
struct Totals<'a>(BTreeMap<&'a str, Backlog>);

impl<'a> Totals<'a> {
    /// Begins with zero for each label, so that the gauges of a deleted or moved subscription fall.
    fn new(named: &'a [SubscriptionId]) -> Self {
        let labels = named.iter().map(SubscriptionId::as_str).chain([""]);
        Self(labels.map(|label| (label, Backlog::default())).collect())
    }

    fn add(&mut self, id: &SubscriptionId, backlog: Backlog) {
        let label = if self.0.contains_key(id.as_str()) { id.as_str() } else { "" };
        let Some(total) = self.0.get_mut(label) else { return };
        total.streams += backlog.streams;
        total.bytes = total.bytes.saturating_add(backlog.bytes);
        total.running += backlog.running;
        total.runnable += backlog.runnable;
        total.failing += backlog.failing;
        total.workers += backlog.workers;
        total.oldest = total.oldest.max(backlog.oldest);
    }

    #[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
    fn record(&self) {
        for (label, total) in &self.0 {
            let labels = [("subscription", (*label).to_owned())];
            metrics::gauge!("streamkeeper_backlog_streams", &labels).set(total.streams as f64);
            metrics::gauge!("streamkeeper_backlog_bytes", &labels).set(total.bytes as f64);
            metrics::gauge!("streamkeeper_backlog_running_streams", &labels)
                .set(total.running as f64);
            metrics::gauge!("streamkeeper_backlog_runnable_streams", &labels)
                .set(total.runnable as f64);
            metrics::gauge!("streamkeeper_backlog_failing_streams", &labels)
                .set(total.failing as f64);
            metrics::gauge!("streamkeeper_backlog_oldest_seconds", &labels).set(total.oldest);
            metrics::gauge!("streamkeeper_subscription_workers", &labels).set(total.workers as f64);
        }
    }
}

/// Sets the gauges. They omit a subscription that does not answer, so that it cannot hide the others.
#[expect(clippy::cast_precision_loss, reason = "a gauge is a float")]
pub(super) async fn measure(subscriptions: &Subscriptions, named: &[SubscriptionId]) {
    let ids = subscriptions.running();
    let mut unknown = ids.len();
    let ask = |id: SubscriptionId| async move {
        let backlog = subscriptions.backlog(&id).await;
        (id, backlog)
    };
    let answers = stream::iter(ids).map(ask).buffer_unordered(AT_ONCE);
    let mut answers = pin!(answers.take_until(sleep(TIMEOUT)));
    let mut totals = Totals::new(named);
    while let Some((id, backlog)) = answers.next().await {
        match backlog {
            Ok(backlog) => totals.add(&id, backlog),
            Err(SubscriptionError::NotFound) => {}
            Err(_) => continue,
        }
        unknown -= 1;
    }
    totals.record();
    metrics::gauge!("streamkeeper_subscriptions_unmeasured").set(unknown as f64);
}
