//! Streams without HTTP: create a stream, append, read, follow it live, close it.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example embed
//! ```
//!
//! By default streams are kept in memory and are lost at the end. With `.log("data")` before
//! `.start()` they are stored in a directory.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use streamkeeper::prelude::*;

/// The page size in bytes, unless a single message is larger.
const PAGE_BYTES: u64 = 64 << 10;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    let created = keeper.create("chat/1", CreateRequest::text()).await?;
    println!("created chat/1, fresh: {}", created.fresh);

    let appended = keeper.append("chat/1", AppendRequest::text("hello")).await?;
    println!("appended; the next offset is {}", appended.next_offset);

    let page = keeper.read("chat/1", ReadFrom::Start, PAGE_BYTES).await?;
    println!("read {:?}, up to date: {}", page.payloads(), page.up_to_date);

    // A listener begins with the existing messages and then waits for new ones. It ends when the
    // stream is closed, or with an error such as the shutdown of the system.
    let mut listener = keeper.listener();
    listener.listen("chat/1", ReadFrom::Start);
    let listening = tokio::spawn(async move {
        let mut text = String::new();
        while let Some(update) = listener.next().await {
            match update {
                Update::Data(messages) => text.extend(messages.iter().map(Message::text)),
                Update::Error(error) => return Err(error),
                Update::Status(_) | Update::Complete => {}
            }
        }
        Ok(text)
    });

    keeper.append("chat/1", AppendRequest::text(", world")).await?;
    // The last message and the closure are one atomic step: no reader sees one without the other.
    keeper.append("chat/1", AppendRequest::text("!").and_close()).await?;
    println!("the listener has received: {}", listening.await??);

    let refused = keeper.append("chat/1", AppendRequest::text("more")).await;
    println!("after the closing: {}", refused.err().ok_or("a closed stream took more")?);

    let report = keeper.shutdown(Duration::from_secs(5)).await;
    println!("stopped, everything by itself: {}", report.is_clean());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_session_expires_after_an_hour() -> Result<(), Box<dyn Error>> {
        let keeper = Streamkeeper::builder().memory().start().await?;
        keeper.create("session", CreateRequest::text().ttl(Duration::from_secs(3600))).await?;
        tokio::time::sleep(Duration::from_secs(3599)).await;
        assert!(keeper.exists("session").await?);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(!keeper.exists("session").await?);
        Ok(())
    }

    #[test]
    fn it_runs() {
        super::main().expect("it runs");
    }
}
