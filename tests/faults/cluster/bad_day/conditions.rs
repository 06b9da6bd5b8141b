//! The conditions of a bad day, and how each begins and ends.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use async_nats::Subscriber;
use futures::StreamExt;
use futures::future::join_all;
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::until;
use tokio::task::block_in_place;
use tokio::time::sleep;

use super::day::{Day, PATIENCE};
use crate::cluster::kit::SHARDS;
use crate::cluster::shard::Shard;

/// The NATS server that fails. The test itself is connected to the first one.
const FAILING: usize = 1;
/// Number of messages between the beginning and the end of the streams that an older owner purges.
/// A takeover needs eight requests for them.
const DISTANCE: usize = 16_000;
/// The lease in scenarios that wait until a killed node counts as dead.
pub(super) const DEATH_LEASE: Duration = Duration::from_secs(8);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Condition {
    /// One of three NATS servers is stopped.
    Stopped,
    /// It is paused, so that the others still send it requests.
    Paused,
    /// It leads the shard, and has a flipped bit in the checkpoint.
    Damaged,
    /// The previous owner is older than 0.1.6, and purges deleted streams during the takeover.
    StillFreeing,
    /// One node runs this binary.
    OlderNode(PathBuf),
    /// The shards have `deny_delete`.
    DenyDelete,
    /// The user of the nodes may not delete messages.
    NoPermission,
    /// A third node has died and is still listed. NATS has stalled and restarted since then.
    LongDeadNode,
}

impl Condition {
    pub(super) fn needs_replicas(&self) -> bool {
        matches!(self, Self::Stopped | Self::Paused | Self::Damaged)
    }

    pub(super) fn lacks_a_server(&self) -> bool {
        matches!(self, Self::Stopped | Self::Paused)
    }

    pub(super) fn denies_deletions(&self) -> bool {
        matches!(self, Self::DenyDelete | Self::NoPermission)
    }

    pub(super) fn prevents_erasure(&self) -> bool {
        self.lacks_a_server() || self.denies_deletions()
    }

    pub(super) fn binary(&self) -> Option<&Path> {
        match self {
            Self::OlderNode(binary) => Some(binary),
            _ => None,
        }
    }
}

impl Day {
    /// Restarts the nodes, so that all streams are cold, and brings about the conditions.
    pub(super) async fn begin(&mut self) {
        self.stop(1).await;
        self.stop(0).await;
        let mut purges = None;
        for condition in self.conditions.clone() {
            match condition {
                Condition::Damaged => block_in_place(|| self.damage_checkpoint()),
                Condition::StillFreeing => purges = Some(self.delete_as_older_owner().await),
                Condition::DenyDelete => {
                    for number in 0..SHARDS as u32 {
                        Shard::open(&self.cluster, number).await.set("deny_delete").await;
                    }
                }
                _ => {}
            }
        }
        self.start(0, false);
        if let Some((requests, subjects)) = purges {
            self.purge_during_takeover(requests, subjects).await;
        }
        self.start(1, true);
        self.until_shared().await;
        self.shard.purge(&self.shard.subject("filler")).await;
        if self.conditions.contains(&Condition::LongDeadNode) {
            self.lose_a_node().await;
            self.interrupt_nats().await;
        }
        if self.conditions.contains(&Condition::Stopped) {
            block_in_place(|| self.cluster.nats.stop(FAILING)).unwrap();
        } else if self.conditions.contains(&Condition::Paused) {
            rig::signal(self.cluster.nats.pid(FAILING).unwrap(), Signal::STOP).unwrap();
        }
    }

    /// Brings the absent NATS server back.
    pub(super) fn end_conditions(&mut self) {
        match self.cluster.nats.pid(FAILING.min(self.cluster.nats.urls().len() - 1)) {
            Some(pid) => rig::signal(pid, Signal::CONT).unwrap(),
            None => self.cluster.nats.restart(FAILING).unwrap(),
        }
    }

    /// Checks that the first node has reported a denial of deletions if and only if there is one.
    pub(super) fn check_denial(&self) {
        let log = self.nodes.lock()[0].as_ref().unwrap().server.log();
        let is_denied = self.conditions.iter().any(Condition::denies_deletions);
        assert_eq!(log.contains("NATS does not permit this node"), is_denied);
    }

    /// The number of times that each of the two nodes has logged a text.
    fn logged(&self, text: &str) -> [usize; 2] {
        let nodes = self.nodes.lock();
        nodes.each_ref().map(|node| node.as_ref().unwrap().server.log().matches(text).count())
    }

    /// Starts a third node, and kills it. Returns when the others have its shards.
    async fn lose_a_node(&self) {
        let third = block_in_place(|| self.cluster.node("c"));
        third.until_shards(&["a", "b", "c"].map(|name| (name, SHARDS / 3))).await;
        third.server.kill().unwrap();
        let is_dead = async || (self.logged("left or failed node=\"c\"") == [1, 1]).then_some(());
        until(PATIENCE, "the death of the node", is_dead).await;
        self.until_shared().await;
    }

    /// Pauses NATS for a lease, and then stops it for another one. No shard may move.
    async fn interrupt_nats(&mut self) {
        let changes = ["node joined", "node left", "handed over", "lost a shard"];
        let before = changes.map(|text| self.logged(text));
        let pid = self.cluster.nats.pid(0).unwrap();
        rig::signal(pid, Signal::STOP).unwrap();
        sleep(DEATH_LEASE).await;
        rig::signal(pid, Signal::CONT).unwrap();
        sleep(DEATH_LEASE).await;
        assert_eq!(changes.map(|text| self.logged(text)), before, "{changes:?} after the pause");

        block_in_place(|| self.cluster.nats.stop(0)).unwrap();
        sleep(DEATH_LEASE).await;
        self.cluster.nats.restart(0).unwrap();
        block_in_place(|| self.cluster.nats.wait(0)).unwrap();
        sleep(DEATH_LEASE).await;
        assert_eq!(changes.map(|text| self.logged(text)), before, "{changes:?} after the restart");
    }

    fn damage_checkpoint(&mut self) {
        let nats = &mut self.cluster.nats;
        let stream = format!("streamkeeper-{}", self.shard.number);
        nats.stop(FAILING).unwrap();
        let file =
            nats.store_dir(FAILING).join(format!("jetstream/$G/streams/{stream}/msgs/1.blk"));
        let mut bytes = fs::read(&file).unwrap();
        let subject = b"._checkpoint";
        let at = bytes.windows(subject.len()).rposition(|found| found == subject).unwrap();
        bytes[at + 100] ^= 1;
        fs::write(file, bytes).unwrap();
        nats.restart(FAILING).unwrap();
        nats.wait(FAILING).unwrap();
        nats.make_leader(&stream, FAILING).unwrap();
    }

    /// Ends some streams as 0.1.5 does. Returns the requests of the next takeover's scan, and the
    /// subjects of the streams.
    async fn delete_as_older_owner(&self) -> (Subscriber, Vec<String>) {
        let shard = &self.shard;
        let mut purged = shard.streams().await;
        purged.retain(|name, _| name.starts_with("purged"));
        assert!(!purged.is_empty());
        shard.publish(shard.subject("_owner"), "Sk-Owner", "older").await;
        for _ in 0..DISTANCE / 500 {
            join_all((0..500).map(|_| shard.publish(shard.subject("filler"), "Filler", "1"))).await;
        }
        for (name, subject) in &purged {
            shard.publish(subject.clone(), "Sk", &format!("e 1 0 0 0 {name}.")).await;
            self.expect(name, None);
        }
        let requests = format!("$JS.API.CONSUMER.MSG.NEXT.streamkeeper-{}.*", shard.number);
        let requests = shard.client.subscribe(requests).await.unwrap();
        shard.client.flush().await.unwrap();
        (requests, purged.into_values().collect())
    }

    /// Purges streams after the first node's scan has passed their beginnings.
    async fn purge_during_takeover(&self, requests: Subscriber, subjects: Vec<String>) {
        // Each scanned replica is asked for the messages after the checkpoint, and then for all.
        let replicas = self.cluster.nats.urls().len().min(2);
        requests.take(2 * replicas + 1).count().await;
        let signal = |signal| self.nodes.lock()[0].as_ref().unwrap().signal(signal);
        signal(Signal::STOP);
        join_all(subjects.iter().map(|subject| self.shard.purge(subject))).await;
        signal(Signal::CONT);
    }
}
