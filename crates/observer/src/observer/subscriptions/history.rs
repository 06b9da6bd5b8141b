//! The backlogs of the last 15 minutes, in memory.

use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::{Mutex, PoisonError};

use futures::{StreamExt, stream};
use streamkeeper::Streamkeeper;
use streamkeeper::protocol::subscription::{Backlog, SubscriptionId};
use tokio::time::{Instant, sleep_until};

use crate::observer::history::{POINTS, STEP};

/// The maximum number of subscriptions that are sampled. The line of one takes up to 4 KiB.
const MOST_SUBSCRIPTIONS: usize = 1000;

/// The number of subscriptions that are asked at once.
const CONCURRENCY: usize = 32;

/// The values of one step.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Sample {
    pub(super) streams: f32,
    pub(super) failing: f32,
    /// The longest wait, in seconds.
    pub(super) waited: f32,
}

impl From<Backlog> for Sample {
    fn from(backlog: Backlog) -> Self {
        let waited = backlog.oldest.as_secs_f32();
        Self { streams: backlog.streams as f32, failing: backlog.failing as f32, waited }
    }
}

/// The samples of each subscription that had pending work lately, oldest first.
#[derive(Debug, Default)]
pub(in crate::observer) struct BacklogHistory(Mutex<HashMap<SubscriptionId, VecDeque<Sample>>>);

impl BacklogHistory {
    /// Takes a sample in each step. Never returns.
    pub(in crate::observer) async fn record(&self, keeper: &Streamkeeper) {
        loop {
            let next = Instant::now() + STEP;
            self.note(measure(keeper, next).await);
            sleep_until(next).await;
        }
    }

    /// Adds a step. A subscription without a sample loses its line, whose times would be wrong.
    fn note(&self, samples: Vec<(SubscriptionId, Sample)>) {
        let mut lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut earlier = std::mem::take(&mut *lines);
        for (id, sample) in samples {
            let mut line = earlier.remove(&id).unwrap_or_default();
            if line.len() == POINTS {
                line.pop_front();
            }
            line.push_back(sample);
            if line.iter().any(|sample| sample.streams > 0.0) {
                lines.insert(id, line);
            }
        }
    }

    /// Returns the samples of a subscription, followed by the present one.
    pub(super) fn until(&self, id: &SubscriptionId, now: Backlog) -> Vec<Sample> {
        let lines = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mut line = lines.get(id).cloned().unwrap_or_default();
        if line.len() == POINTS {
            line.pop_front();
        }
        line.push_back(now.into());
        line.into()
    }
}

/// Returns the samples of the subscriptions that answer before the deadline.
async fn measure(keeper: &Streamkeeper, deadline: Instant) -> Vec<(SubscriptionId, Sample)> {
    let mut ids = keeper.subscriptions().running();
    ids.sort_unstable();
    ids.truncate(MOST_SUBSCRIPTIONS);
    let ask = |id: SubscriptionId| async move {
        let backlog = keeper.subscriptions().backlog(&id).await.ok()?;
        Some((id, Sample::from(backlog)))
    };
    let answers = stream::iter(ids).map(ask).buffer_unordered(CONCURRENCY);
    let mut answers = pin!(answers.take_until(sleep_until(deadline)));
    let mut samples = Vec::new();
    while let Some(answer) = answers.next().await {
        samples.extend(answer);
    }
    samples
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_bounded_and_ends_when_nothing_was_pending_for_its_whole_length() {
        let id = SubscriptionId::new("agents").expect("an id");
        let history = BacklogHistory::default();
        let note = |streams, steps| {
            for _ in 0..steps {
                history.note(vec![(id.clone(), Sample { streams, ..Sample::default() })]);
            }
            history.until(&id, Backlog::default()).len()
        };
        assert_eq!(note(0.0, 3), 1);
        assert_eq!(note(2.0, 3), 4);
        assert_eq!(note(0.0, POINTS - 1), POINTS);
        assert_eq!(note(0.0, 1), 1);
    }
}
