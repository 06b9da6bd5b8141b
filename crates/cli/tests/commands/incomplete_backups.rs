//! A backup knows its files, so an incomplete transfer is noticed.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

use crate::kit::client::{succeeded, text};
use crate::kit::{BINARY, Server};
use crate::supervision::eventually;

/// Both copies of the inventory, as version 1 of its format stores them.
const INVENTORY: [&str; 2] = ["BACKUP", "BACKUP.copy"];
const STORED_SAMPLE: &str = r#"{"version":1,"files":{"FORMAT":19,"keys/lost.json":7}}"#;

/// A folder with the backup `monday`. Its stream `old` is compacted, and `new` is in the journal.
struct Home(TempDir);

impl Home {
    fn with_backup() -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        let server = home.serve("data");
        server.does(&["create", "old", "--data", "first"]);
        server.does(&["create", "filler"]);
        home.compact_all(&server, "data");
        server.does(&["create", "new", "--data", "precious"]);
        home.does(&["backup", "data", "monday"]);
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn serve(&self, dir: &str) -> Server {
        let dir = self.path(dir);
        Server::start(&["--data-dir", dir.to_str().unwrap(), "--journal-segment-size", "4KiB"])
    }

    /// Appends to `filler` until the present journal segments are compacted.
    fn compact_all(&self, server: &Server, dir: &str) {
        let journal = self.path(dir).join("journal");
        let mut segments = files(&journal);
        segments.retain(|name| name.ends_with(".journal"));
        for _ in 0..2 {
            server.does(&["append", "filler", &"x".repeat(5000)]);
        }
        server.does(&["append", "filler", "x"]);
        eventually("the compaction", || segments.iter().all(|name| !journal.join(name).exists()));
    }

    /// Replaces the folder `copy` by a copy of the backup.
    fn transfer(&self) -> PathBuf {
        for name in ["copy", "restored"] {
            drop(fs::remove_dir_all(self.path(name)));
        }
        succeeded(Command::new("cp").args(["-R", "monday", "copy"]).current_dir(&self.0));
        self.path("copy")
    }

    fn run(&self, arguments: &[&str]) -> Output {
        Command::new(BINARY).args(arguments).current_dir(&self.0).output().unwrap()
    }

    fn does(&self, arguments: &[&str]) {
        succeeded(Command::new(BINARY).args(arguments).current_dir(&self.0));
    }

    fn assert_refuses(&self, arguments: &[&str], named: &str) {
        let output = self.run(arguments);
        let said = text(&output.stdout) + &text(&output.stderr);
        assert!(!output.status.success(), "{arguments:?} overlooks {named}: {said}");
        assert!(said.contains(named), "{arguments:?} does not name {named}: {said}");
    }
}

/// The relative paths of all files below a directory.
fn files(dir: &Path) -> Vec<String> {
    let found = succeeded(Command::new("find").args([".", "-type", "f"]).current_dir(dir));
    found.lines().map(|path| path.trim_start_matches("./").to_owned()).collect()
}

#[test]
fn each_missing_or_shortened_file_is_named() {
    let home = Home::with_backup();
    let mut names = files(&home.path("monday"));
    // These files are empty and optional.
    names.retain(|name| name != "LOCK" && !name.starts_with("CLOCK-"));
    for kind in ["BACKUP", "FORMAT", "HISTORY", "MANIFEST", "filed/", "journal/", "keys/"] {
        assert!(names.iter().any(|name| name.starts_with(kind)), "no {kind} in {names:?}");
    }
    for name in &names {
        let content = fs::read(home.path("monday").join(name)).unwrap();
        for length in [Some(0), Some(content.len() - 1), None] {
            let file = home.transfer().join(name);
            match length {
                Some(length) => fs::write(file, &content[..length]).unwrap(),
                None => fs::remove_file(file).unwrap(),
            }
            home.assert_refuses(&["log", "check", "copy"], name);
            home.assert_refuses(&["restore", "copy", "restored"], name);
            assert!(!home.path("restored").exists());

            let repair = home.run(&["log", "check", "copy", "--repair", "--truncate-damaged"]);
            assert!(text(&repair.stdout).contains("repaired:"), "{name}: {repair:?}");
            home.does(&["restore", "copy", "restored"]);
        }
    }
}

#[test]
fn a_journal_of_the_right_length_that_ends_in_zeros_is_refused() {
    let home = Home::with_backup();
    let journal = home.transfer().join("journal");
    let newest = journal.join(files(&journal).into_iter().max().unwrap());
    let mut content = fs::read(&newest).unwrap();
    let lost = content.windows(8).position(|bytes| bytes == b"precious").unwrap();
    content[lost..].fill(0);
    fs::write(newest, content).unwrap();
    home.assert_refuses(&["restore", "copy", "restored"], "nothing was restored");
    assert!(!home.path("restored").exists());
}

#[test]
fn a_repair_recovers_what_an_incomplete_backup_has() {
    let home = Home::with_backup();
    fs::remove_dir_all(home.transfer().join("journal")).unwrap();
    home.assert_refuses(&["backup", "copy", "restored"], "journal/");
    home.assert_refuses(&["restore", "copy", "restored"], "--repair --truncate-damaged");
    home.run(&["log", "check", "copy", "--repair", "--truncate-damaged"]);
    home.does(&["restore", "copy", "restored"]);
    assert_eq!(home.serve("restored").does(&["read", "old"]).trim(), "first");
}

#[test]
fn a_backup_without_an_inventory_is_restored() {
    let home = Home::with_backup();
    let copy = home.transfer();
    // 0.1.8 writes none of them.
    for name in INVENTORY.into_iter().chain(["MANIFEST"]) {
        fs::remove_file(copy.join(name)).unwrap();
    }
    home.does(&["restore", "copy", "restored"]);
    assert_eq!(home.serve("restored").does(&["read", "new"]).trim(), "precious");
}

#[test]
fn a_server_on_a_backup_causes_no_false_alarm() {
    let home = Home::with_backup();
    let copy = home.transfer();
    let server = home.serve("copy");
    home.compact_all(&server, "copy");
    home.does(&["backup", "copy", "tuesday"]);
    drop(server);
    home.does(&["log", "check", "copy"]);

    for name in INVENTORY {
        assert!(!copy.join(name).exists());
        // A server of 0.1.8 would have left it there.
        fs::copy(home.path("monday").join(name), copy.join(name)).unwrap();
    }
    home.does(&["log", "check", "copy"]);
    home.does(&["restore", "copy", "restored"]);
    assert_eq!(home.serve("restored").does(&["read", "new"]).trim(), "precious");
}

#[test]
fn the_stored_inventory_is_read_and_a_newer_one_is_refused() {
    let home = Home::with_backup();
    let newer = r#"{"version":2,"files":[]}"#;
    for (inventory, named) in [(STORED_SAMPLE, "keys/lost.json"), (newer, "the version 2")] {
        let copy = home.transfer();
        for name in INVENTORY {
            fs::write(copy.join(name), inventory).unwrap();
        }
        home.assert_refuses(&["restore", "copy", "restored"], named);
        home.assert_refuses(&["log", "check", "copy", "--repair"], named);
    }
}

#[test]
fn a_backup_restores_without_its_empty_folders_and_files() {
    let home = Home(tempfile::tempdir().unwrap());
    let server = home.serve("data");
    server.does(&["create", "new", "--data", "precious"]);
    home.does(&["backup", "data", "monday"]);
    for absent in [&[][..], &["BACKUP", "BACKUP.copy", "MANIFEST"]] {
        let copy = home.transfer();
        absent.iter().for_each(|name| fs::remove_file(copy.join(name)).unwrap());
        succeeded(Command::new("find").arg(&copy).args(["-empty", "-delete"]));
        assert!(!copy.join("filed").exists());
        home.does(&["restore", "copy", "restored"]);
        assert_eq!(home.serve("restored").does(&["read", "new"]).trim(), "precious");
    }
}

#[test]
fn a_missing_folder_that_had_segments_is_named_even_without_an_inventory() {
    let home = Home::with_backup();
    for absent in [&INVENTORY[..], &["BACKUP", "BACKUP.copy", "MANIFEST"]] {
        for folder in ["journal", "filed"] {
            let copy = home.transfer();
            absent.iter().for_each(|name| fs::remove_file(copy.join(name)).unwrap());
            fs::remove_dir_all(copy.join(folder)).unwrap();
            let named = format!("incomplete, so nothing was copied: {folder}/");
            home.assert_refuses(&["restore", "copy", "restored"], &named);
        }
    }
}
