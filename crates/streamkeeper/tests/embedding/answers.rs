//! Kept answers: every reader gets each event once, and learns how the answer has ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::channel::mpsc::{UnboundedSender, unbounded};
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use serde_json::Value;
use streamkeeper::server::RunningServer;
use streamkeeper::storage::StorageError;
use streamkeeper::{AnswerError, AnswerEvents, Answers, ContentType, CreateRequest};
use streamkeeper_testkit::spawn;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);

type Model = UnboundedSender<Result<&'static str, &'static str>>;

/// The text that a client gets, without the comments that have no meaning.
async fn received(events: AnswerEvents) -> String {
    let text = String::from_utf8(events.try_collect::<Vec<_>>().await.unwrap().concat()).unwrap();
    text.replace(": streamkeeper\n\n", "").replace(": heartbeat\n\n", "")
}

async fn resumed(answers: &Answers) -> String {
    received(answers.resume("a").await.unwrap().unwrap()).await
}

/// Keeps a body that arrives in pieces of `size` bytes. Returns the text of its first client.
async fn kept(answers: &Answers, body: &str, size: usize) -> String {
    let pieces = body.as_bytes().chunks(size).map(|piece| Ok::<_, &str>(piece.to_vec()));
    received(answers.keep("a", stream::iter(Vec::from_iter(pieces))).await.unwrap()).await
}

/// Begins an answer with one event. Returns its model and its first client.
async fn begin(answers: &Answers) -> (Model, JoinHandle<String>) {
    let (model, pieces) = unbounded();
    model.unbounded_send(Ok("data: 1\n\n")).unwrap();
    let client = spawn(received(answers.keep("a", pieces).await.unwrap()));
    sleep(SECOND).await;
    (model, client)
}

#[track_caller]
fn assert_ends(text: &str, code: &str) {
    assert!(text.starts_with(&format!("data: 1\n\n: streamkeeper {code}\n")), "{text}");
}

#[tokio::test(start_paused = true)]
async fn an_answer_survives_crashes_an_outage_and_a_long_silence() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let answers = Answers::new(keeper.clone());
    let (model, client) = begin(&answers).await;
    let outage = StorageError::Unavailable("away".into());
    for fault in [Fault::Panic, Fault::PanicAfter, Fault::LoseAck(outage.clone())] {
        let mut fault = Some(fault);
        storage.script(move |_| fault.take().unwrap_or(Fault::None));
        model.unbounded_send(Ok("data: 2\r\n\r\n")).unwrap();
        sleep(10 * SECOND).await;
    }
    assert!(keeper.kill("a"));
    storage.refuse_all(Some(outage));
    model.unbounded_send(Ok("data: la")).unwrap();
    sleep(30 * SECOND).await;
    storage.refuse_all(None);
    sleep(300 * SECOND).await;
    model.unbounded_send(Ok("st\n")).unwrap();
    drop(model);
    let expected = "data: 1\n\ndata: 2\n\ndata: 2\n\ndata: 2\n\ndata: last\n\n";
    assert_eq!(client.await.unwrap(), expected);
    assert_eq!(resumed(&answers).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_stop_a_replacement_or_a_deletion_ends_a_silent_model() {
    for code in ["stopped", "replaced", "lost"] {
        let keeper = keeper(&Scripted::new()).await;
        let answers = Answers::new(keeper.clone());
        let (model, client) = begin(&answers).await;
        match code {
            "stopped" => answers.stop("a").await.unwrap(),
            "lost" => keeper.delete("a").await.unwrap(),
            _ => {
                let next = answers.keep("a", stream::iter([Ok::<_, &str>("data: new\n\n")]));
                assert_eq!(received(next.await.unwrap()).await, "data: new\n\n");
            }
        }
        sleep(SECOND).await;
        assert!(model.is_closed(), "{code}");
        assert_ends(&client.await.unwrap(), code);
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_a_panic_or_a_huge_event_fails_the_answer_after_its_whole_events() {
    let answers = Answers::new(keeper(&Scripted::new()).await);
    for fault in ["error", "panic", "huge"] {
        let model = stream::iter(["data: 1\n\ndata: half", fault]).map(|piece| match piece {
            "error" => Err("secret"),
            "panic" => panic!("secret"),
            "huge" => Ok("x".repeat(8 << 20)),
            _ => Ok(piece.to_owned()),
        });
        let text = received(answers.keep("a", model).await.unwrap()).await;
        assert_ends(&text, "failed");
        assert!(!text.contains("secret") && resumed(&answers).await == text);
    }
}

#[tokio::test(start_paused = true)]
async fn a_body_that_is_cut_or_ends_with_other_text_fails() {
    let answers = Answers::new(keeper(&Scripted::new()).await);
    for rest in ["da", "data: hal", "data: {\"a", "data: 12", "{\"error\":\"secret\"}\n"] {
        assert_ends(&kept(&answers, &format!("data: 1\n\n{rest}"), 99).await, "failed");
    }
    let refusal = kept(&answers, r#"{"error":"secret"}"#, 99).await;
    assert!(refusal.starts_with(": streamkeeper failed\n"), "{refusal}");
    for whole in ["data: [DONE]", "event: e\ndata: {}", "data: a\r\n", ": bye"] {
        assert_eq!(kept(&answers, whole, 99).await, format!("{}\n\n", whole.trim_end()));
    }
}

#[tokio::test(start_paused = true)]
async fn blocks_are_those_of_the_packages_however_the_body_is_cut() {
    let answers = Answers::new(keeper(&Scripted::new()).await);
    // The end of the body would complete the block of that case.
    let is_complete = |case: &Value| case["name"] != "an incomplete block waits";
    for case in cases("splitting.json").into_iter().filter(is_complete) {
        let blocks = case["blocks"].as_array().unwrap();
        let expected: String = blocks.iter().filter_map(Value::as_str).collect();
        for size in [1, 2, 5, 99] {
            let text = kept(&answers, case["text"].as_str().unwrap(), size).await;
            assert_eq!(text, expected, "{} in pieces of {size}", case["name"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn questions_that_race_on_a_slow_storage_are_all_kept() {
    let storage = Scripted::new();
    let answers = Answers::new(keeper(&storage).await);
    storage.script(|_| Fault::After(SECOND));
    let ask = |_| answers.keep("a", stream::iter([Ok::<_, &str>("data: 1\n\n")]));
    for result in join_all((0..6).map(ask)).await {
        assert_eq!(result.err(), None);
    }
    assert_eq!(resumed(&answers).await, "data: 1\n\n");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_stores_an_ending() {
    let storage = Scripted::new();
    let first = keeper(&storage).await;
    let (_model, client) = begin(&Answers::new(first.clone())).await;
    assert!(first.shutdown(SECOND).await.is_clean());
    assert!(client.await.unwrap().contains("event: error"));
    let second = keeper(&storage).await;
    assert!(second.metadata("a").await.unwrap().closed);
    assert_ends(&resumed(&Answers::new(second)).await, "interrupted");
}

#[tokio::test(start_paused = true)]
async fn a_reader_ends_an_answer_without_a_writer() {
    let keeper = keeper(&Scripted::new()).await;
    let events = ContentType::parse("text/event-stream").unwrap();
    keeper.create("a", CreateRequest::of(events).body("data: 1\n\n")).await.unwrap();
    assert_ends(&resumed(&Answers::new(keeper)).await, "interrupted");
}

#[tokio::test(start_paused = true)]
async fn other_data_is_left_as_it_is() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("a", CreateRequest::text().body("mine")).await.unwrap();
    let answers = Answers::new(keeper.clone());
    let kept = answers.keep("a", stream::iter([Ok::<_, &str>("")])).await;
    for error in [kept.err(), answers.resume("a").await.err(), answers.stop("a").await.err()] {
        assert_eq!(error, Some(AnswerError::NotEventStream));
    }
    assert_eq!(contents(&keeper, &name("a")).await, "mine");
    assert_eq!(answers.stop("missing").await, Ok(()));
}

fn cases(file: &str) -> Vec<Value> {
    let path = format!("{}/../../sdk/cases/{file}", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}

/// The lines of a last event. Data is parsed, because the order of members has no meaning.
fn last_event(text: &str) -> Vec<Value> {
    let lines = text[text.rfind(": streamkeeper ").unwrap()..].lines();
    lines.map(|it| it.trim_start_matches("data: ").parse().unwrap_or_else(|_| it.into())).collect()
}

#[tokio::test(start_paused = true)]
async fn last_events_are_those_of_the_packages() {
    let answers = Answers::new(keeper(&Scripted::new()).await);
    let mut compared = 0;
    for start in cases("formats.json") {
        for case in cases("last-events.json").iter().filter(|it| it["format"] == start["format"]) {
            let failure = match case["ending"].as_str() {
                Some("failed") => Some(Err("failed")),
                Some("stopped") => None,
                _ => continue,
            };
            let pieces =
                [Ok(start["text"].as_str().unwrap().to_owned())].into_iter().chain(failure);
            let model = stream::iter(pieces).chain(stream::pending());
            let events = answers.keep("a", model).await.unwrap();
            settle().await;
            answers.stop("a").await.unwrap();
            let expected = last_event(case["text"].as_str().unwrap());
            assert_eq!(last_event(&received(events).await), expected, "{start}");
            compared += 1;
        }
    }
    assert!(compared > 20, "{compared}");
}

#[tokio::test(start_paused = true)]
async fn a_reader_waits_quietly_during_a_drain_and_ends_with_the_live_reads() {
    let keeper = keeper(&Scripted::new()).await;
    let answers = Answers::new(keeper.clone());
    let (model, pieces): (Model, _) = unbounded();
    let mut events = answers.keep("a", pieces).await.unwrap();
    let polls = Arc::new(AtomicU32::new(0));
    let counter = polls.clone();
    let counted = stream::poll_fn(move |context| {
        counter.fetch_add(1, Ordering::Relaxed);
        events.poll_next_unpin(context)
    });
    let client = spawn(received(counted.boxed()));
    sleep(SECOND).await;

    keeper.begin_drain();
    sleep(100 * SECOND).await;
    let polls = polls.load(Ordering::Relaxed);
    assert!(polls < 200, "the reader woke {polls} times for 20 heartbeats");
    model.unbounded_send(Ok("data: 1\n\n")).unwrap();
    sleep(SECOND).await;

    RunningServer::new(&keeper).finish();
    assert_ends(&timeout(SECOND, client).await.unwrap().unwrap(), "unavailable");
}

#[tokio::test(start_paused = true)]
async fn a_drain_does_not_wait_for_an_answer_whose_writer_is_gone() {
    let keeper = keeper(&Scripted::new()).await;
    let events = CreateRequest::of(ContentType::parse("text/event-stream").unwrap());
    keeper.create("a", events.body("data: 1\n\n")).await.unwrap();
    let answers = Answers::new(keeper.clone());
    let client = spawn(async move { resumed(&answers).await });
    sleep(SECOND).await;
    keeper.begin_drain();
    assert_ends(&timeout(SECOND, client).await.unwrap().unwrap(), "unavailable");
}
