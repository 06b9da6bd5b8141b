//! Live appends: what they store, and what ends them.

use std::assert_matches;

use futures::FutureExt;
use streamkeeper::protocol::stream::AppendRejection;
use streamkeeper::server::ServerExt;
use streamkeeper::{
    AppendError, AppendRequest, CreateRequest, LiveAppendError, LiveAppendRequest, ReadFrom,
    Streamkeeper, SystemConfig, Unavailable,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::kit::*;

async fn text(keeper: &Streamkeeper, name: &str) -> String {
    let page = keeper.read(name, ReadFrom::Start, 1 << 20).await.unwrap();
    String::from_utf8(page.payloads().concat()).unwrap()
}

fn rejection(error: LiveAppendError) -> AppendRejection {
    match error {
        LiveAppendError::Append(AppendError::Rejected(rejection)) => rejection,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_stream_of_the_same_name_gets_nothing() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("s", CreateRequest::text()).await.unwrap();
    let mut live = keeper.append_live("s", LiveAppendRequest::default()).await.unwrap();
    live.write("one").await.unwrap();
    keeper.delete("s").await.unwrap();
    keeper.create("s", CreateRequest::text()).await.unwrap();
    let error = live.write("two").await.unwrap_err();
    assert_eq!(rejection(error), AppendRejection::NotFound);
    assert_eq!(text(&keeper, "s").await, "");
}

#[tokio::test(start_paused = true)]
async fn after_an_error_nothing_more_is_stored() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("s", CreateRequest::text()).await.unwrap();
    let tail = keeper.append("s", AppendRequest::text("0")).await.unwrap().next_offset;
    let request = LiveAppendRequest::default().if_match(tail).and_close();
    let mut live = keeper.append_live("s", request).await.unwrap();
    live.write("1").await.unwrap();
    keeper.append("s", AppendRequest::text("other")).await.unwrap();
    for _ in 0..2 {
        let error = live.write("2").await.unwrap_err();
        assert_matches!(rejection(error), AppendRejection::TailMismatch { .. });
    }
    live.finish().await.unwrap_err();
    assert_eq!((live.start_offset().position(), live.next_offset().position()), (1, 2));
    assert_eq!(text(&keeper, "s").await, "01other");
    assert!(!keeper.metadata("s").await.unwrap().closed);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_write_leaves_no_gap() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    keeper.create("s", CreateRequest::text()).await.unwrap();
    let mut live = keeper.append_live("s", LiveAppendRequest::default()).await.unwrap();
    storage.script(|_| Fault::Hold);
    assert!(live.write("one").now_or_never().is_none());
    storage.release_all();
    let error = live.write("two").await.unwrap_err();
    assert!(error.outcome_unknown(), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_writer_waits_for_room() {
    let config = SystemConfig::default().pending_bytes(4096).pending_bytes_per_stream(4096);
    let keeper = Streamkeeper::builder().memory().config(config).start().await.unwrap();
    keeper.create("s", CreateRequest::text()).await.unwrap();
    let mut live = keeper.append_live("s", LiveAppendRequest::default()).await.unwrap();
    let others = keeper.permit(2500).unwrap();
    let mut write = live.write("x".repeat(1000)).boxed();
    assert!((&mut write).now_or_never().is_none());
    drop(others);
    write.await.unwrap();
    // Others that keep the room for too long end it.
    let _others = keeper.permit(2500).unwrap();
    let error = live.write("x".repeat(1000)).await.unwrap_err();
    let overloaded = AppendError::Unavailable(Unavailable::Overloaded);
    assert_eq!(error, LiveAppendError::Append(overloaded));
}

#[tokio::test(start_paused = true)]
async fn a_pipe_passes_everything_on() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("s", CreateRequest::json()).await.unwrap();
    let request = LiveAppendRequest::default().and_close();
    let mut writer = keeper.append_live("s", request).await.unwrap().into_writer();
    let mut reader = keeper.read_raw("s", ReadFrom::Start).await.unwrap();
    let lines: String = (0..5000).map(|number| format!("{{\"n\":{number}}}\n")).collect();
    let written = async {
        writer.write_all(lines.as_bytes()).await.unwrap();
        writer.shutdown().await.unwrap();
    };
    let mut read = String::new();
    let (_, length) = tokio::join!(written, reader.read_to_string(&mut read));
    assert_eq!((length.unwrap(), read), (lines.len(), lines));
}

#[tokio::test(start_paused = true)]
async fn a_reader_of_a_deleted_stream_gets_an_error() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("s", CreateRequest::text().body("half")).await.unwrap();
    let mut reader = keeper.read_raw("s", ReadFrom::Start).await.unwrap();
    let mut half = [0; 4];
    reader.read_exact(&mut half).await.unwrap();
    keeper.delete("s").await.unwrap();
    reader.read_to_end(&mut Vec::new()).await.unwrap_err();
}
