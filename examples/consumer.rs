//! A consumer: it passes the batches of a stream to a handler and stores its offset in a file.
//!
//! ```sh
//! cargo run --release                                               # the server
//! cargo run --release -p streamkeeper-examples --example consumer   # in another terminal
//! ```
//!
//! The second run prints nothing, because all batches were handled by the first one.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::path::Path;

use streamkeeper_client::consumer::{ConsumerExit, FileOffsets};
use streamkeeper_client::{
    BatchHandler, Client, Consumer, DataBatch, InvalidItems, shutdown_signal,
};

struct Print;

impl BatchHandler for Print {
    type Error = InvalidItems;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), InvalidItems> {
        println!("{:?}", batch.items::<u64>()?);
        Ok(())
    }
}

/// Handles everything after the stored offset, until the stream is closed or a signal arrives.
async fn consume(client: &Client, offset_file: &Path) -> ConsumerExit {
    let payments = client.stream("clients/payments");
    let stop = shutdown_signal();
    let consumer = Consumer::builder(payments).offsets(FileOffsets::new(offset_file)).start(Print);
    consumer.join_until(stop).await
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::new("http://localhost:4437/v1/stream")?;
    create(&client).await?;
    println!("{:?}", consume(&client, Path::new("payments.offset")).await);
    Ok(())
}

/// Creates a closed stream with two items, unless it exists.
async fn create(client: &Client) -> Result<(), Box<dyn Error>> {
    let payments = client.stream("clients/payments");
    payments.create().content_type("application/json").data("[10,20]").closed().ensure().await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use streamkeeper::Streamkeeper;
    use streamkeeper_http::{HttpConfig, StreamService};
    use streamkeeper_testkit::{program, rig};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_second_run_reaches_the_end_too() -> Result<(), Box<dyn Error>> {
        let directory = tempfile::tempdir()?;
        let offset_file = directory.path().join("payments.offset");
        let keeper = Streamkeeper::builder().memory().start().await?;
        let client = Client::embedded(StreamService::open(keeper, HttpConfig::default()))?;
        for _ in 0..2 {
            create(&client).await?;
            let exit = consume(&client, &offset_file).await;
            assert!(matches!(exit, ConsumerExit::EndOfStream { .. }), "{exit:?}");
        }
        Ok(())
    }

    #[tokio::test]
    async fn the_offset_is_stored_after_each_stop_signal() -> Result<(), Box<dyn Error>> {
        program::main_of_child(main);
        let Some(address) = rig::fixed_address(4437) else { return Ok(()) };
        let keeper = Streamkeeper::builder().memory().start().await?;
        let open = streamkeeper::CreateRequest::json().body("7");
        let tail = keeper.create("clients/payments", open).await?.next_offset;
        let routes = StreamService::open(keeper, HttpConfig::default()).at("/v1/stream").routes();
        tokio::spawn(axum::serve(TcpListener::bind(address).await?, routes).into_future());
        for signal in program::STOP_SIGNALS {
            let mut consumer = program::Program::start(&[]);
            consumer.prints("[7]").await;
            consumer.signal(signal);
            consumer.succeeds().await;
            let stored = std::fs::read_to_string(consumer.dir().join("payments.offset"))?;
            assert!(stored.contains(&tail.to_string()), "{stored}");
        }
        Ok(())
    }
}
