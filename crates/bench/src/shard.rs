//! One shard of a cluster at several sizes: what an operation on a small, old stream makes NATS
//! read, and how long the appends to another stream wait meanwhile.
//!
//! The number of streams is the same at each size. NATS and the node are restarted before each
//! operation, so nothing is cached but by the operating system.

#![expect(clippy::print_stdout, reason = "the table is what the program is for")]

mod fill;
mod site;

use std::io;
use std::time::Duration;

use streamkeeper_testkit::{Client, Request, Stream};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

use self::site::{Site, name_on};
use crate::cli;
use crate::report::columns::{lines, number};

/// The operations. Each has a stream of this name.
const OPERATIONS: [&str; 6] = ["read", "fork", "trim", "erasure", "deletion", "expiry"];
/// Time after which the owner has compacted the shard journal of the last appends.
const SETTLE: Duration = Duration::from_secs(32);
/// Time from a node's start until the stream of the expiry is due. Retention also runs right after
/// a start, where the expiry would count as a part of the takeover.
const EXPIRY: Duration = Duration::from_secs(5);
/// Pause between two appends to the other stream.
const PAUSE: Duration = Duration::from_millis(10);

/// The cost of an operation.
#[derive(Debug, Default, Clone, Copy)]
struct Cost {
    megabytes: f64,
    /// The longest wait of an append to another stream, and the number of those that have failed.
    wait: Duration,
    failures: usize,
}

/// Measures each size, and prints a table.
pub(crate) fn run(options: &cli::Shard) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let head = ["MB in the shard", "operation", "MB read", "/ first", "longest wait ms", "failed"];
    let mut rows = vec![head.map(str::to_owned).to_vec()];
    let mut first = Vec::new();
    for megabytes in &options.megabytes {
        let costs = runtime.block_on(measure(*megabytes, options))?;
        if first.is_empty() {
            first.clone_from(&costs);
        }
        for ((operation, cost), (_, first)) in costs.iter().zip(&first) {
            rows.push(vec![
                megabytes.to_string(),
                (*operation).to_owned(),
                number(cost.megabytes),
                number(cost.megabytes / first.megabytes),
                number(cost.wait.as_secs_f64() * 1e3),
                cost.failures.to_string(),
            ]);
        }
    }
    lines(&rows).iter().for_each(|line| println!("{line}"));
    Ok(())
}

async fn measure(megabytes: usize, options: &cli::Shard) -> io::Result<Vec<(&'static str, Cost)>> {
    let mut site = Site::start(options.servers).await?;
    eprintln!("filling a shard with {megabytes} MB in {} streams", options.streams);
    fill::fill(site.address(), megabytes, options.streams).await;
    let filled = Instant::now();
    sleep(SETTLE).await;
    let mut costs = Vec::new();
    let mut takeovers = Vec::new();
    for operation in OPERATIONS {
        site.empty_caches()?;
        let age = (filled.elapsed() + EXPIRY).as_secs();
        let rule = format!("--retention-rule=delete-after={age}s:{}*", name_on(0, "expiry"));
        let flags = [rule.as_str(), "--retention-interval=8s"];
        let before = site.megabytes_read();
        site.start_node(if operation == "expiry" { &flags } else { &[] }).await?;
        takeovers.push(site.until_quiet().await - before);
        if operation == "fork" {
            site.add_node().await?;
        }
        costs.push((operation, beside_appends(&site, operate(&site, operation)).await));
    }
    takeovers.sort_by(f64::total_cmp);
    // The median.
    costs.push(("takeover", Cost { megabytes: takeovers[takeovers.len() / 2], ..Cost::default() }));
    site.empty_caches()?;
    site.start_node(&[]).await?;
    costs.push(("backup", beside_appends(&site, site.back_up()).await));
    Ok(costs)
}

/// Returns whether the operation has succeeded.
async fn operate(site: &Site, operation: &str) -> bool {
    let stream = fill::stream(site.address(), &name_on(0, operation));
    let patch = |name, value: &str| Request::new("PATCH", &stream.path).header(name, value);
    match operation {
        "read" => succeeds(&stream, &stream.get("offset=-1")).await,
        "fork" => {
            // The other node reads what the fork inherits.
            let fork = fill::stream(site.address(), &name_on(1, "fork"));
            succeeds(&fork, &fork.put_fork(&stream)).await
                && succeeds(&fork, &fork.get("offset=-1")).await
        }
        "trim" => succeeds(&stream, &patch("Stream-Earliest-Offset", "message:2")).await,
        "erasure" => succeeds(&stream, &patch("Stream-Erase", "message:1")).await,
        "deletion" => succeeds(&stream, &Request::new("DELETE", &stream.path)).await,
        _ => {
            while stream.head().await.status == 200 {
                sleep(10 * PAUSE).await;
            }
            stream.head().await.status == 404
        }
    }
}

async fn succeeds(stream: &Stream, request: &Request) -> bool {
    let response = Client::new(stream.address).send(request).await;
    response.is_ok_and(|response| (200..300).contains(&response.status))
}

/// Runs an operation and the work that it leaves behind, while a client appends to another stream
/// of the shard. If the operation fails, that counts as a failure too.
async fn beside_appends(site: &Site, operation: impl Future<Output = bool>) -> Cost {
    let other = site.other_stream();
    let before = site.until_quiet().await;
    let mut cost = Cost::default();
    let mut begun = Instant::now();
    let appends = async {
        loop {
            begun = Instant::now();
            cost.failures += usize::from(!succeeds(&other, &other.post("1")).await);
            cost.wait = cost.wait.max(begun.elapsed());
            sleep(PAUSE).await;
        }
    };
    let (has_succeeded, after) = tokio::select! {
        outcome = async { (operation.await, site.until_quiet().await) } => outcome,
        never = appends => never,
    };
    Cost {
        megabytes: after - before,
        wait: cost.wait.max(begun.elapsed()),
        failures: cost.failures + usize::from(!has_succeeded),
    }
}
