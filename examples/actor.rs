//! An actor that receives the messages of a stream, and continues at its offset after a crash.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example actor
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use streamkeeper::prelude::*;
use streamkeeper::ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper::supervisor::{ChildSpec, StandardPolicy, Supervisor};
use tokio::sync::watch;

/// Stands in for your database, which outlives the actor.
type Database = watch::Sender<Saved>;

#[derive(Default)]
struct Saved {
    total: u64,
    offset: Option<Offset>,
}

struct Totals;

enum Command {
    Orders(PendingUpdate),
    Crash,
}

impl Actor for Totals {
    type Msg = Command;
    type State = Database;
    type Arguments = (Streamkeeper, Database);

    async fn pre_start(
        &self,
        myself: ActorRef<Command>,
        (keeper, database): Self::Arguments,
    ) -> Result<Database, ActorProcessingErr> {
        let from = database.borrow().offset.map_or(ReadFrom::Start, ReadFrom::At);
        let mut listener = keeper.listener().wait_for_stream();
        listener.listen("orders", from);
        listener.send_to(&myself, Command::Orders);
        println!("started with a total of {}", database.borrow().total);
        Ok(database)
    }

    async fn handle(
        &self,
        myself: ActorRef<Command>,
        command: Command,
        database: &mut Database,
    ) -> Result<(), ActorProcessingErr> {
        let Command::Orders(update) = command else { return Err("on purpose".into()) };
        match update.take() {
            Update::Data(messages) => {
                for message in messages {
                    // An erased message has no value.
                    let Some(amount) = message.value::<u64>()? else { continue };
                    // Save the result and the offset in one transaction.
                    database.send_modify(|saved| {
                        saved.total += amount;
                        saved.offset = Some(message.offset);
                    });
                    if amount == 13 {
                        myself.cast(Command::Crash)?;
                    }
                }
            }
            Update::Status(_) => {}
            Update::Complete => myself.stop(None),
            Update::Error(error) => println!("no more orders: {error}"),
        }
        Ok(())
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
    let database = Database::default();
    let mut saved = database.subscribe();
    let arguments = (keeper.clone(), database);
    let totals = ChildSpec::actor("totals", StandardPolicy::transient(), move || {
        (Totals, arguments.clone())
    });
    let children = vec![streams, totals];
    let tree = Supervisor::start_children(children).await?;

    // The actor has subscribed before the stream exists.
    keeper.create("orders", CreateRequest::json().body("[7, 13]")).await?;
    saved.wait_for(|saved| saved.total == 20).await?;
    keeper.append("orders", AppendRequest::json("80")).await?;
    println!("total: {}", saved.wait_for(|saved| saved.total >= 100).await?.total);
    tree.shutdown(Duration::from_secs(10)).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_actor_skips_erased_orders() {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        let orders = CreateRequest::json().body("[1000, 2000, 300, 40]").closed();
        keeper.create("orders", orders).await.unwrap();
        for number in [1, 2] {
            let order = keeper.find_message("orders", number).await.unwrap();
            keeper.erase("orders", EraseRequest::new().message(order)).await.unwrap();
        }
        let database = Database::default();
        let (_, ended) = Actor::spawn(None, Totals, (keeper, database.clone())).await.unwrap();
        ended.await.unwrap();
        assert_eq!(database.borrow().total, 1040);
    }

    #[test]
    fn it_runs_to_its_end() {
        assert!(super::main().is_ok());
    }
}
