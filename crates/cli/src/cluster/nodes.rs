//! The nodes of a cluster, as listed in JetStream.

use std::io::{self, Write};
use std::time::Duration;

use streamkeeper_server::cluster::{BucketError, ClusterBucket, Sighting, bucket};
use streamkeeper_server::config::NatsConfig;

use super::Action;
use super::doctor::doctor;
use crate::terminal::exit::Failure;

/// Longer than the interval between two heartbeats, unless --cluster-lease exceeds 8 s.
pub(super) const LOOK: Duration = Duration::from_millis(2500);
/// Maximum number of checks while a node is drained. They take about a minute in total.
const DRAIN_LOOKS: usize = 24;

pub(super) async fn run(action: Action, nats: &NatsConfig) -> Result<(), Failure> {
    let next = "--nats names the NATS servers of the cluster";
    let bucket = bucket(nats).await.map_err(|error| Failure::general(error).then(next))?;
    match action {
        Action::Status => status(&bucket).await.map_err(Failure::general)?,
        Action::Doctor => doctor(&bucket, nats).await?,
        Action::Drain { node } => drain(&bucket, &node).await?,
        Action::AbandonShard { shard } => abandon(&bucket, shard).await?,
        Action::UpgradeFormat => {
            bucket.upgrade_format().await.map_err(Failure::general)?;
            // Ignore a closed standard output.
            let _ = writeln!(io::stdout(), "cluster {} has the latest format", nats.cluster_name);
        }
        Action::Forget { node } => {
            if find(&bucket, &node).await?.lives {
                let reason = format!("{node} is running: stop it to remove it from the list");
                return Err(Failure::general(reason));
            }
            bucket.forget(&node).await.map_err(Failure::general)?;
        }
        Action::Undrain { node } => {
            if !bucket.is_drained(&node).await.map_err(Failure::general)? {
                find(&bucket, &node).await?;
            }
            bucket.drain(&node, false).await.map_err(Failure::general)?;
        }
    }
    Ok(())
}

async fn abandon(bucket: &ClusterBucket, shard: u32) -> Result<(), Failure> {
    let refuse = |why: String| Err(Failure::general(format!("{why}; nothing was changed")));
    let shards = bucket.replicas().await;
    let count = shards.ok_or_else(|| Failure::general("JetStream does not answer"))?.len() as u32;
    if !bucket.lost_shards(count).await.map_err(Failure::general)?.contains_key(&shard) {
        return refuse(format!("shard {shard} is not missing"));
    }
    // A running node remembers the streams and the term of the lost shard.
    let nodes = bucket.sightings(LOOK).await.map_err(Failure::general)?;
    if let Some((node, _)) = nodes.iter().find(|(_, sighting)| sighting.lives) {
        return refuse(format!("node {node} is running: stop all nodes"));
    }
    bucket.recreate_shard(shard, count).await.map_err(Failure::general)
}

async fn status(bucket: &ClusterBucket) -> Result<(), BucketError> {
    let nodes = bucket.sightings(LOOK).await?;
    let mut out = io::stdout().lock();
    // Ignore a closed standard output.
    let _ = writeln!(out, "{:<16} {:<8} {:>6}  URL", "NODE", "STATE", "SHARDS");
    for (node, sighting) in nodes {
        let state = match (sighting.lives, sighting.drained, sighting.member.leaving) {
            (false, ..) => "silent",
            (true, true, _) => "drained",
            (true, _, true) => "leaving",
            _ => "up",
        };
        // The other nodes have taken over the shards of a dead node.
        let shards = if sighting.lives { sighting.member.shards.len() } else { 0 };
        let url = &sighting.member.url;
        let _ = writeln!(out, "{node:<16} {state:<8} {shards:>6}  {url}");
    }
    Ok(())
}

async fn find(bucket: &ClusterBucket, node: &str) -> Result<Sighting, Failure> {
    let mut found = bucket.sightings(LOOK).await.map_err(Failure::general)?;
    found.remove(node).ok_or_else(|| {
        let nodes: Vec<&str> = found.keys().map(String::as_str).collect();
        let others = if nodes.is_empty() { "none at all".into() } else { nodes.join(", ") };
        Failure::general(format!("unknown node {node:?}; known nodes: {others}"))
    })
}

async fn drain(bucket: &ClusterBucket, node: &str) -> Result<(), Failure> {
    find(bucket, node).await?;
    bucket.drain(node, true).await.map_err(Failure::general)?;
    for _ in 0..DRAIN_LOOKS {
        let found = bucket.sightings(LOOK).await.map_err(Failure::general)?;
        // The other nodes have taken over the shards of a dead node.
        let has_shards = |found: &Sighting| found.lives && !found.member.shards.is_empty();
        if !found.get(node).is_some_and(has_shards) {
            return Ok(());
        }
    }
    Err(Failure::general(format!(
        "{node} still has shards: is there another node that can take them?"
    )))
}
