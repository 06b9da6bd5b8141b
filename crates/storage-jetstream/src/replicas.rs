//! The replicas of the shards in JetStream: which of them keep up, and whether they differ.

mod compare;

use std::time::Duration;

use async_nats::Client;
use async_nats::jetstream::context::ContextBuilder;
use async_nats::jetstream::stream::{Info, PeerInfo};
use futures::{StreamExt, TryFutureExt, stream};

use crate::format::names::ClusterNames;
use crate::format::{SHARDS, shard_count};
use crate::nats::direct;
use crate::nats::scan::ScanError;

/// Maximum time to wait for a response from JetStream. A shard without a leader does not respond.
const TIMEOUT: Duration = Duration::from_secs(3);
/// Number of shards that are queried concurrently.
const AT_ONCE: usize = 16;
/// Maximum number of Raft entries that a healthy replica lacks.
const MAX_LAG: u64 = 1000;
/// Maximum time since the last answer of a healthy replica that lacks entries.
pub(crate) const MAX_SILENCE: Duration = Duration::from_secs(1);

/// The NATS servers that replicate a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShardReplicas {
    /// Number of configured replicas; 0 if the shard has no leader, so that nothing can be written.
    pub count: usize,
    /// Servers that lag behind, or are away.
    pub behind: Vec<String>,
}

/// The number of replicas that a shard has, and should have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaCount {
    /// The leader and the servers that keep up with it.
    pub current: usize,
    /// The number in the configuration of the shard.
    pub configured: usize,
}

impl ReplicaCount {
    /// Returns `None` if the shard has no leader, which alone knows the other replicas.
    pub(crate) fn of(info: &Info) -> Option<Self> {
        let configured = ShardReplicas::of(Some(info), MAX_SILENCE).count;
        (configured > 0).then(|| Self { current: Servers::of(info).current.len(), configured })
    }

    /// Whether a replica is missing. The list of servers that are behind does not always show that:
    /// NATS omits a server that an operator has removed, even if no other server has replaced it.
    pub fn is_degraded(self) -> bool {
        self.current < self.configured
    }
}

/// Queries all shards of the cluster `prefix`, in order. `None` if there is no such cluster, or
/// JetStream does not respond.
pub async fn replicas(client: &Client, prefix: &str) -> Option<Vec<ShardReplicas>> {
    let jetstream = ContextBuilder::new().timeout(TIMEOUT).build(client.clone());
    let names = ClusterNames::new(prefix)?;
    let count = direct::value(client, &names.bucket_stream(), &names.key(SHARDS)).await.ok()??;
    let count = shard_count(&count.0)?;
    let found = stream::iter(0..count).map(async |shard| {
        let stream = jetstream.get_stream(names.stream(shard)).await.ok();
        ShardReplicas::of(stream.as_ref().map(|stream| stream.cached_info()), MAX_SILENCE)
    });
    Some(found.buffered(AT_ONCE).collect().await)
}

/// Compares the replicas of a shard of the cluster `prefix`, or else those of its bucket. NATS
/// reads all their files for that. Returns a sentence for each difference, which names the server.
///
/// # Errors
///
/// The reason why a server cannot be asked.
pub async fn replica_differences(
    client: &Client,
    prefix: &str,
    shard: Option<u32>,
) -> Result<Vec<String>, String> {
    let names = ClusterNames::new(prefix).ok_or("that is not the name of a cluster")?;
    let stream = shard.map_or_else(|| names.bucket_stream(), |shard| names.stream(shard));
    // A server may stop or reconnect during the first attempt.
    let compare = || compare::differences(client, &stream);
    match compare().or_else(|_| compare()).await {
        Err(error) if matches!(error.downcast_ref(), Some(ScanError::Server { .. })) => {
            Ok(vec![error.to_string()])
        }
        differences => differences.map_err(|error| error.to_string()),
    }
}

/// The names of the servers that replicate a stream. Without a cluster, the name may be empty.
pub(crate) struct Servers {
    /// The leader, and the servers that keep up with it.
    pub(crate) current: Vec<String>,
    pub(crate) behind: Vec<String>,
    pub(crate) leader: String,
}

impl Servers {
    /// The number of replicas whose silence shows that a message does not exist. One of two is
    /// intact if only one server is damaged.
    pub(crate) fn witnesses(&self) -> usize {
        2.min(self.current.len() + self.behind.len())
    }

    /// The servers that may still have a message which the servers in `asked` lack. Callers must
    /// not report a loss, or act on one, unless this list is empty.
    pub(crate) fn may_have(&self, asked: &[String]) -> Vec<String> {
        let unasked = self.current.iter().filter(|server| !asked.contains(server));
        unasked.chain(&self.behind).cloned().collect()
    }

    pub(crate) fn of(info: &Info) -> Self {
        let behind = ShardReplicas::of(Some(info), MAX_SILENCE).behind;
        let cluster = info.cluster.as_ref();
        let leader = cluster.and_then(|cluster| cluster.leader.clone()).unwrap_or_default();
        let others = cluster.iter().flat_map(|it| &it.replicas).map(|server| server.name.clone());
        let mut current: Vec<String> = others.filter(|server| !behind.contains(server)).collect();
        current.push(leader.clone());
        current.sort_unstable();
        Self { current, behind, leader }
    }
}

impl ShardReplicas {
    /// A replica with a small lag is not behind if it has answered within `silence`.
    pub(crate) fn of(info: Option<&Info>, silence: Duration) -> Self {
        let cluster = info.and_then(|info| info.cluster.as_ref());
        // A single server has no leader, but responds.
        let is_led = info.is_some() && cluster.is_none_or(|cluster| cluster.leader.is_some());
        let others = cluster.map_or(&[][..], |cluster| &cluster.replicas);
        let behind = others.iter().filter(|server| !keeps_up(server, silence));
        Self {
            count: info.filter(|_| is_led).map_or(0, |info| info.config.num_replicas),
            behind: behind.map(|server| server.name.clone()).collect(),
        }
    }
}

/// In NATS, `current` means no lag at this instant. Under load a distant replica never has that.
fn keeps_up(server: &PeerInfo, silence: Duration) -> bool {
    // The time is zero if the server has never answered.
    let answers = !server.active.is_zero() && server.active < silence;
    !server.offline && (server.current || (answers && server.lag.unwrap_or(0) <= MAX_LAG))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_answers_may_lag_a_little() {
        for (current, offline, millis, lag, expected) in [
            (true, false, 1500, 0, true),
            (false, false, 20, 2, true),
            (false, false, 20, MAX_LAG + 1, false),
            (false, false, 1500, 2, false),
            (false, false, 0, 2, false),
            (true, true, 20, 0, false),
        ] {
            let active = Duration::from_millis(millis);
            let lag = Some(lag);
            let server = PeerInfo { name: "a".to_owned(), current, active, offline, lag };
            assert_eq!(keeps_up(&server, MAX_SILENCE), expected, "{server:?}");
        }
    }
}
