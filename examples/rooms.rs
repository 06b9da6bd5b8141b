//! One supervision tree: the streams, a worker, and a consumer for each room.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example rooms
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::{num::NonZeroUsize, time::Duration};

use streamkeeper::supervisor::{DynamicSupervisor, Supervisor};
use streamkeeper::{CreateRequest, Streamkeeper, shutdown_signal};
use streamkeeper_client::{
    BatchHandler, Client, Consumer, DataBatch, ReadError, StreamOffset, SubscriptionSpec,
};
use streamkeeper_http::{HttpConfig, StreamService};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let stop = shutdown_signal();
    let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
    let client = Client::embedded(StreamService::open(keeper.clone(), HttpConfig::default()))?;
    let mails = client.subscription("mails");
    let worker = mails.worker("mailer").grace(Duration::from_secs(10));
    let mailer = worker.child_spec("mailer", NonZeroUsize::MIN, async |item, batch| {
        println!("mailing {} from {}", batch.text()?, item.path);
        Ok(())
    });
    let (pool, rooms) = DynamicSupervisor::child_spec("rooms");
    let tree = Supervisor::start_children([streams, mailer, pool]).await?;

    mails.create(&SubscriptionSpec::workers().pattern("rooms/*")).await?;
    for room in ["rooms/red", "rooms/blue"] {
        keeper.create(room, CreateRequest::json().body(r#"["hello"]"#)).await?;
        let stream = client.stream(room);
        let (child, _monitor) = Consumer::child_spec(room, move || {
            let count = Count { room, messages: 0, offset: None };
            (Consumer::builder(stream.clone()).offsets_in_handler(), count)
        });
        rooms.start_child(room, child).await?;
    }

    tokio::select! {
        () = stop => {}
        failure = tree.stopped() => return Err(failure.to_string().into()),
    }
    tree.shutdown(Duration::from_secs(60)).await;
    keeper.stopped().await;
    Ok(())
}

/// The number of messages in a room. It is in memory, and so is its offset.
struct Count {
    room: &'static str,
    messages: usize,
    offset: Option<StreamOffset>,
}

impl BatchHandler for Count {
    type Error = Error;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, Error> {
        Ok(self.offset.clone())
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), Error> {
        self.messages += batch.items::<String>()?.len();
        self.offset = Some(batch.next_offset.clone());
        println!("messages in {}: {}", self.room, self.messages);
        Ok(())
    }

    async fn handle_lost_offset(&mut self, _: &ReadError) -> Result<Option<StreamOffset>, Error> {
        *self = Self { room: self.room, messages: 0, offset: None };
        Ok(Some(StreamOffset::beginning()))
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper_testkit::program;

    use super::*;

    #[tokio::test]
    async fn the_children_work_until_a_stop_signal() {
        program::main_of_child(main);
        let lines = ["messages in rooms/blue: 1", r#"mailing ["hello"] from rooms/red"#];
        for (signal, line) in program::STOP_SIGNALS.into_iter().zip(lines) {
            let mut rooms = program::Program::start(&[]);
            rooms.prints(line).await;
            rooms.signal(signal);
            rooms.succeeds().await;
        }
    }
}
