//! A server whose history is larger than `--local-bytes`.

use streamkeeper_archive::testing::{Effect, Fault, S3Server};
use streamkeeper_testkit::{Client, Request, spawn};

use crate::archive::place::{Place, URL, append, bytes_in, fails, read_all, send, succeeds, until};

const LIMIT: u64 = 1 << 20;
const TIERED: &str = "--local-bytes=1MiB";

/// Leaves the data directory `data` with a stream of three times the limit. Returns its content.
///
/// That directory may contain the oldest message again, in its cache or after a merge. A test that
/// must read from the store therefore restores into a new directory.
async fn write_history(store: &S3Server, place: &Place) -> Vec<u8> {
    let server = place.start("data", store, &[TIERED]).expect("a server");
    let messages: Vec<_> = (0..48).map(|number| vec![number; 64 << 10]).collect();
    for message in &messages {
        assert_eq!(append(&server, "long", message.clone()).await.status, 204);
    }
    until("the limit", async || {
        let offloaded = place.metric("data", "streamkeeper_archive_offloaded_bytes").await;
        let local = place.metric("data", "streamkeeper_archive_local_bytes").await;
        offloaded >= (2 * LIMIT) as f64 && local <= LIMIT as f64
    })
    .await;
    server.terminate().expect("a clean end");
    messages.concat()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_server_serves_more_history_than_it_restores() {
    let store = S3Server::start();
    let place = Place::new();
    let content = write_history(&store, &place).await;
    let server = place.start("new", &store, &[TIERED, "--archive-restore"]).expect("a server");
    assert!(read_all(&mut Client::new(server.address), "long").await == content);
    assert!(bytes_in(&place.path("new/filed")) < 2 * LIMIT);
    assert!(place.metric("new", "streamkeeper_archive_cache_bytes").await > 0.0);
    server.terminate().expect("a clean end");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_of_the_history_get_503_and_delay_nothing_else() {
    let store = S3Server::start();
    let place = Place::new();
    write_history(&store, &place).await;
    let flags = [TIERED, "--archive-restore", "--archive-reads=1"];
    let server = place.start("restored", &store, &flags).expect("a server");
    let is_refused = async || {
        // Another page than that of the waiting read below, which an equal read would join.
        let read = send(&server, Request::stream("GET", "long?offset=-1&page-size=4096")).await;
        assert_eq!((read.status, read.header("retry-after")), (503, Some("1")));
        assert!(read.summary().contains("storage_unavailable"), "{}", read.summary());
    };
    store.inject(Fault::new("GET /bucket/archive/filed", u32::MAX, Effect::Cut));
    is_refused().await;

    store.heal();
    store.inject(Fault::new("GET /bucket/archive/filed", u32::MAX, Effect::Hang));
    let mut client = Client::new(server.address);
    let waiting =
        spawn(async move { client.send(&Request::stream("GET", "long?offset=-1")).await });
    let reads = "streamkeeper_archive_reads_waiting";
    until("the first read", async || place.metric("restored", reads).await == 1.0).await;
    is_refused().await;
    let busy = "streamkeeper_archive_read_failures_total{cause=\"busy\"}";
    assert_eq!(place.metric("restored", busy).await, 1.0);
    let tail = send(&server, Request::stream("HEAD", "long")).await.next_offset();
    assert_eq!(append(&server, "long", "new").await.status, 204);
    assert_eq!(
        send(&server, Request::stream("GET", &format!("long?offset={tail}"))).await.body,
        b"new"
    );
    assert_eq!(send(&server, Request::new("GET", "/readyz")).await.status, 200);
    waiting.abort();
    server.kill().expect("no damage");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_reads_from_a_hanging_archive_fail_together_and_delay_no_local_one() {
    const PHOTOS: usize = 9;
    // Two of them take all memory for loads.
    let photo = vec![7; 9 << 20];
    let store = S3Server::start();
    let place = Place::new();
    let server = place.start("data", &store, &[TIERED]).expect("a server");
    for name in (0..PHOTOS).map(|number| number.to_string()).chain(["last".to_owned()]) {
        assert_eq!(append(&server, &name, photo.clone()).await.status, 204);
    }
    let offloaded = async || place.metric("data", "streamkeeper_archive_offloaded_bytes").await;
    until("the limit", async || offloaded().await >= (PHOTOS * photo.len()) as f64).await;
    server.terminate().expect("a clean end");
    // With large segments, a new message remains in the journal.
    let flags = ["--archive", URL, TIERED, "--archive-restore", "--tail-cache=0"];
    let server = place.start_plain("restored", &store, &flags).expect("a server");
    assert_eq!(append(&server, "local", photo.clone()).await.status, 204);

    store.inject(Fault::new("GET /bucket/archive/filed", u32::MAX, Effect::Hang));
    let read = |number: usize| {
        let mut client = Client::new(server.address);
        spawn(async move { client.send(&Request::stream("GET", &number.to_string())).await })
    };
    let reads: Vec<_> = (0..PHOTOS).map(read).collect();
    let waiting = async || place.metric("restored", "streamkeeper_archive_reads_waiting").await;
    until("the first reads", async || waiting().await >= 2.0).await;
    assert!(send(&server, Request::stream("GET", "local")).await.body == photo);
    assert!(!reads.iter().any(|read| read.is_finished()));
    for read in reads {
        read.await.unwrap().expect("a response").expect_problem(503, "storage_unavailable");
    }
    let timeouts = "streamkeeper_archive_read_failures_total{cause=\"timeout\"}";
    assert!(place.metric("restored", timeouts).await <= 4.0, "the reads have failed in turn");

    store.heal();
    let is_served = async || send(&server, Request::stream("GET", "0")).await.body == photo;
    until("the archive's return", is_served).await;
    server.kill().expect("no damage");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_object_is_read_again_after_it_was_put_back() {
    let store = S3Server::start();
    let place = Place::new();
    let content = write_history(&store, &place).await;
    let server = place.start("restored", &store, &[TIERED, "--archive-restore"]).expect("a server");
    let names = store.names().into_iter().filter(|name| name.contains("/filed/"));
    let objects: Vec<_> = names.filter_map(|name| Some((store.object(&name)?, name))).collect();
    for (object, name) in &objects {
        store.replace(name, Some(object.iter().map(|byte| !byte).collect()));
    }
    let read = send(&server, Request::stream("GET", "long?offset=-1")).await;
    assert!(read.summary().contains("corrupt"), "{}", read.summary());
    objects.into_iter().for_each(|(object, name)| store.replace(&name, Some(object)));
    // A damaged piece that was read ahead may fail one more read.
    until("the repair", async || {
        send(&server, Request::stream("GET", "long?offset=-1")).await.body == content[..64 << 10]
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_reaches_the_archive_and_its_history() {
    let store = S3Server::start();
    let place = Place::new();
    let mut content = write_history(&store, &place).await;
    let server = place.start("restored", &store, &[TIERED, "--archive-restore"]).expect("a server");
    // One of the messages is only in the archive, and the other one is in the journal.
    append(&server, "long", "a secret").await;
    let erase = || Request::stream("PATCH", "long").header("Stream-Erase", "message:1, message:48");
    store.inject(Fault::new("GET /bucket/archive/filed", u32::MAX, Effect::Cut));
    assert_eq!(send(&server, erase()).await.status, 503);
    store.heal();
    store.inject(Fault::new("PUT /bucket/archive/cuts", u32::MAX, Effect::Cut));
    assert_eq!(send(&server, erase()).await.status, 200);
    let bytes = "streamkeeper_archive_lag_bytes";
    until("the journal", async || place.metric("restored", bytes).await == 0.0).await;
    assert!(place.metric("restored", "streamkeeper_archive_lag_seconds").await > 0.0);
    store.heal();
    place.caught_up("restored").await;
    drop(server);

    let flags = [TIERED, "--archive-restore", "--archive-history=1s"];
    let server = place.start("new", &store, &flags).expect("a server");
    content[64 << 10..128 << 10].fill(0);
    content.extend([0; 8]);
    assert!(read_all(&mut Client::new(server.address), "long").await == content);
    let erased = "\u{1}".repeat(1000);
    until("the deletion", async || !store.contains("a secret") && !store.contains(&erased)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_stream_is_erased_in_the_archive_and_its_cache() {
    erase_deleted_in_the_archive("ada").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_is_erased_in_the_archive_and_its_cache() {
    erase_deleted_in_the_archive("?prefix=ad").await;
}

async fn erase_deleted_in_the_archive(target: &str) {
    let store = S3Server::start();
    let place = Place::new();
    let server = place.start("data", &store, &[TIERED]).expect("a server");
    append(&server, "ada", "a secret").await;
    server.terminate().expect("a clean end");
    let content = write_history(&store, &place).await;
    let server = place.start("data", &store, &[TIERED, "--archive-history=1s"]).expect("a server");
    assert!(read_all(&mut Client::new(server.address), "ada").await == b"a secret");
    let cached = async || place.metric("data", "streamkeeper_archive_cache_bytes").await;
    until("the cache", async || cached().await > 0.0).await;
    assert_eq!(send(&server, Request::stream("DELETE", "ada")).await.status, 204);
    let erase = Request::stream("PATCH", target).header("Stream-Erase", "deleted");
    assert_eq!(send(&server, erase).await.status, 200);
    until("the deletion", async || !store.contains("a secret") && cached().await == 0.0).await;
    assert!(read_all(&mut Client::new(server.address), "long").await == content);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tools_refuse_the_directory_and_name_the_way_to_a_complete_one() {
    let store = S3Server::start();
    let place = Place::new();
    write_history(&store, &place).await;
    let data = place.text("data");
    let copy = place.text("copy");
    for said in [
        place.start_plain("data", &store, &[]).expect_err("a server without the archive"),
        fails(&store, &["log", "check", &data]),
        fails(&store, &["log", "check", &data, "--repair"]),
        fails(&store, &["log", "export", &data]),
        fails(&store, &["backup", &data, &copy]),
        fails(&store, &["backup", &data, "s3://bucket/other"]),
    ] {
        assert!(said.contains("only in its archive") && said.contains("restore URL DIR"), "{said}");
    }
    let other = ["--archive", "s3://bucket/other", "--archive-take-over"];
    let said = place.start_plain("data", &store, &other).expect_err("another archive");
    assert!(said.contains("this archive lacks it"), "{said}");
    let said = succeeds(&store, &["restore", URL, &copy]);
    assert!(said.contains("48 messages: clean"), "{said}");
}
