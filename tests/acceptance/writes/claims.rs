//! Claims and notes: a restarted producer learns where to continue.

use serde_json::{Value, json};
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Request, Server, Stream};

const TEXT: &str = "text/plain";

#[tokio::test]
async fn the_newer_writer_continues_at_the_note_and_a_late_claim_changes_nothing() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    let offered = stream.send(&stream.post_claim("job", 0, 0)).await.expect(204);
    let incarnation = stream.head().await;
    assert_eq!(offered.header("stream-incarnation"), incarnation.header("stream-incarnation"));
    assert_eq!(offered.header("producer-note"), Some("0"));
    let first = offered.number("producer-epoch").unwrap();
    let take = stream.post_claim("job", first, 70);
    for _ in 0..2 {
        assert_eq!(stream.send(&take).await.expect(204).number("producer-seq"), Some(70));
    }
    let line = |epoch, seq, note| stream.post("x").producer("job", epoch, seq).note(note);
    stream.send(&line(first, 71, "1")).await.expect(200);
    stream.send(&line(first, 71, "repeated")).await.expect(204);

    let (second, note) = stream.claim("job").await;
    assert_eq!(note.as_deref(), Some("1"));
    stream.send(&line(first, 72, "2")).await.expect_problem(403, "stale_epoch");
    let late = stream.send(&take).await.expect_problem(403, "stale_epoch");
    assert_eq!(late.number("producer-epoch"), Some(second));
    stream.send(&line(second, 1, "2")).await.expect(200);
    stream.send(&stream.post("").producer("job", second, 2).note("2:done")).await.expect(204);
    stream.send(&stream.post_close().producer("job", second, 3)).await.expect(204);

    let closed = stream.send(&stream.post_claim("job", 0, 0)).await.expect(204);
    assert!(closed.closed() && closed.header("producer-epoch").is_none());
    assert_eq!(closed.header("producer-note"), Some("2:done"));
    assert_eq!(stream.text().await, "xx");
}

#[tokio::test]
async fn a_note_outlives_trims_and_erasures_but_not_its_stream() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    for seq in 0..2 {
        stream.send(&stream.post("line\n").producer("job", 0, seq).note("7")).await.expect(200);
    }
    stream.send(&stream.post("line\n").producer("plain", 0, 0)).await.expect(200);
    for change in [("Stream-Erase", "message:1"), ("Stream-Earliest-Offset", "now")] {
        stream.send(&Request::new("PATCH", &stream.path).headers(&[change])).await.expect(200);
    }
    assert_eq!(stream.claim("job").await.1.as_deref(), Some("7"));
    assert_eq!(stream.claim("plain").await.1, None);

    let fork = Stream::fresh(server.address(), TEXT);
    fork.send(&fork.put_fork(&stream)).await.expect(201);
    assert_eq!(fork.claim("job").await.1.as_deref(), Some("0"));
    fork.send(&fork.post("").producer("other", 0, 0).note("3")).await.expect(204);
    fork.delete().await.expect(204);
    fork.send(&fork.post_claim("other", 0, 0)).await.expect_problem(404, "stream_not_found");
    fork.send(&fork.put()).await.expect(201);
    assert_eq!(fork.claim("other").await.1.as_deref(), Some("0"));
}

#[tokio::test]
async fn invalid_claims_and_notes_are_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    let append = || stream.post("x").producer("job", 0, 0);
    let claim = || stream.post_claim("job", 5, 0);
    for (request, code) in [
        (append().note("a b"), "invalid_note"),
        (append().note(&"x".repeat(65)), "invalid_note"),
        (stream.post("x").note("1"), "invalid_note"),
        (append().header("Producer-Claim", "true"), "invalid_claim"),
        (append().header("Producer-Claim", "1"), "invalid_claim"),
        (stream.post("").header("Producer-Claim", "true"), "invalid_claim"),
        (claim().closing(), "invalid_claim"),
        (claim().header("Stream-Seq", "1"), "invalid_claim"),
        (stream.post("x").header("Stream-Append", "live").note("1"), "live_append_with_number"),
    ] {
        stream.send(&request).await.expect_problem(400, code);
    }
    stream.send(&append()).await.expect(200);
    assert_eq!(stream.text().await, "x");
}

#[tokio::test]
async fn a_batch_has_claims_and_notes() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), TEXT).await;
    // A writer that may only append learns the name from its claim.
    let asked = stream.send(&stream.post_claim("job", 0, 0).header("Stream-Batch", "true")).await;
    let name = asked.header("stream-batch-name").unwrap();
    let entry = |epoch: u64, seq: u64, mut more: Value| {
        more["stream"] = json!(name);
        more["producer"] = json!({ "id": "job", "epoch": epoch, "seq": seq });
        more
    };
    let send = async |entries: &[Value]| {
        let batch = Request::new("POST", format!("{MOUNT}/__ds/batch"));
        let batch = batch.content("application/json", json!({ "entries": entries }).to_string());
        let body: Value = serde_json::from_slice(&stream.send(&batch).await.body).unwrap();
        body["results"].as_array().unwrap().clone()
    };
    let claim = || json!({ "claim": true, "note": "0" });
    let epoch = send(&[entry(0, 0, claim())]).await[0]["producerEpoch"].as_u64().unwrap();
    let line = json!({ "contentType": TEXT, "text": "x", "note": "1" });
    let results =
        send(&[entry(epoch, 9, claim()), entry(epoch, 10, line), entry(0, 0, claim())]).await;
    let seen: Vec<_> = results.iter().map(|it| json!([it["status"], it["note"]])).collect();
    assert_eq!(json!(seen), json!([[204, "0"], [200, null], [204, "1"]]));
    assert!(results[0]["incarnation"].is_string());
}

#[tokio::test]
async fn after_a_disk_snapshot_the_writer_fails_and_its_successor_has_the_restored_note() {
    let parent = tempfile::tempdir().unwrap();
    let data = parent.path().join("data");
    let snapshot = parent.path().join("snapshot");
    let start = || {
        let server = Server::start(&["--storage", "log", "--data-dir", data.to_str().unwrap()]);
        let server = server.unwrap();
        (Stream::at(server.address(), format!("{MOUNT}/job"), TEXT), server)
    };
    let (stream, server) = start();
    stream.send(&stream.put()).await.expect(201);
    let (first, _) = stream.claim("job").await;
    stream.send(&stream.post("a").producer("job", first, 1).note("1")).await.expect(200);
    server.kill().unwrap();
    let copied = std::process::Command::new("cp").arg("-a").args([&data, &snapshot]).status();
    assert!(copied.unwrap().success());

    let (stream, server) = start();
    stream.send(&stream.post("b").producer("job", first, 2).note("2")).await.expect(200);
    let (lost, note) = stream.claim("job").await;
    assert_eq!(note.as_deref(), Some("2"));
    server.kill().unwrap();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&snapshot, &data).unwrap();

    let (stream, _server) = start();
    let next = stream.post("c").producer("job", lost, 1).note("3");
    stream.send(&next).await.expect_problem(400, "epoch_not_at_zero");
    let (epoch, note) = stream.claim("job").await;
    assert!(epoch > lost);
    assert_eq!((note.as_deref(), &*stream.text().await), (Some("1"), "a"));
}
