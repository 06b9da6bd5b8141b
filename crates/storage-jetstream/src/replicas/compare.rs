//! Compares the replicas of a JetStream stream, message by message.
//!
//! Nodes delete messages meanwhile, and a replica may be read before or after a deletion. So only a
//! difference counts that a second scan finds again.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use async_nats::Client;
use async_nats::jetstream::context::ContextBuilder;

use crate::nats::scan::{Scan, ScanRequest, Scanned};
use crate::replicas::{Servers, TIMEOUT};
use crate::streams::overwrite::last_message;
use crate::streams::takeover::Failure;

/// Consecutive messages that the same servers lack, by the sequence number of the first.
type Gaps = BTreeMap<u64, Gap>;

struct Gap {
    last: u64,
    /// The names of the servers, sorted.
    lacking: Vec<String>,
    count: u64,
}

/// Reads all messages of a stream on each server that keeps up. Returns a sentence for each
/// difference between them.
pub(super) async fn differences(client: &Client, name: &str) -> Result<Vec<String>, Failure> {
    let jetstream = ContextBuilder::new().timeout(TIMEOUT).build(client.clone());
    let servers = Servers::of(jetstream.get_stream(name).await?.cached_info()).current;
    let last = last_message(&jetstream.get_stream_no_info(name).await?, ">").await?;
    let Some(last) = last.filter(|_| servers.len() > 1) else { return Ok(Vec::new()) };
    let scan = |range: RangeInclusive<u64>, earlier| gaps(client, name, &servers, range, earlier);
    let suspected = scan(1..=last.sequence, None).await?;
    let Some((first, end)) = suspected.keys().next().zip(suspected.values().next_back()) else {
        return Ok(Vec::new());
    };
    let mut counts: BTreeMap<Vec<String>, u64> = BTreeMap::new();
    for gap in scan(*first..=end.last, Some(&suspected)).await?.into_values() {
        *counts.entry(gap.lacking).or_default() += gap.count;
    }
    Ok(counts.into_iter().map(|(lacking, count)| describe(&servers, &lacking, count)).collect())
}

/// Finds the messages in a range that some servers lack, and that they have lacked `earlier`.
async fn gaps(
    client: &Client,
    stream: &str,
    servers: &[String],
    range: RangeInclusive<u64>,
    earlier: Option<&Gaps>,
) -> Result<Gaps, Failure> {
    let (from, until) = range.into_inner();
    let request = ScanRequest { stream, servers, wanted: servers.len(), from, until };
    let mut scan = Scan::open(client, request).await?;
    let names = scan.servers();
    let mut gaps = Gaps::new();
    let mut previous = 0;
    while let Some(Scanned { sequence, lacking, .. }) = scan.next().await?
        && sequence <= until
    {
        let before = std::mem::replace(&mut previous, sequence);
        let mut lacking: Vec<String> = lacking.into_iter().map(|at| names[at].clone()).collect();
        lacking.sort_unstable();
        let has_it = |gaps: &Gaps| {
            let gap = gaps.range(..=sequence).next_back();
            gap.is_some_and(|(_, gap)| gap.last >= sequence && gap.lacking == lacking)
        };
        if lacking.is_empty() || !earlier.is_none_or(has_it) {
            continue;
        }
        match gaps.values_mut().next_back() {
            Some(gap) if gap.last == before && gap.lacking == lacking => {
                gap.last = sequence;
                gap.count += 1;
            }
            _ => drop(gaps.insert(sequence, Gap { last: sequence, lacking, count: 1 })),
        }
    }
    Ok(gaps)
}

fn describe(servers: &[String], lacking: &[String], count: u64) -> String {
    let having = servers.iter().filter(|server| !lacking.contains(server));
    let having = having.cloned().collect::<Vec<_>>();
    let messages = if count == 1 { "1 message".to_owned() } else { format!("{count} messages") };
    let is_minority = having.len() < lacking.len();
    let lacking = lacking.join(" and ");
    let having = having.join(" and ");
    if is_minority {
        format!("only the NATS server {having} has {messages} that {lacking} deleted or lost")
    } else {
        format!("the NATS server {lacking} lacks {messages} of {having}")
    }
}
