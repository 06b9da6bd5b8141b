//! The samples of the releases since ccd8d3b9 with the real binary: directories, an export, an
//! archive, backups, a directory with stubs, and a key file.
//!
//! The clock is the real one. The streams of the sample live for a century, and its signed URL
//! until 2036. Its keys open nothing else.

use std::process::Command;

use serde_json::Value;
use streamkeeper_storage_log::{Repair, check};
use streamkeeper_testkit::{Connection, DEADLINE, Request, Server, binary};

use super::{Stored, answers, server, written_at};

const RELEASES: [&str; 14] = [
    "ccd8d3b", "5781d37", "420b0f1", "5c7900d", "f53fb4e", "0797714", "d958152", "2e4da37",
    "420bf33", "27d2357", "d192827", "0fd8781", "692575c", "843934a",
];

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

    fn start(&self, directory: &str, flags: &[&str]) -> Server {
        let mut command = Command::new(binary::path().unwrap());
        command.args(["--listen", "127.0.0.1:0", "--data-dir", directory, "--page-size", "64KiB"]);
        command.args(["--journal-segment-size", "1MiB"]).args(flags).current_dir(&self.dir);
        Server::spawn(command).unwrap()
    }

    /// Starts a server on a directory, and repeats the recorded reads and writes.
    async fn serves(&self, directory: &str, recorded: &Value, flags: &[&str]) {
        let server = self.start(directory, flags);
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

#[tokio::test]
async fn a_backup_with_a_list_of_files_is_restored_only_if_it_is_complete() {
    let stored = Stored::unpack("420bf33");
    stored.tool(&["log", "check", "listed-backup"]);
    stored.tool(&["restore", "listed-backup", "from-backup"]);
    let mut recorded = stored.answers("ordered");
    forget_revisions(&mut recorded);
    // After a restore, new messages receive other offsets.
    recorded["writes"].take();
    stored.serves("from-backup", &recorded, &[]).await;

    // Only the list shows that the backup had this file.
    let backup = stored.dir.join("listed-backup");
    std::fs::remove_file(backup.join("keys/webhook-keys.json")).unwrap();
    let mut restore = Command::new(binary::path().unwrap());
    let output = restore.arg("restore").arg(backup).arg(stored.dir.join("other")).output().unwrap();
    let message = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && message.contains("webhook-keys.json"), "{output:?}");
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

/// In `.ci/long arm`, the binary is built for another processor than this test.
#[tokio::test]
async fn the_library_opens_what_the_binary_wrote() {
    let stored = Stored::unpack(RELEASES[RELEASES.len() - 1]);
    stored.tool(&["log", "import", "ordered.jsonl", "imported"]);
    let writer = stored.start("imported", &[]);
    let mut connection = Connection::open(writer.address()).await;
    let mut written = String::new();
    // Checksums use different instructions for different lengths. Together, these fill 3 segments.
    for number in 0..64 {
        let text = format!("{number};").repeat(1 + 12 * number * number);
        let request = Request::new(if number == 0 { "PUT" } else { "POST" }, "/v1/stream/added");
        let request = request.header("Content-Type", "text/plain").body(text.as_str());
        connection.send(&request).await.expect(if number == 0 { 201 } else { 204 });
        written += &text;
    }
    drop(connection);
    assert!(writer.terminate(DEADLINE).unwrap().success());

    let dir = stored.dir.join("imported");
    let checked = check(&dir, Repair::Nothing, &mut |_, _| {}).unwrap();
    assert!(checked.is_clean(), "{:#?}", checked.findings);
    let mut recorded = stored.answers("ordered");
    forget_revisions(&mut recorded);
    // The recorded listing lacks the added stream.
    recorded["answers"]
        .as_array_mut()
        .unwrap()
        .retain(|it| it["target"] != "/v1/stream/?limit=1000");
    let mut reader = server::Server::open(&dir, written_at(&recorded)).await;
    assert!(reader.read("added", "-1").await == written);
    assert_eq!(answers::compare(&mut reader.connection, &recorded).await, Vec::<String>::new());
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
        assert_eq!(format, "streamkeeper-log 5\n");
    }
    stored.tool(&["log", "import", "restored.jsonl", "imported"]);
    forget_revisions(&mut recorded);
    stored.serves("imported", &recorded, &[]).await;
}

/// Six runs have appended to this log, and a snapshot has undone one of them.
#[tokio::test]
async fn the_offsets_of_several_runs_keep_their_meaning() {
    let stored = Stored::unpack("692575c");
    let mut recorded = stored.answers("runs");
    stored.tool(&["log", "check", "runs"]);
    stored.serves("runs", &recorded, &[]).await;
    stored.tool(&["log", "import", "runs.jsonl", "imported"]);
    forget_revisions(&mut recorded);
    stored.serves("imported", &recorded, &[]).await;
}
