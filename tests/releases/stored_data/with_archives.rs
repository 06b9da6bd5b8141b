//! The sample of ccd8d3b9 with the real binary: directories, an export, an archive, backups, a
//! directory with stubs, and a key file.
//!
//! The clock is the real one. The streams of the sample live for a century, and its signed URL
//! until 2036. Its keys open nothing else.

use std::process::Command;

use serde_json::Value;
use streamkeeper_conformance::{Server, binary};
use streamkeeper_testkit::Connection;
use streamkeeper_testkit::binary::address_of;

use super::{Stored, answers};

const RELEASE: &str = "ccd8d3b";

impl Stored {
    /// Runs a command of the binary in the folder of the sample.
    fn tool(&self, arguments: &[&str]) {
        let mut tool = Command::new(binary::path().unwrap());
        let output = tool.args(arguments).current_dir(&self.dir).output().unwrap();
        assert!(output.status.success(), "{arguments:?}: {output:?}");
    }

    fn url(&self, folder: &str) -> String {
        format!("file://{}", self.dir.join(folder).display())
    }

    /// Starts a server on a directory, and repeats the recorded reads and writes.
    async fn serves(&self, directory: &str, recorded: &Value, flags: &[&str]) {
        let mut command = Command::new(binary::path().unwrap());
        command.args(["--listen", "127.0.0.1:0", "--data-dir", directory, "--page-size", "64KiB"]);
        command.args(["--journal-segment-size", "1MiB"]).args(flags).current_dir(&self.dir);
        let server = Server::spawn(command).unwrap();
        let mut connection = Connection::open(address_of(&server)).await;
        let wrong = answers::compare(&mut connection, recorded).await;
        assert!(
            wrong.is_empty(),
            "{directory}: {}: {:#?}",
            wrong.len(),
            &wrong[..wrong.len().min(20)]
        );
    }
}

#[tokio::test]
async fn a_directory_of_ccd8d3b9_opens_completely() {
    let stored = Stored::unpack(RELEASE);
    for directory in ["ordered", "killed"] {
        stored.tool(&["log", "check", directory]);
        stored.serves(directory, &stored.answers("ordered"), &[]).await;
    }
}

/// It says version 1, although it has folded tables.
#[tokio::test]
async fn an_export_of_ccd8d3b9_is_imported_completely() {
    let stored = Stored::unpack(RELEASE);
    stored.tool(&["log", "import", "ordered.jsonl", "imported"]);
    let mut recorded = stored.answers("ordered");
    // An export does not have the revision that entity tags get after an erasure.
    for answer in recorded["answers"].as_array_mut().unwrap() {
        answer["head"].as_object_mut().unwrap().remove("etag");
    }
    stored.serves("imported", &recorded, &[]).await;
}

#[test]
fn an_export_for_ccd8d3b9_is_the_one_that_it_wrote() {
    let stored = Stored::unpack(RELEASE);
    stored.tool(&["log", "export", "ordered", "--for", "0.1.1", "-o", "again.jsonl"]);
    let read = |file| std::fs::read(stored.dir.join(file)).unwrap();
    assert!(read("again.jsonl") == read("ordered.jsonl"));
}

#[tokio::test]
async fn keys_and_a_signed_url_of_ccd8d3b9_are_valid() {
    let stored = Stored::unpack(RELEASE);
    stored.serves("ordered", &stored.answers("access"), &["--keys", "keys.json"]).await;
}

#[tokio::test]
async fn each_state_in_an_archive_and_in_backups_of_ccd8d3b9_is_restored() {
    let stored = Stored::unpack(RELEASE);
    let (states, backups) = (stored.answers("states"), stored.answers("backups"));
    let states = states.as_array().unwrap();
    let archived = states.iter().map(|state| ("archive", &state["at"], state));
    let backed_up = backups.as_array().unwrap().iter().map(|backup| {
        ("backups", &backup["at"], &states[backup["state"].as_u64().unwrap() as usize])
    });
    for (number, (folder, at, state)) in archived.chain(backed_up).enumerate() {
        let directory = format!("{folder}-{number}");
        stored.tool(&["restore", &stored.url(folder), &directory, "--at", at.as_str().unwrap()]);
        stored.serves(&directory, state, &[]).await;
    }
    let flags = ["--archive", &stored.url("archive"), "--archive-restore"];
    stored.serves("started", states.last().unwrap(), &flags).await;
}

#[tokio::test]
async fn stubs_of_ccd8d3b9_are_read_from_their_archive() {
    let stored = Stored::unpack(RELEASE);
    let flags = ["--archive", &stored.url("bucket"), "--local-bytes", "1MiB"];
    stored.serves("tiered", &stored.answers("tiered"), &flags).await;
}

#[tokio::test]
async fn an_archive_with_offloaded_history_of_ccd8d3b9_is_restored() {
    let stored = Stored::unpack(RELEASE);
    let (url, recorded) = (stored.url("bucket"), stored.answers("tiered"));
    stored.tool(&["restore", &url, "restored"]);
    stored.serves("restored", &recorded, &[]).await;
    let flags = ["--archive", &url, "--archive-restore", "--local-bytes", "1MiB"];
    stored.serves("started", &recorded, &flags).await;
}
