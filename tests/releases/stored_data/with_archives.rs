//! The samples of the releases since ccd8d3b9 with the real binary: directories, an export, an
//! archive, backups, a directory with stubs, and a key file.
//!
//! The clock is the real one. The streams of the sample live for a century, and its signed URL
//! until 2036. Its keys open nothing else.

use std::process::Command;

use serde_json::Value;
use streamkeeper_testkit::{Connection, Server, binary};

use super::{Stored, answers};

const RELEASES: [&str; 8] =
    ["ccd8d3b", "5781d37", "420b0f1", "5c7900d", "f53fb4e", "0797714", "d958152", "2e4da37"];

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
        let mut connection = Connection::open(server.address()).await;
        let wrong = answers::compare(&mut connection, recorded).await;
        assert!(
            wrong.is_empty(),
            "{directory}: {}: {:#?}",
            wrong.len(),
            &wrong[..wrong.len().min(20)]
        );
    }
}

/// Removes the entity tags that contain the revision of an erasure.
fn forget_revisions(recorded: &mut Value) {
    for answer in recorded["answers"].as_array_mut().unwrap() {
        let head = answer["head"].as_object_mut().unwrap();
        head.retain(|name, value| name != "etag" || !value.to_string().contains(":r"));
    }
}

#[tokio::test]
async fn a_directory_of_each_release_opens_completely() {
    for stored in RELEASES.map(Stored::unpack) {
        for directory in ["ordered", "killed"] {
            stored.tool(&["log", "check", directory]);
            stored.serves(directory, &stored.answers("ordered"), &[]).await;
        }
    }
}

/// That of ccd8d3b9 says version 1, although it has folded tables.
#[tokio::test]
async fn an_export_of_each_release_is_imported_completely() {
    for stored in RELEASES.map(Stored::unpack) {
        stored.tool(&["log", "import", "ordered.jsonl", "imported"]);
        let mut recorded = stored.answers("ordered");
        // An export does not have the revision that entity tags get after an erasure.
        forget_revisions(&mut recorded);
        stored.serves("imported", &recorded, &[]).await;
    }
}

#[test]
fn an_export_for_ccd8d3b9_is_the_one_that_it_wrote() {
    let stored = Stored::unpack("ccd8d3b");
    stored.tool(&["log", "export", "ordered", "--for", "0.1.1", "-o", "again.jsonl"]);
    let read = |file| std::fs::read(stored.dir.join(file)).unwrap();
    assert!(read("again.jsonl") == read("ordered.jsonl"));
}

#[tokio::test]
async fn keys_and_a_signed_url_of_each_release_are_valid() {
    for stored in RELEASES.map(Stored::unpack) {
        stored.serves("ordered", &stored.answers("access"), &["--keys", "keys.json"]).await;
    }
}

#[tokio::test]
async fn each_state_in_an_archive_and_in_backups_of_each_release_is_restored() {
    for stored in RELEASES.map(Stored::unpack) {
        let mut states = stored.answers("states");
        let backups = stored.answers("backups");
        let states = states.as_array_mut().unwrap();
        // A restore may undo an erasure, so it changes the revision. ccd8d3b9 records no restores.
        if !stored.dir.ends_with("data-ccd8d3b") {
            states.iter_mut().for_each(forget_revisions);
        }
        let archived = states.iter().map(|state| ("archive", &state["at"], state));
        let backed_up = backups.as_array().unwrap().iter().map(|backup| {
            ("backups", &backup["at"], &states[backup["state"].as_u64().unwrap() as usize])
        });
        for (number, (folder, at, state)) in archived.chain(backed_up).enumerate() {
            let directory = format!("{folder}-{number}");
            stored.tool(&[
                "restore",
                &stored.url(folder),
                &directory,
                "--at",
                at.as_str().unwrap(),
            ]);
            stored.serves(&directory, state, &[]).await;
        }
        let flags = ["--archive", &stored.url("archive"), "--archive-restore"];
        stored.serves("started", states.last().unwrap(), &flags).await;
    }
}

#[tokio::test]
async fn stubs_of_each_release_are_read_from_their_archive() {
    for stored in RELEASES.map(Stored::unpack) {
        let flags = ["--archive", &stored.url("bucket"), "--local-bytes", "1MiB"];
        stored.serves("tiered", &stored.answers("tiered"), &flags).await;
    }
}

#[tokio::test]
async fn an_archive_with_offloaded_history_of_each_release_is_restored() {
    for stored in RELEASES.map(Stored::unpack) {
        let url = stored.url("bucket");
        let recorded = stored.answers("tiered");
        stored.tool(&["restore", &url, "whole"]);
        stored.serves("whole", &recorded, &[]).await;
        let flags = ["--archive", &url, "--archive-restore", "--local-bytes", "1MiB"];
        stored.serves("started", &recorded, &flags).await;
    }
}

/// The sample of format 4 is the restored log of 5781d377 after one more start.
#[tokio::test]
async fn offsets_that_a_restore_has_lost_stay_refused() {
    let stored = Stored::unpack("5781d37");
    let newer = Stored::unpack("format-4");
    let mut recorded = stored.answers("restored");
    for sample in [&stored, &newer] {
        sample.tool(&["log", "check", "restored"]);
        sample.serves("restored", &recorded, &[]).await;
        let format = std::fs::read_to_string(sample.dir.join("restored/FORMAT")).unwrap();
        assert_eq!(format, "streamkeeper-log 4\n");
    }
    stored.tool(&["log", "import", "restored.jsonl", "imported"]);
    forget_revisions(&mut recorded);
    stored.serves("imported", &recorded, &[]).await;
}
