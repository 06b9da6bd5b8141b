//! The client: write items exactly once, read them back and follow the stream.
//!
//! ```sh
//! cargo run --release                                               # the server
//! cargo run --release -p streamkeeper-examples --example client     # in another terminal
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;

use futures::TryStreamExt;
use streamkeeper_client::{Client, Live};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let client = Client::new("http://localhost:4437/v1/stream")?;
    run(&client).await
}

async fn run(client: &Client) -> Result<(), Box<dyn Error>> {
    let orders = client.stream("clients/orders");
    orders.create().content_type("application/json").await?;

    // Appends return at once and are sent in batches. A retry writes nothing twice.
    let writer = orders.writer("till").start()?;
    for amount in [10, 20, 30] {
        writer.append_json(&amount).await?;
    }
    // Waits until all items are stored, and closes the stream. `detach` leaves it open.
    writer.close().await?;

    // Existing items come first, then new ones. It ends here because the stream is closed.
    let mut batches = orders.follow("-1", Live::Auto).json::<u64>();
    while let Some(batch) = batches.try_next().await? {
        println!("{:?}, closed: {}", batch.items, batch.closed);
    }

    orders.delete().await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use streamkeeper::Streamkeeper;
    use streamkeeper_http::{HttpConfig, StreamService};

    use super::*;

    #[tokio::test]
    async fn it_runs_twice() -> Result<(), Box<dyn Error>> {
        let keeper = Streamkeeper::builder().memory().start().await?;
        let client = Client::embedded(StreamService::open(keeper, HttpConfig::default()))?;
        run(&client).await?;
        run(&client).await
    }
}
