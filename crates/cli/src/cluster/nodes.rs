//! The nodes of a cluster, as listed in JetStream.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

use streamkeeper_server::cluster::{BucketError, ClusterBucket, Member, Sighting, bucket};
use streamkeeper_server::config::NatsConfig;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::Action;
use super::export::ClusterExport;
use crate::findings::{Findings, Severity};
use crate::terminal::exit::Failure;

/// Longer than the interval between two heartbeats, unless --cluster-lease exceeds 8 s.
const LOOK: Duration = Duration::from_millis(2500);
/// Maximum number of checks while a node is drained. They take about a minute in total.
const DRAIN_LOOKS: usize = 24;
const REMEDY: &str = "see \"A damaged replica\" in docs/operations/cluster.md";
const CORRUPT_REMEDY: &str = "see \"A corrupt stream\" in docs/operations/cluster.md";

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

async fn doctor(bucket: &ClusterBucket, nats: &NatsConfig) -> Result<(), Failure> {
    let mut findings = Findings::new();
    let unreadable = bucket.unreadable().await.map_err(Failure::general)?;
    if let Some(reason) = &unreadable {
        findings.report(Severity::Error, reason);
    }
    let nodes = bucket.sightings(LOOK).await.map_err(Failure::general)?;
    let mut owned = BTreeSet::new();
    for (node, sighting) in &nodes {
        let Member { shards, url, .. } = &sighting.member;
        if sighting.lives {
            owned.extend(shards.keys().copied());
            findings.report(Severity::Ok, &format!("{node}: {} shards, {url}", shards.len()));
        } else {
            let text = format!("{node} is silent; `forget` it if it does not come back");
            findings.report(Severity::Warning, &text);
        }
    }
    let live = nodes.iter().filter(|(_, sighting)| sighting.lives);
    let live: Vec<&str> = live.map(|(node, _)| node.as_str()).collect();
    for warning in bucket.warnings(&live).await.map_err(Failure::general)? {
        findings.report(Severity::Warning, &warning);
    }
    if bucket.has_latest_format().await == Some(false) {
        let text = "the stored format is that of older releases; `upgrade-format` makes appends \
                    cheaper, once you will not go back";
        findings.report(Severity::Ok, text);
    }
    let shards = bucket.replicas().await;
    let shards = shards.ok_or_else(|| Failure::general("JetStream does not answer"))?;
    let lost = bucket.lost_shards(shards.len() as u32).await.map_err(Failure::general)?;
    for (shard, replicas) in (0..).zip(&shards) {
        if let Some(error) = lost.get(&shard) {
            findings.report(Severity::Error, &error.to_string());
        } else if replicas.count == 0 {
            let text =
                format!("shard {shard}: JetStream has no leader for it, so it takes nothing");
            findings.report(Severity::Error, &text);
        }
        // A standalone server is not listed as a node, and owns all shards.
        if !nodes.is_empty() && !owned.contains(&shard) {
            findings.report(Severity::Error, &format!("shard {shard}: no node serves it"));
        }
        if !replicas.behind.is_empty() {
            let behind = replicas.behind.join(", ");
            let text = format!("shard {shard}: {behind} is away, or does not have everything yet");
            findings.report(Severity::Warning, &text);
        }
    }
    if let Some(warning) = bucket.version_warning() {
        findings.report(Severity::Warning, &warning);
    }
    let replicated = (0..).zip(&shards).filter(|(_, replicas)| replicas.count > 1);
    for shard in [None].into_iter().chain(replicated.map(|(shard, _)| Some(shard))) {
        compare_replicas(bucket, shard, &mut findings).await;
    }
    // Shards that do not answer are reported above.
    if unreadable.is_none() && shards.iter().all(|replicas| replicas.count > 0) {
        find_corrupt_streams(nats, &mut findings).await;
    }
    let fewest = shards.iter().map(|it| it.count).filter(|count| *count > 0).min().unwrap_or(0);
    let (severity, hint) = if fewest < 3 {
        (Severity::Warning, ": the loss of a NATS server loses records or stops writes")
    } else {
        (Severity::Ok, "")
    };
    findings.report(severity, &format!("{} shards with {fewest} replicas{hint}", shards.len()));
    if findings.is_fine() { Ok(()) } else { Err(Failure::quiet()) }
}

/// Compares the replicas of a shard, or else those of the bucket.
async fn compare_replicas(bucket: &ClusterBucket, shard: Option<u32>, findings: &mut Findings) {
    let what = shard.map_or("the bucket".to_owned(), |shard| format!("shard {shard}"));
    match bucket.replica_differences(shard).await {
        Ok(differences) => differences.iter().for_each(|difference| {
            findings.report(Severity::Error, &format!("{what}: {difference}; {REMEDY}"));
        }),
        Err(why) => findings.report(Severity::Warning, &format!("{what} is not checked: {why}")),
    }
}

/// Reads all streams, as a backup does.
async fn find_corrupt_streams(nats: &NatsConfig, findings: &mut Findings) {
    let corrupt = async {
        let mut export = ClusterExport::begin(nats, &std::env::temp_dir()).await?;
        export.check().await.map(|()| export.corrupt)
    };
    // The connection would log warnings that are among the findings already.
    match corrupt.with_subscriber(NoSubscriber::default()).await {
        Ok(corrupt) => corrupt.iter().for_each(|(name, reason)| {
            let text = format!("stream `{name}` is corrupt ({reason}); {CORRUPT_REMEDY}");
            findings.report(Severity::Error, &text);
        }),
        Err(why) => findings.report(Severity::Warning, &format!("streams are not checked: {why}")),
    }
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
