//! The embedding API: names as text, typed messages, waiting for permits, and retryable errors.

use std::assert_matches;
use std::time::Duration;

use futures::StreamExt;
use ractor::{Actor, ActorProcessingErr, ActorRef, SupervisionEvent as ActorEvent};
use serde::{Deserialize, Serialize};
use streamkeeper::protocol::stream::AppendRejection;
use streamkeeper::server::{RunningServer, ServerExt};
use streamkeeper::{
    AppendError, AppendRequest, ContentType, CreateRequest, InvalidName, Listener, ListenerStatus,
    MemoryStorage, Metadata, Offset, ReadError, ReadFrom, Retention, StreamName, Streamkeeper,
    SystemConfig, Timestamp, Unavailable, Update,
};
use tokio::sync::oneshot;

use crate::kit::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    id: u32,
}

async fn memory() -> Streamkeeper {
    Streamkeeper::builder().storage(MemoryStorage::new()).seed(1).start().await.unwrap()
}

#[tokio::test]
async fn text_is_accepted_as_a_name_and_an_invalid_name_is_reported() {
    let keeper = memory().await;
    keeper.create("a", CreateRequest::text().body("1")).await.unwrap();
    keeper.append(String::from("a"), AppendRequest::text("2")).await.unwrap();
    assert!(keeper.exists("a").await.unwrap() && !keeper.exists("b").await.unwrap());
    assert_eq!(keeper.read("a", Offset::new(1), 9).await.unwrap().payloads(), ["2"]);
    assert!(keeper.kill("a") && !keeper.kill("") && !keeper.lift_quarantine("").await.unwrap());
    keeper.delete("a").await.unwrap();

    let reserved = keeper.create("__ds/x", CreateRequest::text()).await.unwrap_err();
    assert_eq!(reserved, InvalidName::Reserved.into());
    let empty = keeper.append("", AppendRequest::text("x")).await.unwrap_err();
    assert_eq!(empty, AppendError::InvalidName(InvalidName::Empty));
    assert!(!empty.is_retryable() && !empty.outcome_unknown());
    assert_eq!(keeper.read_all("a/../b").await, Err(InvalidName::DotSegment.into()));
    let mut listener = keeper.listener();
    listener.listen("a\u{202e}b", ReadFrom::Start);
    let update = listener.next().await;
    assert_eq!(update, Some(Update::Error(InvalidName::FormatCharacter.into())));
    assert!(!listener.is_listening() && listener.next().await.is_none());
}

#[tokio::test]
async fn values_are_written_and_read_as_json() {
    let keeper = memory().await;
    let first = CreateRequest::json().body_of(&[Order { id: 1 }, Order { id: 2 }]).unwrap();
    keeper.create("orders", first).await.unwrap();
    keeper.append("orders", AppendRequest::json_of(&Order { id: 3 }).unwrap()).await.unwrap();
    // Uses the stream's own content type.
    keeper.append("orders", AppendRequest::messages(r#"{"id": 4}"#)).await.unwrap();
    let all = keeper.read_all("orders").await.unwrap();
    let ids: Vec<u32> =
        all.iter().map(|message| message.value::<Order>().unwrap().unwrap().id).collect();
    assert_eq!(ids, [1, 2, 3, 4]);
    let page = keeper.read("orders", ReadFrom::Start, 1 << 20).await.unwrap();
    assert_eq!(page.payloads(), [r#"{"id":1},{"id":2}"#, r#"{"id":3}"#, r#"{"id":4}"#]);
    assert!(all[0].value::<u32>().is_err());
    let untyped = AppendRequest { body: "5".into(), ..Default::default() };
    let refused = keeper.append("orders", untyped).await;
    assert_eq!(refused, Err(AppendRejection::MissingContentType.into()));
}

#[tokio::test]
async fn metadata_has_age_count_and_size_and_is_serializable() {
    let clock = TestClock::at(5_000);
    let builder = Streamkeeper::builder().memory().clock(clock.clone()).seed(1);
    let keeper = builder.start().await.unwrap();
    let request = CreateRequest::json().retention(Retention::max_messages(2)).body("[1, 22]");
    keeper.create("a", request).await.unwrap();
    keeper.append("a", AppendRequest::json("333")).await.unwrap();
    let before = keeper.metadata("a").await.unwrap();
    assert_eq!(before.created_at, Timestamp::from_millis(5_000));
    assert_eq!((before.message_count, before.bytes), (Some(3), 9));
    keeper.retention().compact("a").await.unwrap();
    let after = keeper.metadata("a").await.unwrap();
    assert_eq!((after.message_count, after.bytes), (Some(2), 7));
    assert_eq!(keeper.retention().streams(None, 1).names, [name("a")]);
    let fork = CreateRequest::fork_of(name("a"));
    keeper.create("b", fork).await.unwrap();
    let fork = keeper.metadata("b").await.unwrap();
    assert_eq!((fork.message_count, fork.bytes), (None, 7));

    let json = serde_json::to_value(&after).unwrap();
    assert_eq!(json["content_type"], "application/json");
    assert!(json["next_offset"].as_str().unwrap().ends_with("_0000000000000009"), "{json}");
    assert_eq!(json["created_at"], 5_000);
    assert_eq!(json["retention"]["max_messages"], 2);
    let processes = serde_json::to_value(keeper.processes(None, 1)).unwrap();
    assert_eq!(processes["streams"][0]["name"], "a");
}

#[tokio::test]
async fn a_condition_on_the_tail_lets_one_of_two_writers_through() {
    let keeper = memory().await;
    keeper.create("a", CreateRequest::text()).await.unwrap();
    let Metadata { id, next_offset: tail, .. } = keeper.metadata("a").await.unwrap();
    let both =
        ["one", "two"].map(|body| keeper.append("a", AppendRequest::text(body).if_match(tail)));
    let [first, second] = <[_; 2]>::try_from(futures::future::join_all(both).await).unwrap();
    assert_eq!(first.unwrap().next_offset, Offset::new(3));
    let next_offset = Offset::new(3);
    assert_eq!(second, Err(AppendRejection::TailMismatch { id, next_offset }.into()));
    assert_eq!(keeper.read_all("a").await.unwrap().len(), 1);
}

/// Covers both limits: that of the system and that of the stream.
#[tokio::test]
async fn a_writer_who_waits_for_room_is_let_in_when_a_permit_is_given_back() {
    let limits = SystemConfig::default().pending_bytes(8 << 10);
    let keeper = Streamkeeper::builder().memory().config(limits).start().await.unwrap();
    keeper.create("a", CreateRequest::text()).await.unwrap();
    let all = keeper.permit(7 << 10).unwrap();
    let full = keeper.append("a", AppendRequest::text("now")).await.unwrap_err();
    assert_eq!(full, Unavailable::Overloaded.into());
    assert!(full.is_retryable() && !full.outcome_unknown());

    let mut waiting = Box::pin(keeper.append_when_room("a", AppendRequest::text("later")));
    assert!(futures::poll!(waiting.as_mut()).is_pending());
    drop(all);
    waiting.await.unwrap();
    assert_eq!(keeper.read_all("a").await.unwrap()[0].text(), "later");

    let too_large = AppendRequest::text(vec![b'x'; 8 << 10]);
    let refused = keeper.append_when_room("a", too_large).await;
    assert!(!refused.unwrap_err().is_retryable(), "there will never be room");

    let _all = keeper.permit(7 << 10).unwrap();
    let mut waiting = Box::pin(keeper.append_when_room("a", AppendRequest::text("never")));
    assert!(futures::poll!(waiting.as_mut()).is_pending());
    keeper.begin_drain();
    assert!(futures::poll!(waiting.as_mut()).is_pending(), "a running request can still finish");
    RunningServer::new(&keeper).finish();
    assert_eq!(waiting.await, Err(Unavailable::ShuttingDown.into()));
}

async fn data(listener: &mut Listener) -> Vec<String> {
    loop {
        match listener.next().await.expect("it listens") {
            Update::Data(messages) => return messages.iter().map(|m| m.text()).collect(),
            Update::Status(_) => {}
            other => panic!("{other:?}"),
        }
    }
}

#[tokio::test]
async fn a_listener_resumes_where_it_stopped() {
    let keeper = memory().await;
    keeper.create("a", CreateRequest::text().body("1")).await.unwrap();
    let mut listener = keeper.listener();
    assert!(!listener.resume() && !listener.is_listening());
    listener.listen("a", ReadFrom::Start);
    assert!(listener.is_listening());
    assert_eq!(data(&mut listener).await, ["1"]);
    listener.stop();
    keeper.append("a", AppendRequest::text("2")).await.unwrap();
    assert!(listener.resume());
    assert_eq!(data(&mut listener).await, ["2"]);
    assert_eq!(listener.status(), ListenerStatus::Streaming);
    keeper.close("a").await.unwrap();
    assert_eq!(listener.next().await, Some(Update::Complete));
    assert!(!listener.is_listening());
}

#[tokio::test]
async fn a_log_in_a_directory_is_found_again() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("new/data");
    std::fs::create_dir_all(data.parent().unwrap()).unwrap();
    let keeper = Streamkeeper::builder().log(&data).start().await.unwrap();
    keeper.create("a", CreateRequest::of(ContentType::text()).body("kept")).await.unwrap();
    // Only one system can open a directory at a time.
    let second = Streamkeeper::builder().log(&data).start().await.unwrap_err();
    assert!(second.to_string().contains(&*data.to_string_lossy()), "{second}");
    let guard = keeper.shutdown_guard(Duration::from_secs(5));
    assert!(guard.shutdown().await.is_clean());
    drop(keeper);
    let keeper = loop {
        match Streamkeeper::builder().log(&data).start().await {
            Ok(keeper) => break keeper,
            // The last task of the first system may still hold the directory.
            Err(_) => tokio::task::yield_now().await,
        }
    };
    assert_eq!(keeper.read_all("a").await.unwrap()[0].text(), "kept");
}

#[tokio::test]
async fn a_guard_that_is_dropped_ends_the_system() {
    let keeper = memory().await;
    keeper.create("a", CreateRequest::text()).await.unwrap();
    let mut follower = keeper.pages("a", ReadFrom::Start, 9).await.unwrap();
    follower.next().await.unwrap();
    keeper.shutdown_guard(Duration::from_secs(5)).disarm();
    keeper.append("a", AppendRequest::text("still up")).await.unwrap();
    follower.next().await.unwrap().expect("a page");
    let mut events = keeper.events();
    drop(keeper.shutdown_guard(Duration::from_secs(5)));
    assert_eq!(follower.next().await.unwrap().map(|page| page.payloads()), None);
    // The event stream ends with the system.
    while events.next().await.is_some() {}
    assert_eq!(events.next().await, None, "the observer polls again after the end");
    let refused = keeper.append("a", AppendRequest::text("x")).await.unwrap_err();
    assert_matches!(refused, AppendError::Unavailable(Unavailable::ShuttingDown));
}

/// An actor of the embedder, which reports when one of its children has ended.
struct Parent;

impl Actor for Parent {
    type Msg = ();
    type State = Option<oneshot::Sender<()>>;
    type Arguments = oneshot::Sender<()>;

    async fn pre_start(
        &self,
        _: ActorRef<()>,
        notify: oneshot::Sender<()>,
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(Some(notify))
    }

    async fn handle_supervisor_evt(
        &self,
        _: ActorRef<()>,
        event: ActorEvent,
        notify: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let ended = matches!(event, ActorEvent::ActorTerminated(..) | ActorEvent::ActorFailed(..));
        if let Some(notify) = notify.take_if(|_| ended) {
            let _ = notify.send(());
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_system_hangs_under_an_actor_of_ones_own() {
    let (notify, ended) = oneshot::channel();
    let (parent, _) = Actor::spawn(None, Parent, notify).await.unwrap();
    let keeper = Streamkeeper::builder().memory().parent(parent.get_cell()).start().await.unwrap();
    keeper.create("a", CreateRequest::text()).await.unwrap();
    assert!(keeper.shutdown(Duration::from_secs(5)).await.is_clean());
    ended.await.expect("the parent is notified of the end");
    parent.stop(None);
}

#[tokio::test]
async fn a_read_never_leaves_an_unknown_outcome() {
    let unknown = ReadError::Unavailable(Unavailable::OutcomeUnknown);
    assert!(unknown.is_retryable() && !unknown.outcome_unknown());
    let append = AppendError::Unavailable(Unavailable::OutcomeUnknown);
    assert!(append.is_retryable() && append.outcome_unknown());
    let closing = AppendError::Unavailable(Unavailable::ShuttingDown);
    assert!(!closing.is_retryable() && !closing.outcome_unknown());
}

/// The memory that a page needs beside its bytes depends on its number of messages, so that is
/// limited as well.
#[tokio::test]
async fn tiny_messages_are_read_in_pieces_and_a_small_page_is_whole_all_the_same() {
    const COUNT: usize = 10_000;
    const MESSAGE: &str = "0123456789";
    let dir = tempfile::tempdir().unwrap();
    let keeper = Streamkeeper::builder().log(dir.path()).start().await.unwrap();
    keeper.create("tiny", CreateRequest::bytes()).await.unwrap();
    for _ in 0..COUNT / 1000 {
        let appends = (0..1000).map(|_| keeper.append("tiny", AppendRequest::bytes(MESSAGE)));
        for appended in futures::future::join_all(appends).await {
            appended.unwrap();
        }
    }
    let name = streamkeeper::StreamName::new("tiny").unwrap();
    let page = keeper.read("tiny", ReadFrom::Start, 1 << 20).await.unwrap();
    assert!(page.chunks.len() < 10 && !page.up_to_date, "{}", page.chunks.len());
    let whole = keeper.open_page(&name, ReadFrom::Start, 1 << 20).await.unwrap();
    let whole = whole.whole().await.unwrap();
    assert_eq!((whole.size(), whole.up_to_date), (COUNT * MESSAGE.len(), true));
    assert_eq!(keeper.read_all("tiny").await.unwrap().len(), COUNT);
    let mut reader = keeper.open_page(&name, ReadFrom::Start, 1 << 20).await.unwrap();
    let mut bytes = 0;
    assert!(reader.begin(1 << 20).await.unwrap().up_to_date);
    while let Some(piece) = reader.next(1 << 20).await.unwrap() {
        bytes += piece.iter().map(|shared| shared.chunk.batch.size()).sum::<u64>();
    }
    assert_eq!(bytes, (COUNT * MESSAGE.len()) as u64);
}

/// The result without waiting is the same as that of a read.
#[tokio::test]
async fn a_small_page_of_an_active_stream_is_available_at_once() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let name = StreamName::new("a").unwrap();
    let at_hand = |from, max_bytes| keeper.page_at_hand(&name, from, max_bytes);
    assert!(at_hand(ReadFrom::Start, 99).is_none(), "its existence is not known yet");
    keeper.create(&name, CreateRequest::text()).await.unwrap();
    let first = keeper.append(&name, AppendRequest::text("one ")).await.unwrap().next_offset;
    keeper.append(&name, AppendRequest::text("two")).await.unwrap();
    for (from, expected) in
        [(ReadFrom::Start, "one two"), (ReadFrom::At(first), "two"), (ReadFrom::Now, "")]
    {
        let page = at_hand(from, 7).expect("it is small").unwrap();
        assert_eq!(String::from_utf8(page.payloads().concat()).unwrap(), expected);
        let read = keeper.read(&name, from, 1 << 20).await.unwrap();
        assert_eq!((page.start, page.next_offset), (read.start, read.next_offset));
        assert!(page.up_to_date && read.up_to_date);
    }
    assert!(at_hand(ReadFrom::Start, 6).is_none(), "it is too large");
    let elsewhere = ReadFrom::At(Offset::default());
    assert_eq!(
        at_hand(elsewhere, 99).expect("no wait").map(|page| page.next_offset),
        keeper.read(&name, elsewhere, 1 << 20).await.map(|page| page.next_offset)
    );
    keeper.delete(&name).await.unwrap();
    assert!(at_hand(ReadFrom::Start, 99).is_none_or(|page| page.is_err()));
}

#[tokio::test]
async fn others_run_while_a_large_body_is_framed() {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let body = format!("[{}1]", "1,".repeat(1 << 20));
    keeper.create("appended", CreateRequest::json()).await.unwrap();
    let turns = std::cell::Cell::new(0);
    let others = async {
        loop {
            turns.set(turns.get() + 1);
            tokio::task::yield_now().await;
        }
    };
    let work = async {
        // With the type of the request, and with that of the stream.
        let requests = [AppendRequest::json(body.clone()), AppendRequest::messages(body.clone())];
        let mut turns_of = Vec::new();
        for request in requests {
            keeper.append("appended", request).await.unwrap();
            turns_of.push(turns.replace(0));
        }
        keeper.create("created", CreateRequest::json().body(body.clone())).await.unwrap();
        turns_of.push(turns.get());
        turns_of
    };
    tokio::select! {
        biased;
        turns_of = work => assert!(turns_of.iter().all(|turns| *turns > 30), "{turns_of:?}"),
        () = others => {}
    }
}
