//! Data directories of earlier releases can be opened completely: the server gives every response
//! that the release has recorded.
//!
//! `data/` has an archive for each version of the stored data: log directories, and JSON files
//! with the recorded requests and responses. The clock of the test servers shows the time at which
//! the archive was written, so that nothing expires.
//!
//! `STREAMKEEPER_RECORD=NAME cargo test --workspace --test releases
//! present_build_records` writes the archive `data/data-NAME.tar.gz`. Do so whenever
//! stored data changes.

mod answers;
mod holds;
mod notes;
mod sample;
mod server;
mod with_archives;

use std::fs;
use std::io::BufReader;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use streamkeeper_storage_log::{Repair, check, import};
use streamkeeper_testkit::Request;
use tempfile::TempDir;

use self::server::Server;

const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/releases/data");

/// An archive, unpacked.
struct Stored {
    dir: PathBuf,
    _parent: TempDir,
}

impl Stored {
    fn unpack(name: &str) -> Self {
        let parent = tempfile::tempdir().unwrap();
        let archive = format!("{DATA}/data-{name}.tar.gz");
        tar(&["-xzf", &archive, "-C", parent.path().to_str().unwrap()]);
        Self { dir: parent.path().join(format!("data-{name}")), _parent: parent }
    }

    fn answers(&self, of: &str) -> Value {
        serde_json::from_slice(&fs::read(self.dir.join(format!("{of}.json"))).unwrap()).unwrap()
    }

    /// Opens a directory, and repeats all recorded requests.
    async fn holds(&self, directory: &str, answers: &str) {
        let dir = self.dir.join(directory);
        let mut recorded = self.answers(answers);
        if directory == "imported" {
            // An export does not have the revision that entity tags get after an erasure.
            let text = recorded.to_string();
            let after = text.split(":r").skip(1);
            let mut numbers = after.filter_map(|rest| Some(rest.split_once("\\\"")?.0));
            if let Some(number) = numbers.find(|number| number.parse::<u64>().is_ok()) {
                recorded = text.replace(&format!(":r{number}\\\""), "\\\"").parse().unwrap();
            }
        }
        let looked_at = check(&dir, Repair::Nothing, &mut |_, _| {}).unwrap();
        assert!(looked_at.is_clean(), "{directory}: {:#?}", looked_at.findings);
        // A start after the last append applies retention at once, but the recording precedes that.
        // So the clock must not reach that append during a slow start.
        let mut server = Server::open(&dir, written_at(&recorded) - 60_000).await;
        let asked = recorded["answers"].as_array().unwrap().len();
        let wrong = answers::compare(&mut server.connection, &recorded).await;
        assert!(
            wrong.is_empty(),
            "{directory}: {} of {asked}: {:#?}",
            wrong.len(),
            &wrong[..wrong.len().min(20)]
        );
        assert!(asked > 100, "{directory}: only {asked} answers were recorded");
        messages_have_numbers(&mut server).await;
        producers_go_on(&mut server).await;
    }

    /// Checks that every message that was acknowledged before a `kill -9` exists once.
    async fn has_all_that_was_acknowledged(&self, directory: &str) {
        let recorded = self.answers(directory);
        let mut server = Server::open(&self.dir.join(directory), written_at(&recorded)).await;
        let acknowledged = recorded["acked"].as_object().unwrap();
        assert!(!acknowledged.is_empty());
        for (name, offsets) in acknowledged {
            let offsets = offsets.as_array().unwrap();
            let writer = name.split('/').nth(1).unwrap();
            let message = |number: usize| format!("{writer}:{number};{}\n", "x".repeat(3000));
            let text = server.read(name, "-1").await;
            let count = text.lines().count();
            // One more message may have been written without a response.
            assert!((offsets.len()..=offsets.len() + 1).contains(&count), "{name}: {count}");
            assert_eq!(text, (0..count).map(message).collect::<String>(), "{name}");
            let second = server.read(name, offsets[0].as_str().unwrap()).await;
            assert!(second.starts_with(&message(1)), "{name}: a saved offset");
            let again =
                server.append(name, "text/plain", "again", ("w", 0, offsets.len() as u64 - 1));
            assert_eq!(again.await.status, 204, "{name}: a repeated append is recognized");
        }
    }
}

/// Milliseconds since 1970.
fn written_at(recorded: &Value) -> i64 {
    (recorded["written_at"].as_f64().unwrap() * 1000.0) as i64
}

fn tar(arguments: &[&str]) {
    let output = Command::new("tar").args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// The stream `prod/a` of each archive knows the producer `till-1` with epoch 3 and sequence number
/// 1.
async fn producers_go_on(server: &mut Server) {
    for (what, epoch, sequence, status) in [
        ("repeated", 3, 1, 204),
        ("stale", 0, 7, 403),
        ("a gap", 3, 3, 409),
        ("the next", 3, 2, 200),
    ] {
        let answer =
            server.append("prod/a", "application/json", "1", ("till-1", epoch, sequence)).await;
        assert_eq!(answer.status, status, "{what}: {answer:?}");
    }
    // From format 5 on, archives have producers whose notes are their ids.
    if server.names().await.iter().any(|name| name == "prod/noted") {
        for id in ["compacted", "journaled"] {
            let ask = Request::new("POST", server::path_of("prod/noted")).producer(id, 0, 0);
            let answer = server.send(&ask.header("Producer-Claim", "true")).await;
            assert_eq!(answer.header("producer-note"), Some(id));
        }
    }
}

/// The messages of older versions have numbers, too.
async fn messages_have_numbers(server: &mut Server) {
    let mut checked = 0;
    for name in server.names().await {
        let path = server::path_of(&name);
        let mut read = async |offset: &str| {
            let target = format!("{path}?offset={offset}&page-size=1&message-offsets=false");
            server.send(&Request::new("GET", target)).await
        };
        let first = read("message:0").await;
        let mut number = match first.header("stream-earliest-message") {
            Some(earliest) => earliest.parse::<u64>().unwrap(),
            // A deleted stream with forks.
            None if first.status == 410 => continue,
            None => 0,
        };
        let mut offset = "-1".to_owned();
        for _ in 0..20 {
            let expected = read(&offset).await.expect(200);
            let found = read(&format!("message:{number}")).await.expect(200);
            assert_eq!(found.body, expected.body, "{name}: message {number}");
            assert_eq!(found.next_offset(), expected.next_offset(), "{name}: message {number}");
            checked += 1;
            if expected.up_to_date() {
                break;
            }
            (offset, number) = (expected.next_offset().to_string(), number + 1);
        }
    }
    assert!(checked > 50, "only {checked} messages");
}

fn import_of(stored: &Stored) {
    let mut lines = BufReader::new(fs::File::open(stored.dir.join("ordered.jsonl")).unwrap());
    import(&mut lines, &stored.dir.join("imported"), false, &mut |_, _| {}).unwrap();
}

#[tokio::test]
async fn a_directory_of_749bce9_opens_completely() {
    let stored = Stored::unpack("749bce9");
    stored.holds("ordered", "ordered").await;
    stored.holds("killed", "killed").await;
    stored.has_all_that_was_acknowledged("burst").await;
}

#[tokio::test]
async fn an_export_of_749bce9_is_imported_completely() {
    let stored = Stored::unpack("749bce9");
    import_of(&stored);
    stored.holds("imported", "ordered").await;
}

#[tokio::test]
async fn a_directory_of_853dfe1_opens_completely() {
    let stored = Stored::unpack("853dfe1");
    stored.holds("ordered", "ordered").await;
    stored.holds("killed", "killed").await;
    stored.has_all_that_was_acknowledged("burst").await;
}

#[tokio::test]
async fn an_export_of_853dfe1_is_imported_completely() {
    let stored = Stored::unpack("853dfe1");
    import_of(&stored);
    stored.holds("imported", "ordered").await;
}

#[tokio::test]
async fn a_directory_of_format_2_opens_completely() {
    let stored = Stored::unpack("format-2");
    let format = fs::read_to_string(stored.dir.join("ordered/FORMAT")).unwrap();
    assert_eq!(format, "streamkeeper-log 2\n");
    import_of(&stored);
    stored.holds("ordered", "ordered").await;
    stored.holds("imported", "ordered").await;
}

#[tokio::test]
async fn a_directory_of_format_3_opens_completely() {
    let stored = Stored::unpack("format-3");
    let format = fs::read_to_string(stored.dir.join("ordered/FORMAT")).unwrap();
    assert_eq!(format, "streamkeeper-log 3\n");
    import_of(&stored);
    stored.holds("ordered", "ordered").await;
    stored.holds("imported", "ordered").await;
}

/// The current build also passes this test with its own data. Writes an archive if the variable is
/// set.
#[tokio::test]
async fn the_present_build_records_what_it_stores() {
    let parent = tempfile::tempdir().unwrap();
    let name = std::env::var("STREAMKEEPER_RECORD").ok();
    let folder = format!("data-{}", name.as_deref().unwrap_or("present"));
    let stored = Stored { dir: parent.path().join(&folder), _parent: parent };
    let ordered = stored.dir.join("ordered");
    // 2026-12-23
    let written_at = 1_798_000_000_000;
    let mut server = Server::open(&ordered, written_at).await;
    sample::write(&mut server).await;
    server.close().await;
    // Writes more data, so that one part is compacted and the other in the journal.
    let mut server = Server::open(&ordered, written_at).await;
    sample::write_more(&mut server).await;
    let mut recorded = answers::record(&mut server).await;
    recorded["written_at"] = json!(written_at / 1000);
    server.close().await;
    fs::write(stored.dir.join("ordered.json"), recorded.to_string()).unwrap();
    let mut lines = fs::File::create(stored.dir.join("ordered.jsonl")).unwrap();
    streamkeeper_storage_log::export(&ordered, "", &mut lines, &mut |_, _| {}).unwrap();
    if let Some(name) = name {
        let parent = stored.dir.parent().unwrap();
        let archive = format!("{DATA}/data-{name}.tar.gz");
        tar(&["-czf", &archive, "-C", parent.to_str().unwrap(), &folder]);
    }
    import_of(&stored);
    stored.holds("ordered", "ordered").await;
    stored.holds("imported", "ordered").await;
}

/// New streams cannot have such names, but existing ones still support all requests.
#[tokio::test]
async fn streams_with_invisible_characters_in_their_names_are_served() {
    let stored = Stored::unpack("853dfe1");
    let mut server =
        Server::open(&stored.dir.join("ordered"), written_at(&stored.answers("ordered"))).await;
    let names = server.names().await;
    let invisible = ['\u{ad}', '\u{200c}', '\u{200d}', '\u{202e}', '\u{feff}'];
    let odd: Vec<_> = names.iter().filter(|name| name.contains(invisible)).collect();
    assert!(odd.len() >= 5, "{odd:?}");
    for name in odd {
        let path = server::path_of(name);
        let found = server.send(&Request::new("HEAD", &path)).await;
        assert_eq!(found.status, 200, "{name:?}");
        let content_type = found.header("content-type").unwrap();
        let body = if content_type == "application/json" { "7" } else { "x" };
        let append = Request::new("POST", &path).header("Content-Type", content_type).body(body);
        assert_eq!(server.send(&append).await.status, 204, "{name:?}");
        assert_eq!(server.send(&Request::new("GET", &path)).await.status, 200, "{name:?}");
        assert_eq!(server.send(&Request::new("DELETE", &path)).await.status, 204, "{name:?}");
        assert_eq!(server.send(&Request::new("GET", &path)).await.status, 404, "{name:?}");
    }
    let deleted = server.send(&Request::new("DELETE", "/v1/stream/__ds/subscriptions/odd")).await;
    assert_eq!(deleted.status, 204, "{deleted:?}");
}

#[tokio::test]
async fn a_directory_of_format_5_opens_completely() {
    let stored = Stored::unpack("format-5");
    let format = fs::read_to_string(stored.dir.join("ordered/FORMAT")).unwrap();
    assert_eq!(format, "streamkeeper-log 5\n");
    import_of(&stored);
    stored.holds("ordered", "ordered").await;
    stored.holds("imported", "ordered").await;
}
