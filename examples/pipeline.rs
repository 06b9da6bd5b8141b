//! A pipeline: a writer appends orders exactly once, and a consumer adds them up and stores its
//! offset in a file. Run it twice: the second run continues where the first one stopped.
//!
//! `cargo run --example pipeline -- --embedded` runs its own streams, stored in `pipeline-data`.
//! Without the flag it uses a server on port 4437; only one line differs.
#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use streamkeeper::Streamkeeper;
use streamkeeper_client::consumer::FileOffsets;
use streamkeeper_client::{BatchHandler, Client, Consumer, DataBatch, InvalidItems, Stream};
use streamkeeper_http::{HttpConfig, StreamService};
use tokio::sync::Notify;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Adds up the amounts of orders.
#[derive(Clone, Default)]
struct Sum {
    total: Arc<AtomicU64>,
    up_to_date: Arc<Notify>,
}

impl BatchHandler for Sum {
    type Error = InvalidItems;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), InvalidItems> {
        for amount in batch.items::<u64>()? {
            self.total.fetch_add(amount, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn handle_up_to_date(
        &mut self,
        _: &streamkeeper_client::StreamOffset,
    ) -> Result<(), InvalidItems> {
        self.up_to_date.notify_one();
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let client = if std::env::args().any(|argument| argument == "--embedded") {
        Client::embedded(streams("pipeline-data").await?)?
    } else {
        Client::new("http://localhost:4437/v1/stream")?
    };
    let orders = client.stream("orders");
    // The epoch grows from run to run, so that appends are not mistaken for retries of an earlier
    // run.
    #[expect(clippy::disallowed_methods, reason = "a program of its own may ask for the time")]
    let epoch = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs();
    let total = run(&orders, epoch, Path::new("orders.offset")).await?;
    println!("orders since the last run: {total}");
    Ok(())
}

/// Creates streams in this process, stored in a directory.
async fn streams(directory: impl AsRef<Path>) -> Result<StreamService, Error> {
    let keeper = Streamkeeper::builder().log(directory.as_ref()).start().await?;
    Ok(StreamService::open(keeper, HttpConfig::default()))
}

/// Appends a hundred orders, and adds up all that were not seen before.
async fn run(orders: &Stream, epoch: u64, offsets: &Path) -> Result<u64, Error> {
    orders.create().content_type("application/json").ensure().await?;
    let writer = orders.writer("till").epoch(epoch).start()?;
    for amount in 1..=100_u64 {
        writer.append_json(&amount).await?;
    }
    writer.detach().await?;

    let sum = Sum::default();
    let consumer = Consumer::builder(orders.clone()).offsets(FileOffsets::new(offsets));
    let consumer = consumer.start(sum.clone());
    sum.up_to_date.notified().await;
    consumer.stop().await;
    Ok(sum.total.load(Ordering::Relaxed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_second_run_goes_on_where_the_first_was() -> Result<(), Error> {
        let directory = tempfile::tempdir()?;
        let client = Client::embedded(streams(directory.path()).await?)?;
        let offsets = directory.path().join("orders.offset");
        for epoch in 0..2 {
            assert_eq!(run(&client.stream("orders"), epoch, &offsets).await?, 5050);
        }
        Ok(())
    }
}
