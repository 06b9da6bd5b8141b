//! Quotas of a cluster: each node counts its own shards, and asks the others for their usage.
//!
//! A write is first added here, and then checked against the answers. So two nodes cannot take the
//! same room. Far from the limit, a node has an *allowance*: a share of the free room that it may
//! use without asking. Writes renew it in the background, so that a silent node does not block them.

use std::array;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, from_value, json};
use streamkeeper::supervisor::TaskScope;
use streamkeeper_http::Reservation;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::usage::{KINDS, Totals, Usage, limits};
use super::{COUNT_TIMEOUT, Quota, Quotas};
use crate::cluster::ClusterNode;
use crate::config::StreamQuota;

/// Time for which the answers of the other nodes are used.
const VALIDITY: Duration = Duration::from_secs(1);
/// Time in which healthy nodes answer. A renewal begins this long before the allowance expires.
const RENEWAL_TIME: Duration = Duration::from_millis(250);
/// Pause between two questions while shards move.
const PAUSE: Duration = Duration::from_millis(50);
/// A key in an answer that lacks the usage of some shards of its node.
const INCOMPLETE: &str = "incomplete";

/// The usage of a quota on the other nodes.
#[derive(Default)]
pub(super) struct Elsewhere {
    totals: Totals,
    /// The shards that this node had when the others answered.
    own_shards: Option<Vec<u32>>,
    /// The usage that this node may reach without asking again, and until when.
    allowance: Option<(Totals, Instant)>,
    /// The latest renewal of the allowance.
    renewal: Option<Renewal>,
}

/// An exchange with the other nodes in the background.
#[derive(Clone)]
struct Renewal {
    begun: Instant,
    has_ended: watch::Receiver<bool>,
}

impl Elsewhere {
    /// The limits, without the part that the other nodes use.
    pub(super) fn room(&self, limit: &StreamQuota) -> Totals {
        let limits = limits(limit);
        array::from_fn(|at| limits[at].saturating_sub(self.totals[at]))
    }

    fn allows(&self, kind: usize, used: u64) -> bool {
        self.allowance.is_some_and(|(most, _)| used <= most[kind])
    }

    fn is_valid_at(&self, time: Instant) -> bool {
        self.allowance.is_some_and(|(_, until)| time < until)
    }
}

impl Quotas {
    /// Includes the usage of the other nodes from now on.
    pub(crate) fn share(&self, node: &Arc<dyn ClusterNode>) {
        self.node.get_or_init(|| node.clone());
    }

    /// Answers another node's question about the usage; `None` if it is no such question.
    pub(crate) async fn answer(&self, question: Value) -> Option<Value> {
        let (name, recounts) = from_value::<(String, bool)>(question).ok()?;
        // Without quotas, no count runs.
        if self.quotas.is_empty() {
            return None;
        }
        if recounts || !self.is_counted(&name) {
            self.recount(&name).await;
        }
        let used = |it: &Quota| (it.limit.to_string(), json!(it.used.lock().totals()));
        let mark =
            (!self.is_counted(&name)).then(|| (INCOMPLETE.to_owned(), json!(Totals::default())));
        Some(self.of(&name).map(used).chain(mark).collect())
    }

    /// The shards of this node.
    pub(super) fn shards(&self) -> Option<Vec<u32>> {
        let status = self.node.get()?.status();
        status.nodes.into_iter().find(|node| node.name == status.node).map(|node| node.shards)
    }

    /// Whether the counts of a name's quotas cover exactly the shards of this node.
    fn is_counted(&self, name: &str) -> bool {
        let shards = self.shards();
        self.of(name).all(|quota| *quota.counted_shards.lock() == shards)
    }

    /// Waits for a new count and new answers if shards have come or gone. Otherwise their usage
    /// could be in neither of them.
    async fn follow_shards(&self, name: &str) {
        let has_moved = || {
            let shards = self.shards();
            self.of(name).any(|quota| quota.elsewhere.lock().own_shards != shards)
        };
        let renewed = async {
            while has_moved() {
                if !self.is_counted(name) {
                    self.recount(name).await;
                }
                self.ask_others(name, false).await;
                if has_moved() {
                    sleep(PAUSE).await;
                }
            }
        };
        if timeout(2 * COUNT_TIMEOUT, renewed).await.is_err() {
            // Later writes do not wait again.
            let shards = self.shards();
            self.of(name).for_each(|quota| quota.elsewhere.lock().own_shards.clone_from(&shards));
        }
    }

    /// Like [`admit`](Self::admit), for the usage of all nodes.
    pub(super) async fn admit_everywhere(
        self: &Arc<Self>,
        name: &str,
        more: &Usage,
    ) -> Result<Reservation, (&Quota, &'static str)> {
        let Some(first) = self.node.get().and_then(|_| self.of(name).next()) else {
            return self.admit(name, more);
        };
        // Requests that were added together could refuse each other.
        let turn = first.turn.lock().await;
        self.follow_shards(name).await;
        let before: Vec<Totals> = self.of(name).map(|it| it.used.lock().totals()).collect();
        let reservation = self.admit(name, more)?;
        let mut grown = Vec::new();
        for (quota, before) in self.of(name).zip(before) {
            let used = quota.used.lock().totals();
            let limits = limits(&quota.limit);
            let kinds =
                (0..KINDS.len()).filter(|at| used[*at] > before[*at] && limits[*at] < u64::MAX);
            grown.extend(kinds.map(|at| (quota, at, used[at])));
        }
        if grown.iter().any(|(quota, at, used)| !quota.elsewhere.lock().allows(*at, *used)) {
            self.ask_others(name, false).await;
        } else if !grown.is_empty() {
            drop(turn);
            if let Some(Renewal { begun, mut has_ended }) = self.renew(name) {
                _ = timeout_at(begun + RENEWAL_TIME, has_ended.wait_for(|ended| *ended)).await;
            }
        }
        let exceeds = |(it, at, used): &&(&Quota, usize, u64)| {
            *used > it.elsewhere.lock().room(&it.limit)[*at]
        };
        grown
            .iter()
            .find(exceeds)
            .map_or(Ok(reservation), |(quota, at, _)| Err((quota, KINDS[*at])))
    }

    /// Renews the allowances of a name if they expire soon. Returns the renewal if a write should
    /// wait for it: after a pause in the writes, the other nodes may have filled the quota.
    fn renew(self: &Arc<Self>, name: &str) -> Option<Renewal> {
        // Each exchange about this quota also covers those with shorter prefixes.
        let quota = self.of(name).max_by_key(|quota| quota.limit.prefix.len())?;
        let now = Instant::now();
        let mut elsewhere = quota.elsewhere.lock();
        if elsewhere.is_valid_at(now + RENEWAL_TIME) {
            return None;
        }
        elsewhere.renewal.take_if(|renewal| *renewal.has_ended.borrow());
        let renewal = elsewhere.renewal.get_or_insert_with(|| self.begin_renewal(name)).clone();
        let may_succeed = self.node.get()?.unreachable_owners().is_empty();
        (may_succeed && !elsewhere.is_valid_at(now)).then_some(renewal)
    }

    fn begin_renewal(self: &Arc<Self>, name: &str) -> Renewal {
        let (end, has_ended) = watch::channel(false);
        let quotas = self.clone();
        let name = name.to_owned();
        let exchange = async move { quotas.ask_others(&name, false).await };
        let tasks = self.renewals.get_or_init(|| TaskScope::new(|_| ()));
        tasks.spawn_then("quota_renewal", exchange, move |_| _ = end.send_replace(true));
        Renewal { begun: Instant::now(), has_ended }
    }

    /// Updates the usage of the other nodes. With `recounts` they count it first. Unless all
    /// answer, their last answers stay.
    pub(super) async fn ask_others(&self, name: &str, recounts: bool) {
        let Some(node) = self.node.get() else { return };
        let time_limit = COUNT_TIMEOUT * if recounts { 2 } else { 1 };
        let shards = self.shards();
        let answers = timeout(time_limit, node.usage_of_others(json!([name, recounts]))).await;
        let parse = |answer| from_value::<HashMap<String, Totals>>(answer).unwrap_or_default();
        let answers: Option<Vec<_>> =
            answers.ok().flatten().map(|all| all.into_iter().map(parse).collect());
        let is_steady = self.shards() == shards && self.is_counted(name);
        let answers =
            answers.filter(|all| is_steady && !all.iter().any(|it| it.contains_key(INCOMPLETE)));
        let nodes = node.status().nodes.len().max(1) as u64;
        for quota in self.of(name) {
            let used = quota.used.lock().totals();
            let mut elsewhere = quota.elsewhere.lock();
            if let Some(answers) = &answers {
                elsewhere.own_shards.clone_from(&shards);
                let key = quota.limit.to_string();
                let of_nodes = || answers.iter().filter_map(|answer| answer.get(&key));
                elsewhere.totals = array::from_fn(|at| {
                    of_nodes().fold(0, |sum: u64, it| sum.saturating_add(it[at]))
                });
            }
            // All nodes together take at most half of the free room without asking.
            let room = elsewhere.room(&quota.limit);
            let most =
                array::from_fn(|at| used[at] + room[at].saturating_sub(used[at]) / (2 * nodes));
            elsewhere.allowance = Some((most, Instant::now() + VALIDITY));
        }
    }
}
