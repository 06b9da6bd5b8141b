//! Finished streams, which event ids leave out: their expiry, and a loss of their end.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper::{AppendRequest, CreateRequest, Streamkeeper};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit_embedded::TestClock;

use super::{Reader, plain};

const JOBS: &str = "offset=-1&prefix=jobs/";
const MINUTE: Duration = Duration::from_secs(60);

async fn serve(dir: &Path, clock: &TestClock) -> (Streamkeeper, SocketAddr) {
    let keeper = Streamkeeper::builder().log(dir).clock(clock.clone()).start().await.unwrap();
    let streams = streamkeeper_http::StreamService::open(keeper.clone(), Default::default());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let serving = axum::serve(listener, axum::Router::new().nest_service(MOUNT, streams));
    tokio::spawn(async move { serving.await.unwrap() });
    (keeper, address)
}

/// Continues a reader until it is up to date.
async fn catch_up(address: SocketAddr, id: &mut String) -> Vec<Value> {
    let mut reader = Reader::open(address, JOBS, id).await;
    let updates = reader.updates().await;
    *id = reader.id;
    updates
}

#[tokio::test]
async fn a_reader_keeps_only_unfinished_streams_from_expiring() {
    let dir = tempfile::tempdir().unwrap();
    let clock = TestClock::following_tokio(1_800_000_000_000);
    let (keeper, address) = serve(dir.path(), &clock).await;
    let job = CreateRequest::text().body("x").ttl(Duration::from_secs(100));
    keeper.create("jobs/running", job.clone()).await.unwrap();
    keeper.create("jobs/finished", job.closed()).await.unwrap();
    let mut id = String::new();
    for _ in 0..3 {
        catch_up(address, &mut id).await;
        clock.advance(MINUTE);
    }
    assert!(keeper.metadata("jobs/running").await.is_ok());
    assert!(keeper.metadata("jobs/finished").await.is_err());
}

#[tokio::test]
async fn a_finished_stream_is_reported_again_only_if_its_end_was_lost() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data");
    let clock = TestClock::following_tokio(1_800_000_000_000);
    let (keeper, _) = serve(&data, &clock).await;
    let job = |number| keeper.create(format!("jobs/{number}"), CreateRequest::text().closed());
    futures::future::try_join_all((0..320).map(job)).await.unwrap();
    keeper.create("jobs/late", CreateRequest::text().body("kept")).await.unwrap();
    keeper.shutdown(MINUTE).await;
    for snapshot in ["open", "rerun"] {
        let mut copy = Command::new("cp");
        assert!(
            copy.arg("-a").arg(&data).arg(dir.path().join(snapshot)).status().unwrap().success()
        );
    }

    let (keeper, address) = serve(&data, &clock).await;
    keeper.append("jobs/late", AppendRequest::text("lost").and_close()).await.unwrap();
    clock.advance(MINUTE);
    let mut id = String::new();
    // The messages of each run are an update of their own.
    assert_eq!(catch_up(address, &mut id).await.len(), 322);
    assert!(id.len() < 30, "a stream that was written across a restart is finished too: {id}");
    keeper.shutdown(MINUTE).await;

    let replaced = json!({"stream": "jobs/late", "status": "replaced"});
    let again = json!({"stream": "jobs/late", "text": "again", "status": "closed"});
    for (name, expected) in
        [("data", vec![]), ("open", vec![replaced.clone()]), ("rerun", vec![replaced, again])]
    {
        let (keeper, address) = serve(&dir.path().join(name), &clock).await;
        if name == "rerun" {
            keeper.append("jobs/late", AppendRequest::text("again").and_close()).await.unwrap();
        }
        let mut id = id.clone();
        let updates = catch_up(address, &mut id).await;
        assert_eq!(updates.into_iter().map(plain).collect::<Vec<_>>(), expected, "{name}");
        assert_eq!(catch_up(address, &mut id).await, [] as [Value; 0], "{name}");
        keeper.shutdown(MINUTE).await;
    }
}
