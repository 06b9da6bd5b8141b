//! The quotas that are in effect, which a reload replaces.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::{COUNT_TIMEOUT, Quota, Quotas};
use crate::config::StreamQuota;

/// The newest quotas of a server. There may be none.
#[derive(Default)]
pub(crate) struct CurrentQuotas {
    quotas: watch::Sender<Arc<Quotas>>,
    /// Lets the writes of a server without quotas avoid the lock.
    is_limiting: AtomicBool,
}

impl CurrentQuotas {
    /// Replaces the quotas. Requests that are being admitted finish with the old ones.
    pub(crate) fn set(&self, limits: &[StreamQuota]) {
        self.quotas.send_modify(|quotas| {
            *quotas = Arc::new(quotas.successor(limits));
            self.is_limiting.store(!quotas.quotas.is_empty(), Ordering::Relaxed);
        });
    }

    pub(crate) fn get(&self) -> Arc<Quotas> {
        self.quotas.borrow().clone()
    }

    /// Whether there is a quota.
    pub(crate) fn is_limiting(&self) -> bool {
        self.is_limiting.load(Ordering::Relaxed)
    }

    /// Waits until the usage of the present quotas is known, for a limited time.
    pub(crate) async fn first_count(&self) {
        if self.is_limiting() {
            let mut counts = self.get().counted_at.subscribe();
            _ = timeout(COUNT_TIMEOUT, counts.wait_for(Option::is_some)).await;
        }
    }

    /// Counts the usage of the newest quotas periodically. Never returns.
    pub(crate) async fn run(&self) {
        let mut changes = self.quotas.subscribe();
        loop {
            let quotas = changes.borrow_and_update().clone();
            tokio::select! {
                () = quotas.run(), if !quotas.quotas.is_empty() => {}
                _ = changes.changed() => {}
            }
        }
    }
}

impl Quotas {
    /// Creates quotas with other limits. Until their first count, they know only the usage that an
    /// old quota of the same prefix has counted.
    fn successor(&self, limits: &[StreamQuota]) -> Self {
        let quota = |limit: &StreamQuota| {
            let quota = Quota { limit: limit.clone(), ..Quota::default() };
            if let Some(old) = self.quotas.iter().find(|old| old.limit.prefix == limit.prefix) {
                quota.used.lock().add(&old.used.lock(), limit);
            }
            quota
        };
        let is_limiting = |limit: &&StreamQuota| **limit != StreamQuota::default();
        let quotas: Vec<Quota> = limits.iter().filter(is_limiting).map(quota).collect();
        let mut indexes: BTreeMap<String, Vec<usize>> = BTreeMap::new();
        for (index, quota) in quotas.iter().enumerate() {
            indexes.entry(quota.limit.prefix.clone()).or_default().push(index);
        }
        Self {
            quotas,
            by_prefix: indexes.into_iter().collect(),
            counted: self.counted.clone(),
            node: self.node.clone(),
            // The first count waits for the writes that the old quotas have admitted.
            writes: Mutex::new(self.writes.lock().clone()),
            ..Self::default()
        }
    }
}
