//! Compares the replicas of a JetStream stream, message by message.
//!
//! Nodes write and delete messages meanwhile, and a replica may be read before or after that. So
//! only a difference counts that a second scan finds again.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use async_nats::Client;
use async_nats::jetstream::context::ContextBuilder;
use tokio::time::sleep;

use crate::nats::scan::{Part, Scan, ScanRequest, Scanned};
use crate::replicas::{MAX_SILENCE, Servers, TIMEOUT};

type Failure = Box<dyn std::error::Error + Send + Sync>;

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
    if servers.len() < 2 {
        return Ok(Vec::new());
    }
    let scan = |range: RangeInclusive<u64>, earlier| gaps(client, name, &servers, range, earlier);
    let suspected = scan(1..=u64::MAX, None).await?;
    let Some((first, end)) = suspected.keys().next().zip(suspected.values().next_back()) else {
        return Ok(Vec::new());
    };
    // Give a replica that merely lags the time to catch up.
    sleep(MAX_SILENCE).await;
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
    let (from, last) = range.into_inner();
    let wanted = servers.len();
    let request =
        ScanRequest { stream, servers, wanted, required: None, part: Part::From(from), until: 0 };
    let mut scan = Scan::open(client, request).await?;
    let names = scan.servers();
    let mut gaps = Gaps::new();
    let mut previous = 0;
    while let Some(Scanned { sequence, lacking, .. }) = scan.next().await?
        && sequence <= last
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
    let having = having.join(" and ");
    match lacking {
        [one] => format!("the NATS server {one} lacks {messages} of {having}"),
        _ => format!("the NATS servers {} lack {messages} of {having}", lacking.join(" and ")),
    }
}
