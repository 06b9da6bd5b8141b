//! Streams as messages to an actor, and the start of a listener.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use streamkeeper::server::ServerExt;
use streamkeeper::supervisor::{ChildSpec, StandardPolicy};
use streamkeeper::{
    Listener, ListenerStatus, Offset, PendingUpdate, ReadError, ReadFrom, Streamkeeper, Update,
};
use tokio::sync::mpsc;
use tokio::time::sleep;

use crate::kit::*;
use crate::owners::{fragile, supervise};

/// Long enough for a stream to become dormant.
const IDLE: Duration = Duration::from_secs(300);

/// Returns the text that a listener delivers, and its last update.
async fn heard(listener: Listener) -> (String, Update) {
    let mut updates: Vec<_> = listener.collect().await;
    let last = updates.pop().unwrap();
    let messages = updates.into_iter().flat_map(|update| match update {
        Update::Data(messages) => messages,
        _ => Vec::new(),
    });
    (messages.map(|message| message.text()).collect(), last)
}

#[tokio::test(start_paused = true)]
async fn a_relative_position_is_that_of_the_call_in_each_state_of_the_stream() {
    for state in ["active", "dormant", "killed", "absent"] {
        for (from, before) in [(ReadFrom::Now, ""), (ReadFrom::Last(1), "b")] {
            let keeper = Streamkeeper::builder().memory().start().await.unwrap();
            if state != "absent" {
                keeper.create("s", stream().body("a")).await.unwrap();
                keeper.append("s", message("b")).await.unwrap();
            }
            match state {
                "dormant" => sleep(IDLE).await,
                "killed" => assert!(keeper.kill("s")),
                _ => {}
            }
            let mut listener = keeper.listener();
            listener.listen("s", from);
            keeper.create("s", stream()).await.unwrap();
            keeper.append("s", message("c")).await.unwrap();
            sleep(IDLE).await;
            keeper.append("s", message("d").and_close()).await.unwrap();
            let expected = format!("{}cd", if state == "absent" { "" } else { before });
            assert_eq!(heard(listener).await, (expected, Update::Complete), "{state} {from:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_listener_waits_for_a_new_stream_but_not_for_a_deleted_one() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    #[expect(clippy::async_yields_async, reason = "the task is awaited after the creation")]
    let waiting = async |name, from| {
        let mut listener = keeper.listener().wait_for_stream();
        listener.listen(name, from);
        while listener.next().await != Some(Update::Status(ListenerStatus::Waiting)) {}
        streamkeeper_testkit::spawn(heard(listener))
    };
    let from_start = waiting("s", ReadFrom::Start).await;
    let from_now = waiting("s", ReadFrom::Now).await;
    let for_ever = waiting("never", ReadFrom::Start).await;
    // The watches of streams are lost with this supervisor.
    assert!(keeper.kill_node("subscription_supervisor").await);
    sleep(IDLE).await;
    let end = keeper.create("s", stream().body("a").closed()).await.unwrap().next_offset;
    for listener in [from_start, from_now] {
        assert_eq!(listener.await.unwrap(), ("a".into(), Update::Complete));
    }

    keeper.delete("s").await.unwrap();
    let mut continuing = keeper.listener().wait_for_stream();
    continuing.listen("s", end);
    assert_eq!(heard(continuing).await.1, Update::Error(ReadError::NotFound));
    keeper.shutdown(IDLE).await;
    assert_matches!(for_ever.await.unwrap().1, Update::Error(ReadError::Unavailable(_)));
}

/// The texts that a [`Collector`] has processed, and the offset after them.
type Saved = Arc<Mutex<(Vec<String>, Option<Offset>)>>;

/// Saves messages, and fails after each seventh.
struct Collector;

impl Actor for Collector {
    type Msg = PendingUpdate;
    type State = Saved;
    type Arguments = (Streamkeeper, Saved);

    async fn pre_start(
        &self,
        myself: ActorRef<PendingUpdate>,
        (keeper, saved): Self::Arguments,
    ) -> Result<Saved, ActorProcessingErr> {
        let from = saved.lock().1.map_or(ReadFrom::Start, ReadFrom::At);
        keeper.subscribe_actor("s", from, &myself, |update| update);
        Ok(saved)
    }

    async fn handle(
        &self,
        _: ActorRef<PendingUpdate>,
        update: PendingUpdate,
        saved: &mut Saved,
    ) -> Result<(), ActorProcessingErr> {
        let Update::Data(messages) = update.take() else { return Ok(()) };
        for message in messages {
            let (texts, offset) = &mut *saved.lock();
            texts.push(message.text());
            *offset = Some(message.offset);
            if texts.len() % 7 == 0 {
                return Err("on purpose".into());
            }
        }
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_gets_each_message_once_across_all_kinds_of_restarts() {
    let builders = [Streamkeeper::builder().memory().policy(tolerant()), fragile()];
    for builder in builders {
        let (mut streams, keeper) = builder.child_spec("streams");
        streams.policy = Arc::new(tolerant());
        let saved = Saved::default();
        let arguments = (keeper.clone(), saved.clone());
        let collector =
            ChildSpec::actor("actor", tolerant(), move || (Collector, arguments.clone()));
        // Separate trees: the actor subscribes first, and is not restarted with the system.
        let _trees = [supervise(vec![collector]).await, supervise(vec![streams]).await];
        sleep(IDLE).await;

        keeper.create("s", stream()).await.unwrap();
        let texts: Vec<String> = (0..60).map(|number| number.to_string()).collect();
        for (seq, text) in (0..).zip(&texts) {
            while keeper.append("s", produced(text, "p", 0, seq)).await.is_err() {
                sleep(Duration::from_millis(10)).await;
            }
            if seq % 10 == 9 {
                keeper.kill("s");
            }
            sleep(Duration::from_millis(seq % 3)).await;
        }
        sleep(IDLE).await;
        assert_eq!(saved.lock().0, texts);
    }
}

fn tolerant() -> StandardPolicy {
    StandardPolicy::transient().intensity(u32::MAX, IDLE)
}

/// Passes its messages to the test without taking them.
struct Mailbox;

impl Actor for Mailbox {
    type Msg = PendingUpdate;
    type State = mpsc::UnboundedSender<PendingUpdate>;
    type Arguments = Self::State;

    async fn pre_start(
        &self,
        _: ActorRef<PendingUpdate>,
        test: Self::State,
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(test)
    }

    async fn handle(
        &self,
        _: ActorRef<PendingUpdate>,
        update: PendingUpdate,
        test: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        Ok(test.send(update)?)
    }
}

#[tokio::test(start_paused = true)]
async fn one_update_waits_at_a_time_and_a_subscription_ends_with_its_actor() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    keeper.create("s", stream()).await.unwrap();
    let (sender, mut mailbox) = mpsc::unbounded_channel();
    let (actor, _) = Actor::spawn(None, Mailbox, sender).await.unwrap();
    let cancelled = keeper.subscribe_actor("s", ReadFrom::Start, &actor, |update| update);
    for _ in 0..5 {
        keeper.append("s", message("x")).await.unwrap();
        sleep(IDLE).await;
        assert_eq!(mailbox.len(), 1);
        mailbox.recv().await.unwrap().take();
    }
    cancelled.cancel();
    keeper.append("s", message("x")).await.unwrap();
    sleep(IDLE).await;
    assert!(cancelled.has_ended() && mailbox.is_empty());

    let waiting = keeper.subscribe_actor("never", ReadFrom::Start, &actor, |update| update);
    keeper.subscribe_actor("s", ReadFrom::Start, &actor, |_| panic!("on purpose"));
    actor.wait(Some(IDLE)).await.expect("the panic kills the actor");
    sleep(IDLE).await;
    assert!(waiting.has_ended());
}
