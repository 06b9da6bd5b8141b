//! A tour: create, append, read, JSON, listen, close, fork, TTL, producers, listing, shutdown.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example simple_demo
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use streamkeeper::prelude::*;
use streamkeeper::protocol::{Producer, ProducerId};
use streamkeeper::{Page, ReadError};

/// The page size in bytes, unless a single message is larger.
const PAGE_BYTES: u64 = 64 << 10;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    text(&keeper).await?;
    json(&keeper).await?;
    listening(&keeper).await?;
    closing(&keeper).await?;
    fork(&keeper).await?;
    producer(&keeper).await?;
    ttl(&keeper).await?;
    list(&keeper).await?;

    let report = keeper.shutdown(Duration::from_secs(5)).await;
    println!("shutdown: {} streams stopped by themselves", report.drained);
    assert!(report.is_clean());
    Ok(())
}

async fn text(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let name = "demo/text";
    let created = keeper.create(name, CreateRequest::text()).await?;
    keeper.append(name, AppendRequest::text("hello, ")).await?;
    let appended = keeper.append(name, AppendRequest::text("world")).await?;
    println!("text: fresh: {}, up to {}", created.fresh, appended.next_offset);

    let page = keeper.read(name, ReadFrom::Start, PAGE_BYTES).await?;
    println!("text: {:?}, up to date: {}", texts(&page), page.up_to_date);
    assert_eq!(texts(&page), ["hello, ", "world"]);

    let second = ReadFrom::At(page.messages().next().ok_or("the page is empty")?.offset);
    let page = keeper.read(name, second, PAGE_BYTES).await?;
    println!("text: behind the first message comes {:?}", texts(&page));
    assert_eq!(texts(&page), ["world"]);
    Ok(())
}

async fn json(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let name = "demo/orders";
    keeper.create(name, CreateRequest::json()).await?;
    keeper.append(name, AppendRequest::json(r#"{"id": 1}"#)).await?;
    // Each element of an array becomes a separate message.
    keeper.append(name, AppendRequest::json(r#"[{"id": 2}, {"id": 3}]"#)).await?;
    let page = keeper.read(name, ReadFrom::Start, PAGE_BYTES).await?;
    println!("json: {:?}", texts(&page));
    assert_eq!(page.messages().count(), 3);
    let refused = keeper.append(name, AppendRequest::json("{")).await;
    println!("json: refused: {}", refused.err().ok_or("that is no JSON")?);
    Ok(())
}

async fn listening(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let name = "demo/live";
    keeper.create(name, CreateRequest::text()).await?;
    let mut listener = keeper.listener();
    listener.listen(name, ReadFrom::Now);
    keeper.append(name, AppendRequest::text("news")).await?;
    while let Some(update) = listener.next().await {
        if let Update::Data(messages) = update {
            println!("listener: woken by {:?}", messages[0].text());
            assert_eq!(messages[0].text(), "news");
            return Ok(());
        }
    }
    Err("the listener has ended without the news".into())
}

async fn closing(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let name = "demo/closed";
    keeper.create(name, CreateRequest::text().body("all there is")).await?;
    println!("close: closed: {}", keeper.close(name).await?.closed);
    let refused = keeper.append(name, AppendRequest::text("more")).await;
    println!("close: refused: {}", refused.err().ok_or("a closed stream took more")?);
    assert!(keeper.read(name, ReadFrom::Start, PAGE_BYTES).await?.closed);
    Ok(())
}

async fn fork(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let source = StreamName::new("demo/orders")?;
    let name = "demo/what-if";
    let first = keeper.read(&source, ReadFrom::Start, 1).await?;
    let request = CreateRequest::fork_at(source, first.next_offset);
    keeper.create(name, request).await?;
    keeper.append(name, AppendRequest::json(r#"{"id": "another"}"#)).await?;
    let page = keeper.read(name, ReadFrom::Start, PAGE_BYTES).await?;
    println!("fork: {:?}", texts(&page));
    assert_eq!(texts(&page), [r#"{"id":1}"#, r#"{"id":"another"}"#]);
    Ok(())
}

async fn producer(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let name = "demo/orders";
    let id = ProducerId::parse(b"till-1")?;
    let request = AppendRequest::json("4").producer(Producer { id, epoch: 0, seq: 0 });
    // Sends the same append twice, as after a lost response.
    for _ in 0..2 {
        let appended = keeper.append(name, request.clone()).await?;
        println!("producer: {:?} up to {}", appended.outcome, appended.next_offset);
    }
    let page = keeper.read(name, ReadFrom::Start, PAGE_BYTES).await?;
    assert_eq!(page.messages().count(), 4);
    Ok(())
}

async fn ttl(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let name = "demo/brief";
    keeper
        .create(name, CreateRequest::text().body("soon gone").ttl(Duration::from_secs(1)))
        .await?;
    println!("ttl: there: {}", keeper.metadata(name).await.is_ok());
    // Reading the metadata does not renew the TTL, so the stream expires after a second.
    while keeper.metadata(name).await != Err(ReadError::NotFound) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    println!("ttl: gone");
    Ok(())
}

async fn list(keeper: &Streamkeeper) -> Result<(), Box<dyn Error>> {
    let mut after = None;
    loop {
        let page = keeper.list("demo/", after.as_ref(), 2).await?;
        println!("list: {:?}", page.names);
        after = page.next;
        if after.is_none() {
            return Ok(());
        }
    }
}

fn texts(page: &Page) -> Vec<String> {
    page.messages().map(|message| message.text()).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_tour_ends_well() {
        super::main().expect("the tour ends well");
    }
}
