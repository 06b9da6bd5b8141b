//! `streamkeeper cluster doctor`: checks the nodes, the shards, their space and all streams.

use std::collections::BTreeSet;
use std::fmt::Display;

use bytesize::ByteSize;
use streamkeeper_server::cluster::{BucketError, ClusterBucket, Member};
use streamkeeper_server::config::NatsConfig;
use tracing::instrument::WithSubscriber;
use tracing::subscriber::NoSubscriber;

use super::export::ClusterExport;
use super::losses::CORRUPT_REMEDY;
use super::nodes::LOOK;
use crate::findings::{Findings, Severity};
use crate::terminal::exit::Failure;

const REMEDY: &str = "see \"A damaged replica\" in docs/operations/cluster-repair.md";
const FULL_REMEDY: &str = "see \"A full JetStream\" in docs/operations/cluster-repair.md";
const REPLACE_REMEDY: &str = "see \"Replace a NATS server\" in docs/operations/cluster-repair.md";
/// Usage of a limit, in percent, at which a warning is reported, as in `deploy/alerts.yaml`.
const NEARLY_FULL_PERCENT: u64 = 75;

pub(super) async fn doctor(bucket: &ClusterBucket, nats: &NatsConfig) -> Result<(), Failure> {
    let mut findings = Findings::new();
    let unreadable = bucket.unreadable().await.map_err(unanswered)?;
    if let Some(reason) = &unreadable {
        findings.report(Severity::Error, reason);
    }
    let nodes = bucket.sightings(LOOK).await.map_err(unanswered)?;
    // If no node sends heartbeats, the cause may be JetStream, so do not advise `forget`.
    let advice = if nodes.values().any(|sighting| sighting.lives) {
        "`forget` it if it does not come back"
    } else {
        "all nodes have stopped, or JetStream stores no heartbeats"
    };
    let mut owned = BTreeSet::new();
    for (node, sighting) in &nodes {
        let Member { shards, url, .. } = &sighting.member;
        if sighting.lives {
            owned.extend(shards.keys().copied());
            findings.report(Severity::Ok, &format!("{node}: {} shards, {url}", shards.len()));
        } else {
            findings.report(Severity::Warning, &format!("{node} is silent; {advice}"));
        }
    }
    let live = nodes.iter().filter(|(_, sighting)| sighting.lives);
    let live: Vec<&str> = live.map(|(node, _)| node.as_str()).collect();
    for warning in bucket.warnings(&live).await.map_err(unanswered)? {
        findings.report(Severity::Warning, &warning);
    }
    if bucket.has_latest_format().await == Some(false) {
        let text = "the stored format is that of older releases; run `upgrade-format` once you will \
                    not go back";
        findings.report(Severity::Ok, text);
    }
    let shards = bucket.replicas().await;
    let shards = shards.ok_or_else(|| unanswered("JetStream does not answer"))?;
    let lost = bucket.lost_shards(shards.len() as u32).await.map_err(unanswered)?;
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
        // Only a leader knows which servers keep up.
        if replicas.count > 0 && !replicas.behind.is_empty() {
            let behind = replicas.behind.join(", ");
            let text = format!("shard {shard}: {behind} is away, or does not have everything yet");
            findings.report(Severity::Warning, &text);
        }
    }
    if shards.iter().filter(|replicas| replicas.count == 0).count() > lost.len() {
        let causes = "shards have no leader if most NATS servers are down, or JetStream is full";
        findings.report(Severity::Error, &format!("{causes}; {FULL_REMEDY}"));
    }
    report_space(bucket, shards.len() as u32, &mut findings).await.map_err(Failure::general)?;
    if let Err(error) = bucket.check_nats_version() {
        findings.report(Severity::Error, &error.to_string());
    }
    let replicated = (0..).zip(&shards).filter(|(_, replicas)| replicas.count > 1);
    for shard in [None].into_iter().chain(replicated.map(|(shard, _)| Some(shard))) {
        compare_replicas(bucket, shard, &mut findings).await;
    }
    // Shards that do not answer are reported above.
    if unreadable.is_none() && shards.iter().all(|replicas| replicas.count > 0) {
        find_corrupt_streams(nats, &mut findings).await;
    }
    report_replicas(bucket, shards.len() as u32, &mut findings).await.map_err(Failure::general)?;
    findings.is_fine().ok_or_else(Failure::quiet)
}

/// Counts the current replicas of the shards that have a leader, as the gauge of degraded shards
/// does.
async fn report_replicas(
    bucket: &ClusterBucket,
    count: u32,
    findings: &mut Findings,
) -> Result<(), BucketError> {
    let shards = bucket.shard_streams(count)?.replica_counts().await;
    let degraded = shards.iter().flatten().filter(|replicas| replicas.is_degraded()).count();
    if degraded > 0 {
        let text = format!("{degraded} of {count} shards lack a replica; {REPLACE_REMEDY}");
        findings.report(Severity::Warning, &text);
    }
    let fewest = shards.iter().flatten().map(|replicas| replicas.current).min().unwrap_or(0);
    let (severity, hint) = if fewest < 3 {
        (Severity::Warning, ": the loss of a NATS server loses records or stops writes")
    } else {
        (Severity::Ok, "")
    };
    findings.report(severity, &format!("{count} shards with {fewest} replicas{hint}"));
    Ok(())
}

/// The failure of a check that needs the bucket. It names a full JetStream as a possible cause,
/// because after a restart in that state, even the bucket has no leader.
fn unanswered(error: impl Display) -> Failure {
    Failure::general(format!(
        "{error}. Most NATS servers may be down, or JetStream is full; {FULL_REMEDY}"
    ))
}

/// Reports the used space, and each limit that the account can see.
async fn report_space(
    bucket: &ClusterBucket,
    count: u32,
    findings: &mut Findings,
) -> Result<(), BucketError> {
    let streams = bucket.shard_streams(count)?;
    let (shards, account) = tokio::join!(streams.usage(), streams.account_usage());
    if let Some(shards) = &shards {
        let used = ByteSize::b(shards.iter().map(|shard| shard.bytes).sum());
        let text = format!(
            "the shards use {used} per replica; compare that with `max_file_store` of NATS"
        );
        findings.report(Severity::Ok, &text);
    }
    let shards = shards.into_iter().flatten().enumerate();
    let shards = shards.map(|(shard, usage)| (format!("shard {shard}"), usage));
    for (what, usage) in shards.chain(account.map(|it| ("the NATS account".to_owned(), it))) {
        let Some(limit) = usage.limit else { continue };
        let percent = usage.bytes.saturating_mul(100) / limit;
        let used = ByteSize::b(usage.bytes);
        let text =
            format!("{what} uses {used} of its limit of {} ({percent} %)", ByteSize::b(limit));
        if percent < NEARLY_FULL_PERCENT {
            findings.report(Severity::Ok, &text);
        } else {
            findings.report(Severity::Warning, &format!("{text}; {FULL_REMEDY}"));
        }
    }
    Ok(())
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
    let check = async {
        let mut export = ClusterExport::begin(nats, &std::env::temp_dir()).await?;
        export.check().await?;
        Ok::<_, Failure>(export.losses(nats).await)
    };
    // The connection would log warnings that are among the findings already.
    let doubt = match check.with_subscriber(NoSubscriber::default()).await {
        Ok(losses) => {
            for corruption in losses.corruptions() {
                findings.report(Severity::Error, &format!("{corruption}; {CORRUPT_REMEDY}"));
            }
            losses.doubt()
        }
        Err(why) => Some(why.to_string()),
    };
    if let Some(why) = doubt {
        let text = format!("streams are not checked: {why}; the check is incomplete");
        findings.report(Severity::Warning, &text);
    }
}
