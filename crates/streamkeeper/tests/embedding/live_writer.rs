//! A live append as a writer stores data without another call, and keeps its first error.

use std::time::Duration;

use streamkeeper::server::RunningServer;
use streamkeeper::storage::StorageError;
use streamkeeper::{
    CreateRequest, LiveAppendError, LiveAppendRequest, LiveWriter, ReadFrom, Streamkeeper,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use crate::kit::*;

async fn writer(keeper: &Streamkeeper, create: CreateRequest) -> LiveWriter {
    keeper.create("s", create).await.unwrap();
    keeper.append_live("s", LiveAppendRequest::default().and_close()).await.unwrap().into_writer()
}

async fn wait_until_dormant(keeper: &Streamkeeper) {
    sleep(Duration::from_secs(600)).await;
    assert!(keeper.process(&name("s")).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_write_to_a_dormant_stream_is_stored_without_another_call() {
    let keeper = keeper(&Scripted::new()).await;
    let mut writer = writer(&keeper, stream()).await;
    wait_until_dormant(&keeper).await;
    writer.write_all(b"one").await.unwrap();
    settle().await;
    assert_eq!(contents(&keeper, &name("s")).await, "one");
}

#[tokio::test(start_paused = true)]
async fn a_write_survives_the_drop_of_its_writer_and_a_shutdown() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let mut writer = writer(&keeper, stream()).await;
    wait_until_dormant(&keeper).await;
    writer.write_all(b"one").await.unwrap();
    drop(writer);
    assert!(keeper.shutdown(Duration::from_secs(5)).await.is_clean());
    let state = storage.state("s").unwrap();
    assert_eq!((state.tail, state.closed), (3, false));
}

#[tokio::test(start_paused = true)]
async fn the_first_error_stays() {
    for failing in ["invalid line", "write", "finish"] {
        let storage = Scripted::new();
        let keeper = keeper(&storage).await;
        let mut writer = writer(&keeper, CreateRequest::json()).await;
        writer.write_all(b"1\n").await.unwrap();
        writer.flush().await.unwrap();
        if failing != "invalid line" {
            storage.refuse_next(StorageError::Full);
        }
        let first = match failing {
            "finish" => writer.shutdown().await,
            "write" => writer.write_all(b"2\n").await.and(writer.flush().await),
            _ => writer.write_all(b"{bad\n3\n").await.and(writer.flush().await),
        };
        let first = first.unwrap_err().to_string();
        for _ in 0..2 {
            let later =
                [writer.flush().await, writer.write_all(b"4\n").await, writer.shutdown().await];
            assert_eq!(later.map(|later| later.unwrap_err().to_string()), [first.as_str(); 3]);
        }
        assert_eq!(keeper.read_all("s").await.unwrap().len(), 1, "{failing}");
        assert!(!keeper.metadata("s").await.unwrap().closed, "{failing}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_finished_append_takes_no_more_data() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("s", stream()).await.unwrap();
    let mut live = keeper.append_live("s", LiveAppendRequest::default()).await.unwrap();
    live.write("one").await.unwrap();
    let finished = live.finish().await;
    assert_eq!(live.write("two").await, Err(LiveAppendError::Finished));
    assert_eq!(live.finish().await, finished);
    assert_eq!(contents(&keeper, &name("s")).await, "one");
}

#[tokio::test(start_paused = true)]
async fn a_live_append_starts_after_live_reads_have_ended() {
    let keeper = keeper(&Scripted::new()).await;
    RunningServer::new(&keeper).finish();
    let mut writer = writer(&keeper, stream()).await;
    writer.write_all(b"one").await.unwrap();
    writer.shutdown().await.unwrap();
    assert_eq!(contents(&keeper, &name("s")).await, "one");
}

#[tokio::test(start_paused = true)]
async fn a_silent_append_is_interrupted_by_all_that_ends_its_writes() {
    let time_limit = Duration::from_secs(60);
    for end in ["shutdown", "finish", "invalid line"] {
        let keeper = keeper(&Scripted::new()).await;
        keeper.create("s", CreateRequest::json()).await.unwrap();
        let mut live = keeper.append_live("s", LiveAppendRequest::default()).await.unwrap();
        match end {
            "finish" => assert!(live.finish().await.is_ok()),
            "invalid line" => assert!(live.write("{\n").await.is_err()),
            _ => {}
        }
        let (error, ()) = tokio::join!(timeout(time_limit, live.interrupted()), async {
            settle().await;
            if end == "shutdown" {
                keeper.shutdown(time_limit).await;
            }
        });
        assert_eq!(live.write("1\n").await, Err(error.unwrap()), "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_raw_reader_does_not_report_the_end_after_an_error() {
    for is_replaced in [false, true] {
        let keeper = keeper(&Scripted::new()).await;
        keeper.create("s", CreateRequest::text().body("half")).await.unwrap();
        let mut reader = keeper.read_raw("s", ReadFrom::Start).await.unwrap();
        if is_replaced {
            keeper.delete("s").await.unwrap();
            keeper.create("s", CreateRequest::text().body("another").closed()).await.unwrap();
        } else {
            RunningServer::new(&keeper).finish();
        }
        let mut text = Vec::new();
        for _ in 0..3 {
            assert!(reader.read_to_end(&mut text).await.is_err());
        }
        assert_eq!(text, b"half");
    }
}
