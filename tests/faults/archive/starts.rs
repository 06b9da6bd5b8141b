//! Starts that could destroy an archive, and what a server reports about its own.

use std::time::Duration;

use streamkeeper_archive::testing::{Effect, Fault, S3Server};
use streamkeeper_testkit::rig::{self, Signal};
use streamkeeper_testkit::{Request, Response};
use tokio::time::{Instant, timeout};

use crate::archive::place::{self, Place, URL, fails, send, succeeds, until};
use crate::crash::server::CheckedServer;

async fn append(server: &CheckedServer, text: &str) -> Response {
    place::append(server, "greetings", text).await
}

async fn wait_for(server: &CheckedServer, path: &str, status: u16, part: &str) {
    until(&format!("{path} with {status} and {part}"), async || {
        let found = send(server, Request::new("GET", path)).await;
        found.status == status && String::from_utf8_lossy(&found.body).contains(part)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_archive_has_one_server() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    assert_eq!(append(&first, "hello").await.status, 204);
    place.caught_up("first").await;

    let refused = place.start("empty", &store, &[]).expect_err("the archive has a log");
    assert!(refused.contains("--archive-restore"), "{refused}");
    assert!(!place.path("empty/FORMAT").exists(), "no log was begun");
    let other = place.start_plain("other", &store, &[]);
    let other = other.expect("a server without an archive");
    append(&other, "other").await;
    other.terminate().expect("a clean end");
    let refused = place.start("other", &store, &[]).expect_err("the archive has another log");
    assert!(refused.contains("--archive-take-over"), "{refused}");

    // A server that has only stored its retention rules leaves a directory without streams.
    let unused = place.start_plain("second", &store, &["--retention-rule", "max-age=1d:logs/"]);
    unused.expect("a server without an archive").terminate().expect("a clean end");
    let second = place.start("second", &store, &["--archive-restore"]).expect("a restored server");
    let read = send(&second, Request::stream("GET", "greetings?offset=-1")).await;
    assert_eq!(read.body, b"hello");
    // The first server notices it with its next step.
    append(&first, "lost").await;
    wait_for(&first, "/readyz", 503, "storage_fenced").await;
    let refused = append(&first, "refused").await;
    assert!(refused.summary().contains("storage_fenced"), "{}", refused.summary());
    assert_eq!(append(&second, " again").await.status, 204);
    second.terminate().expect("a clean end");
    let second = place.start("second", &store, &[]).expect("the owner of the archive");
    assert_eq!(
        send(&second, Request::stream("GET", "greetings?offset=-1")).await.body,
        b"hello again"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_is_reported_and_delays_no_append() {
    let store = S3Server::start();
    let place = Place::new();
    let server = place.start("data", &store, &["--archive-max-lag", "500ms"]).expect("a server");
    store.inject(Fault::new("/bucket", u32::MAX, Effect::Refuse(503, "SlowDown")));
    // A busy machine delays some appends, but waiting for the archive would delay all.
    until("an append without a delay", async || {
        let begun = Instant::now();
        assert_eq!(append(&server, "hello").await.status, 204);
        begun.elapsed() < Duration::from_secs(5)
    })
    .await;
    wait_for(&server, "/readyz", 503, "archive_behind").await;
    wait_for(&server, "/healthz", 200, "archive_behind").await;
    store.heal();
    wait_for(&server, "/readyz", 200, "\"warnings\":[]").await;
    server.terminate().expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_log_is_begun_while_the_store_does_not_answer() {
    let store = S3Server::start();
    let place = Place::new();
    store.inject(Fault::new("/bucket", 8, Effect::Cut));
    place.start("data", &store, &[]).expect("a server, after the store has answered");
    // The requests that failed asked for the archive, and nothing was written before the answer.
    let requests = store.take_requests();
    let written = requests.iter().position(|request| request.starts_with("PUT"));
    assert!(written.is_some_and(|at| at > 8), "{requests:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_start_that_fails_on_its_own_machine_writes_nothing() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("first", &store, &[]).expect("a server");
    append(&first, "hello").await;
    first.terminate().expect("a clean end");
    let names = store.names();

    let missing = place.text("missing/socket");
    let flags = ["--archive-restore", "--listen-unix", &missing];
    let refused = place.start("second", &store, &flags).expect_err("it cannot listen");
    assert!(refused.contains("cannot listen"), "{refused}");
    std::fs::create_dir(place.path("third")).unwrap();
    std::os::unix::fs::symlink("nowhere", place.path("third/restoring")).unwrap();
    let refused = place.start("third", &store, &["--archive-restore"]).expect_err("no directory");
    assert!(refused.contains("restoring"), "{refused}");
    assert_eq!(store.names(), names);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stop_that_leaves_data_unarchived_is_a_failure() {
    let store = S3Server::start();
    let place = Place::new();
    let flags = ["--shutdown-timeout", "2s"];
    let server = place.start("data", &store, &flags).expect("a server");
    store.inject(Fault::new("/bucket", u32::MAX, Effect::Refuse(503, "SlowDown")));
    append(&server, "hello").await;
    assert_eq!(server.terminate().expect("an end").code(), Some(1));
    store.heal();
    let server = place.start("data", &store, &[]).expect("a server");
    assert!(server.terminate().expect("an end").success());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_signal_ends_the_wait_for_the_store() {
    let store = S3Server::start();
    let place = Place::new();
    store.inject(Fault::new("/bucket", u32::MAX, Effect::Cut));
    for signal in [Signal::TERM, Signal::INT] {
        let mut waiting = place.spawn("data", &store, &[]);
        store.take_requests();
        until("a request", async || !store.take_requests().is_empty()).await;
        rig::signal(waiting.id().unwrap(), signal).unwrap();
        let status = timeout(Duration::from_secs(60), waiting.wait()).await.expect("an end");
        assert!(status.unwrap().success());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_takes_longer_than_the_interval_is_reported() {
    let store = S3Server::start();
    let place = Place::new();
    let plain = place.start_plain("data", &store, &[]).expect("a server");
    append(&plain, "hello").await;
    plain.terminate().expect("a clean end");
    store.inject(Fault::new("PUT /bucket/archive/cuts", u32::MAX, Effect::Hang));
    let server = place.start("data", &store, &[]).expect("a server");
    wait_for(&server, "/readyz", 200, "archive_behind").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damage_is_found_by_the_command_and_reported_by_the_server() {
    let store = S3Server::start();
    let place = Place::new();
    let first = place.start("data", &store, &[]).expect("a server");
    append(&first, "hello").await;
    first.terminate().expect("a clean end");
    let times = succeeds(&store, &["restore", "--verify", URL]);
    assert!(times.lines().count() == 1 && times.contains("Z to 2"), "{times}");
    store.replace("archive/steps/0000000000000001", None);
    let said = fails(&store, &["restore", "--verify", URL]);
    assert!(said.contains("steps/0000000000000001: the object is missing"), "{said}");

    let server = place.start("data", &store, &[]).expect("a server");
    wait_for(&server, "/readyz", 200, "archive_damaged").await;
    assert_eq!(place.metric("data", "streamkeeper_archive_damaged_objects").await, 1.0);
    place.caught_up("data").await;
    let said = succeeds(&store, &["restore", URL, &place.text("restored")]);
    assert!(said.contains("1 stream, 1 message:"), "{said}");
}

#[test]
fn a_configuration_with_an_archive_is_checked_without_a_request() {
    let store = S3Server::start();
    let place = Place::new();
    let dir = place.text("data");
    let check =
        ["config", "check", "--listen", "127.0.0.1:0", "--data-dir", &dir, "--archive", URL];
    succeeds(&store, &[&check[..], &["--archive-restore", "--local-bytes", "1GB"]].concat());
    let invalid =
        place::program(&store).env("AWS_ENDPOINT_URL", "127.0.0.1:1").args(check).output();
    let said = String::from_utf8(invalid.unwrap().stderr).unwrap();
    assert!(said.contains("AWS_ENDPOINT_URL is invalid"), "{said}");
    assert_eq!(store.take_requests(), Vec::<String>::new());
}
