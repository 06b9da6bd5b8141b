//! The next run removes what a killed process has left, and nothing else.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::fs::{self, File};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::kit::client::{Started, read_head, succeeded, text};
use crate::kit::{BINARY, Server};
use crate::supervision::eventually;

const UNFINISHED_UPLOAD: &str = "bucket/steps/00000000000000ff#1";

fn serve(home: &Path) -> Server {
    let data = home.join("data");
    Server::start(&["--data-dir", data.to_str().unwrap(), "--admin-listen", "127.0.0.1:0"])
}

/// A command whose working directory and TMPDIR are `home`.
fn command(home: &Path, arguments: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command.args(arguments).current_dir(home).env("TMPDIR", home);
    command
}

fn refusal(home: &Path, arguments: &[&str]) -> String {
    let output = command(home, arguments).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    text(&output.stderr)
}

fn has_secret(dir: &Path) -> bool {
    Command::new("grep").args(["-rqs", "my-secret"]).arg(dir).status().unwrap().success()
}

fn write(path: &Path, content: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// Starts a backup whose download stalls after a file with the secret.
fn stalled_backup(home: &Path, target: &str) -> (Started, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let backup = Started(command(home, &["backup", &url, target]).spawn().unwrap());
    let (mut connection, _) = listener.accept().unwrap();
    read_head(&mut connection);
    connection.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 99999\r\n\r\n").unwrap();
    let mut header = tar::Header::new_gnu();
    header.set_size(9);
    header.set_mode(0o600);
    let mut archive = tar::Builder::new(connection);
    archive.append_data(&mut header, "journal/0", &b"my-secret"[..]).unwrap();
    eventually("the download", || has_secret(home));
    (backup, archive.into_inner().unwrap())
}

#[test]
fn a_start_removes_the_snapshot_of_a_killed_server() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data");
    let mut server = serve(home.path());
    server.does(&["create", "ada", "--data", "my-secret"]);
    server.does(&["create", "filler", "--content-type", "application/octet-stream"]);
    // More than the buffers of the connection hold.
    for _ in 0..3 {
        server.takes(&["append", "filler"], &vec![b'x'; 8 << 20]);
    }
    let mut download = TcpStream::connect(server.admin().trim_start_matches("http://")).unwrap();
    download.write_all(b"GET /v1/admin/backup HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    assert!(read_head(&mut download).starts_with("HTTP/1.1 200"));

    let second = command(home.path(), &["--data-dir", "data", "--listen", "127.0.0.1:0"]).output();
    assert!(!second.unwrap().status.success());
    drop(server);
    assert!(has_secret(&data.join("backup.tmp")), "a refused start has removed a running backup");

    for folder in ["backup.tmp.partial", "importing", "restoring"] {
        write(&data.join(folder).join("journal/0000000000000000.journal"), "my-secret");
    }
    serve(home.path()).does(&["erase", "ada", "--all"]);
    assert!(!has_secret(&data));
}

#[test]
fn a_backup_removes_the_copy_of_a_killed_one_but_not_of_a_running_one() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    let mut server = serve(home);
    let admin = server.admin();
    let bucket = format!("file://{}/bucket", home.display());
    for [first, second, third] in [["monday", "tuesday", "wednesday"], [bucket.as_str(); 3]] {
        let running = stalled_backup(home, first);
        succeeded(&mut command(home, &["backup", &admin, second]));
        if first != bucket {
            let lock = File::open(home.join("monday.partial/LOCK")).unwrap();
            assert!(lock.try_lock().is_err(), "other machines see only the lock of a file");
            assert!(refusal(home, &["backup", "data", first]).contains("another process"));
            assert!(refusal(home, &["restore", second, first]).contains("another process"));
        } else {
            write(&home.join(UNFINISHED_UPLOAD), "a part");
        }
        drop(running);
        assert!(has_secret(home), "{first}");
        succeeded(&mut command(home, &["backup", &admin, third]));
        assert!(!has_secret(home), "{first}");
    }
    let mut names: Vec<_> = fs::read_dir(home).unwrap().map(|it| it.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["bucket", "data", "tuesday", "wednesday"]);
    assert!(!home.join(UNFINISHED_UPLOAD).exists());
}

#[test]
fn the_files_of_users_remain_in_folders_with_temporary_names() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    drop(serve(home));
    let kept = [
        "monday.partial/copy/notes.txt",
        "other.partial/filed/0",
        "data/importing/journal/2026.txt",
        "data/restoring/notes.txt",
    ];
    kept.iter().for_each(|file| write(&home.join(file), "mine"));
    assert!(refusal(home, &["backup", "data", "monday"]).contains("notes.txt"));
    succeeded(&mut command(home, &["backup", "data", "data/backup.tmp"]));
    assert!(refusal(home, &["restore", "data/backup.tmp", "monday"]).contains("notes.txt"));
    drop(serve(home));
    succeeded(&mut command(home, &["log", "check", "data/backup.tmp"]));
    assert!(kept.iter().all(|file| home.join(file).exists()));
}

#[test]
fn a_complete_backup_with_a_temporary_name_remains() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    drop(serve(home));
    let backups = ["monday.partial", "data/restoring"];
    for backup in backups {
        succeeded(&mut command(home, &["backup", "data", backup, "--unchecked"]));
    }
    for arguments in [["backup", "data", "monday"], ["restore", "monday.partial", "monday"]] {
        assert!(refusal(home, &arguments).contains("Move that folder away"));
    }
    drop(serve(home));
    for backup in backups {
        succeeded(&mut command(home, &["log", "check", backup]));
    }
}

#[test]
fn the_files_of_users_remain_if_their_names_resemble_ours() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    drop(serve(home));
    for file in [
        "keys/customer.key",
        "journal/notes.tmp",
        "filed/2026010112000000.pdf",
        "CLOCK-times.txt",
        "copy.partial/notes.txt",
        "FORMAT/notes.txt",
        "journal.copy",
    ] {
        let mine = home.join("monday.partial").join(file);
        write(&mine, "mine");
        assert!(refusal(home, &["backup", "data", "monday"]).contains("Move that"), "{file}");
        assert!(mine.exists(), "{file}");
        fs::remove_dir_all(home.join("monday.partial")).unwrap();
    }
    let mine = home.join("bucket/keys/customer #2.key");
    write(&mine, "mine");
    set_age(&mine, 48);
    succeeded(&mut command(
        home,
        &["backup", "data", &format!("file://{}/bucket", home.display())],
    ));
    assert!(mine.exists());
}

/// Backdates the last change of a path and of everything below it.
fn set_age(path: &Path, hours: u64) {
    let now = tempfile::tempfile().unwrap().metadata().unwrap().modified().unwrap();
    File::open(path).unwrap().set_modified(now - Duration::from_secs(hours * 3600)).unwrap();
    for entry in fs::read_dir(path).into_iter().flatten() {
        set_age(&entry.unwrap().path(), hours);
    }
}

/// This machine sees no lock on the folder, and sees that of the file only if the share has locks.
#[test]
fn the_draft_of_another_machine_remains_while_it_is_locked_or_has_changed_recently() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path();
    drop(serve(home));
    let outer = home.join("theirs.partial");
    let segment = outer.join("streamkeeper-draft/journal/0000000000000000.journal");
    write(&segment, "my-secret");
    write(&outer.join("LOCK"), "device 52 of boot other");
    let warns = |target| {
        let output = command(home, &["backup", "data", target]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        text(&output.stderr).contains("theirs.partial")
    };

    set_age(&outer, 13);
    let lock = File::open(outer.join("LOCK")).unwrap();
    lock.lock().unwrap();
    assert!(!warns("monday") && segment.exists());
    assert!(refusal(home, &["backup", "data", "theirs"]).contains("another process"));
    lock.unlock().unwrap();

    set_age(&segment, 11);
    assert!(warns("tuesday") && segment.exists());
    set_age(&segment, 13);
    assert!(!warns("wednesday") && !outer.exists());

    write(&segment, "my-secret");
    write(&outer.join("LOCK"), "device 52 of boot other");
    assert!(!warns("theirs") && !has_secret(home), "a repeated backup replaces its own draft");
}
