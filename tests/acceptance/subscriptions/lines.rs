//! Batches of text end with a line: `whole-lines=true`, and the batches in grants.

use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::json;
use streamkeeper_testkit::shared::{LONG_TIMEOUTS, Shared};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Holder, Server, Stream, Subscription, eventually, rig};

const TEXT: &str = "text/plain";

/// The number of bytes by which a line can continue after a page.
const MAX_LINE: usize = 1 << 20;

async fn fill(stream: &Stream, messages: impl IntoIterator<Item = impl AsRef<[u8]>>) {
    stream.send(&stream.put()).await.expect(201);
    for message in messages {
        stream.append(message.as_ref()).await;
    }
}

/// Reads all pages of whole lines.
async fn pages(stream: &Stream, size: usize) -> Vec<String> {
    let mut pages = Vec::new();
    let mut offset = "-1".to_owned();
    loop {
        let get = stream.get(&format!("offset={offset}&page-size={size}&whole-lines=true"));
        let page = stream.send(&get.header("Accept-Encoding", "gzip")).await.expect(200);
        assert!(!page.body.is_empty(), "nothing at {offset}");
        pages.push(page.text());
        if page.up_to_date() {
            return pages;
        }
        offset = page.next_offset().to_string();
    }
}

#[tokio::test]
async fn a_log_that_is_cut_anywhere_is_read_in_lines_from_memory_and_from_files() {
    let dir = tempfile::tempdir().unwrap();
    let start = || Server::start(&["--data-dir", dir.path().to_str().unwrap()]).unwrap();
    let mut server = start();
    let mut logs = Vec::new();
    let mut rng = SmallRng::seed_from_u64(rig::seed());
    // The usual size of a message.
    for scale in [3, 40, 5_000, 150_000] {
        let mut log = String::new();
        while log.len() < 16 * scale {
            let longest = *[0, 80, 80, 2 * scale].choose(&mut rng).unwrap();
            let letter = rng.random_range('a'..='z').to_string();
            log += &(letter.repeat(rng.random_range(0..=longest.min(2 * scale))) + "\n");
        }
        log += "the end has no line break";
        let mut rest = log.as_bytes();
        let cut = || rest.split_off(..rng.random_range(1..2 * scale).min(rest.len()));
        let messages: Vec<_> = std::iter::from_fn(cut).take_while(|it| !it.is_empty()).collect();
        let stream = Stream::fresh(server.address(), TEXT);
        fill(&stream, messages).await;
        logs.push((stream, log, scale));
    }
    for restarts in [false, true] {
        if restarts {
            server.kill().unwrap();
            server = start();
        }
        for (stream, log, scale) in &mut logs {
            stream.address = server.address();
            for size in [2, 2 * *scale, 9 * *scale] {
                let pages = pages(stream, size).await;
                assert!(pages.concat() == *log, "other text, with {scale} and {size}");
                for page in &pages[..pages.len() - 1] {
                    let before_last_line = page.strip_suffix('\n').unwrap().rfind('\n');
                    assert!(before_last_line.unwrap_or(0) <= size.max(2 * *scale));
                }
            }
        }
    }
}

#[tokio::test]
async fn a_line_is_cut_only_beyond_the_limit() {
    let server = Shared::with(LONG_TIMEOUTS);
    for (length, is_whole) in [(MAX_LINE - 1, true), (MAX_LINE, false)] {
        let stream = Stream::fresh(server.address(), TEXT);
        fill(&stream, ["ab", &"c".repeat(length), "\nnext\n"]).await;
        assert_eq!(pages(&stream, 2).await[0].ends_with('\n'), is_whole);
    }
}

#[tokio::test]
async fn single_messages_other_types_and_ordinary_reads_are_not_fitted_to_lines() {
    let server = Shared::with(LONG_TIMEOUTS);
    let messages = ["1\n2", "3\n4", "5\n"];
    for (content_type, size, expected) in [
        ("Text/CSV; charset=utf-8", 3, ["1\n23\n", "45\n"].as_slice()),
        ("application/x-ndjson", 3, &["1\n23\n", "45\n"]),
        (TEXT, 1, &messages),
        ("text/plain; charset=UTF-16LE", 3, &messages),
        ("application/octet-stream", 3, &messages),
    ] {
        let stream = Stream::fresh(server.address(), content_type);
        fill(&stream, messages).await;
        assert_eq!(pages(&stream, size).await, expected, "{content_type}");
        assert_eq!(stream.read("page-size=3").await.text(), messages[0]);
    }
}

#[tokio::test]
async fn a_grant_omits_a_batch_that_begins_or_ends_inside_a_line() {
    let server = Shared::with(LONG_TIMEOUTS);
    let subscription = Subscription::pull_wake(server.address(), 600_000).await;
    let path = format!("{MOUNT}/{}", subscription.stream("log"));
    let stream = Stream::at(server.address(), path, TEXT);
    fill(&stream, ["a\nb", "c\nd\n", "e\n", "f"]).await;
    let mut worker = Holder::new(&subscription, "w");
    for (text, is_in_grant) in [("a\nbc\n", false), ("d\n", false), ("e\n", true), ("f", true)] {
        // A busy server omits any batch, and a repeated grant can have it.
        eventually("the batch", async || {
            let hold = worker.next(json!({"page_size": 2, "after": 0})).await;
            assert!(hold.get("batch").is_none_or(|batch| is_in_grant && batch["body"] == text));
            hold.get("batch").is_some() == is_in_grant
        })
        .await;
        let hold = worker.next(json!({"after": 0})).await;
        let offset = hold["offset"].as_str().unwrap();
        let read = stream.read(&format!("offset={offset}&page-size=2&whole-lines=true")).await;
        assert_eq!(read.text(), text);
        worker.finish(&hold, &read.next_offset()).await;
    }
}
