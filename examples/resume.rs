//! Appends as a producer, resumes at a saved offset, and erases a message.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example resume
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use streamkeeper::prelude::*;
use streamkeeper::protocol::{Producer, ProducerId};

/// The page size in bytes, unless a single message is larger.
const PAGE_BYTES: u64 = 64 << 10;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    keeper.create("orders", CreateRequest::json()).await?;

    let producer = Producer { id: ProducerId::parse(b"till-1")?, epoch: 0, seq: 0 };
    let request = || AppendRequest::json(r#"{"id":0}"#).producer(producer.clone());
    keeper.append("orders", request()).await?;
    // A repetition with the same numbers succeeds, and writes nothing.
    keeper.append("orders", request()).await?;
    assert_eq!(keeper.load::<serde_json::Value>("orders").await?.items.len(), 1);

    let page = keeper.read("orders", ReadFrom::Start, PAGE_BYTES).await?;
    let saved: String = page.next_offset.to_string();
    keeper.append("orders", AppendRequest::json(r#"{"id":1}"#)).await?;
    // Returns only the second order.
    let page = keeper.read("orders", ReadFrom::At(saved.parse()?), PAGE_BYTES).await?;
    println!("after {saved}: {:?}", page.payloads());

    let second = keeper.find_message("orders", 1).await?;
    let erased = keeper.erase("orders", EraseRequest::new().message(second)).await?;
    println!("erased {} message", erased.messages);
    // `load` skips the erased message.
    assert_eq!(keeper.load::<serde_json::Value>("orders").await?.items.len(), 1);

    keeper.shutdown(Duration::from_secs(5)).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn it_runs() {
        super::main().expect("it runs");
    }
}
