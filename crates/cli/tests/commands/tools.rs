//! The tools by the real binary: a server writes, is stopped, and its log is checked, exported and
//! imported elsewhere.

mod imports;

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use streamkeeper_testkit::rig::{self, Signal};

use crate::kit::{BINARY, Server};

fn serve(dir: &Path) -> Server {
    Server::start(&["--storage", "log", "--data-dir", dir.to_str().expect("a path of UTF-8")])
}

impl Server {
    fn ask(&self, method: &str, name: &str, headers: &[(&str, &str)], body: &str) -> String {
        let mut connection =
            TcpStream::connect(&self.url["http://".len()..]).expect("the server listens");
        let mut request = format!("{method} /v1/stream/{name} HTTP/1.1\r\nHost: localhost\r\n");
        for (header, value) in headers {
            request.push_str(&format!("{header}: {value}\r\n"));
        }
        let length = body.len();
        request.push_str(&format!("Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"));
        connection.write_all(request.as_bytes()).expect("the request is sent");
        let mut answer = String::new();
        connection.read_to_string(&mut answer).expect("an answer");
        answer
    }

    fn expect(&self, status: u16, method: &str, name: &str, headers: &[(&str, &str)], body: &str) {
        let answer = self.ask(method, name, headers, body);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{method} {name}: {answer}");
    }

    /// The response to a read of a whole stream, without its date.
    fn read(&self, name: &str) -> String {
        let answer = self.ask("GET", &format!("{name}?offset=-1"), &[], "");
        let lines = answer.lines().filter(|line| !line.to_lowercase().starts_with("date:"));
        lines.collect::<Vec<_>>().join("\n")
    }

    fn stop(mut self) {
        rig::signal(self.process.id(), Signal::TERM).expect("it runs");
        assert!(self.process.wait().expect("it ends").success());
    }
}

fn tool(arguments: &[&str], dir: &Path) -> Output {
    Command::new(BINARY).current_dir(dir).args(arguments).output().expect("the tool runs")
}

fn said(output: &Output) -> String {
    let text = [&output.stdout[..], &output.stderr[..]].concat();
    String::from_utf8(text).expect("text")
}

fn succeeds(arguments: &[&str], dir: &Path) -> Output {
    let output = tool(arguments, dir);
    assert!(output.status.success(), "{arguments:?}: {}", said(&output));
    output
}

fn write_streams(server: &Server) {
    let text = ("Content-Type", "text/plain");
    let json = ("Content-Type", "application/json");
    server.expect(201, "PUT", "a", &[text], "");
    server.expect(204, "POST", "a", &[text], "first ");
    let producer = [("Producer-Id", "p"), ("Producer-Epoch", "1"), ("Producer-Seq", "0")];
    server.expect(200, "POST", "a", &[&[text], &producer[..]].concat(), "second");
    server.expect(201, "PUT", "json", &[json, ("Stream-TTL", "3600")], "");
    server.expect(204, "POST", "json", &[json, ("Stream-Seq", "1")], "[{\"x\":1},2]");
    server.expect(201, "PUT", "closed", &[text, ("Stream-Closed", "true")], "the end");
    let fork = [
        ("Stream-Forked-From", "/v1/stream/a"),
        ("Stream-Fork-Offset", "0000000000000000_0000000000000000"),
        ("Stream-Fork-Sub-Offset", "6"),
    ];
    server.expect(201, "PUT", "forks/f", &fork, "");
    server.expect(204, "POST", "forks/f", &[text], "other");
}

const NAMES: [&str; 4] = ["a", "json", "closed", "forks/f"];

#[test]
fn data_survives_an_export_and_an_import() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let server = serve(&home.join("data"));
    write_streams(&server);
    let before = NAMES.map(|name| server.read(name));
    assert!(before[3].contains("first other"), "{}", before[3]);
    let in_use = tool(&["log", "check", "data"], home);
    assert_eq!(in_use.status.code(), Some(2));
    assert!(said(&in_use).contains("data is in use"), "{}", said(&in_use));
    assert!(!tool(&["log", "export", "data"], home).status.success());
    server.stop();

    let clean = succeeds(&["log", "check", "data"], home);
    assert!(said(&clean).contains("4 streams, 6 messages"), "{}", said(&clean));
    let export = succeeds(&["log", "export", "data"], home).stdout;
    succeeds(&["log", "export", "data", "--output", "data.jsonl"], home);
    assert_eq!(fs::read(home.join("data.jsonl")).expect("the export"), export);
    assert_eq!(fs::read_dir(home).expect("a directory").count(), 2);
    let forks = succeeds(&["log", "export", "data", "--prefix", "forks/", "--with-sources"], home);
    assert!(String::from_utf8_lossy(&forks.stderr).contains("inherit from it: `a`"));

    succeeds(&["log", "import", "data.jsonl", "copy"], home);
    assert_eq!(succeeds(&["log", "export", "copy"], home).stdout, export);
    let server = serve(&home.join("copy"));
    assert_eq!(NAMES.map(|name| server.read(name)), before);
    let text = ("Content-Type", "text/plain");
    let again = [text, ("Producer-Id", "p"), ("Producer-Epoch", "1"), ("Producer-Seq", "0")];
    server.expect(204, "POST", "a", &again, "second");
    assert_eq!(server.read("a"), before[0], "a retry adds nothing");
    server.expect(409, "POST", "closed", &[text], "more");
    server.stop();

    let refused = tool(&["log", "import", "data.jsonl", "copy"], home);
    assert!(said(&refused).contains("--replace"), "{}", said(&refused));
    let replaced = succeeds(&["log", "import", "data.jsonl", "copy", "--replace"], home);
    assert!(said(&replaced).contains("copy.replaced-1"), "{}", said(&replaced));
    fs::write(home.join("cut.jsonl"), &export[..export.len() / 2]).expect("a cut export");
    let cut = tool(&["log", "import", "cut.jsonl", "other"], home);
    assert!(!cut.status.success() && said(&cut).contains("line "), "{}", said(&cut));
    assert!(!home.join("other").exists() && !home.join("other.importing").exists());
}

/// The files of a directory, and what is in them.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("a name").path()) {
        if path.is_dir() {
            files.extend(self::files(&path))
        } else {
            drop(files.insert(path.clone(), fs::read(&path).expect("a file")))
        }
    }
    files
}

#[test]
fn every_command_rejects_data_of_newer_versions_and_leaves_it_unchanged() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    written(home);
    succeeds(&["log", "export", "data", "-o", "all.jsonl"], home);
    fs::write(home.join("data/FORMAT"), "streamkeeper-log 6\n").expect("a newer format");
    let before = files(home);
    for command in [
        &["serve", "--storage", "log", "--data-dir", "data"][..],
        &["log", "check", "data"],
        &["log", "check", "data", "--repair"],
        &["log", "export", "data"],
        &["log", "import", "all.jsonl", "data", "--replace"],
        &["backup", "data", "copy"],
    ] {
        let refused = tool(command, home);
        assert!(!refused.status.success(), "{command:?}");
        for part in ["`streamkeeper-log 6`", "`streamkeeper-log 5`", "Use the newer version"] {
            assert!(said(&refused).contains(part), "{command:?}: {}", said(&refused));
        }
        assert!(files(home) == before, "{command:?} has changed something");
    }

    // Keys of webhooks and exports have numbers of their own.
    fs::write(home.join("data/FORMAT"), "streamkeeper-log 5\n").expect("the present format");
    let keys = home.join("data/keys/webhook-keys.json");
    let newer =
        fs::read_to_string(&keys).expect("the keys").replace("\"version\": 1", "\"version\": 7");
    fs::write(&keys, newer.replace("\"keys\"", "\"chains\"")).expect("newer keys");
    let export = fs::read_to_string(home.join("all.jsonl")).expect("the export");
    fs::write(home.join("all.jsonl"), export.replacen("\"version\":4", "\"version\":8", 1))
        .expect("a newer export");
    let before = fs::read(&keys).expect("the keys");
    for (command, version) in [
        (&["serve", "--storage", "log", "--data-dir", "data"][..], "version 7"),
        (&["log", "check", "data", "--repair"], "version 7"),
        (&["log", "import", "all.jsonl", "data", "--replace"], "version 8"),
        (&["log", "import", "all.jsonl", "http://127.0.0.1:9"], "version 8"),
    ] {
        let refused = tool(command, home);
        assert!(
            !refused.status.success() && said(&refused).contains(version),
            "{}",
            said(&refused)
        );
        assert!(said(&refused).contains("reads version "), "{}", said(&refused));
        // A server opens its log before it reads the keys.
        assert_eq!(fs::read(&keys).expect("the keys"), before, "{command:?}");
        assert!(!home.join("data.replaced-1").exists(), "{command:?}");
    }
}

/// A server keeps its subscriptions in the log, too. They are not for another server.
#[test]
fn the_export_of_a_directory_is_imported_into_a_server() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let server = serve(&home.join("data"));
    let text = ("Content-Type", "text/plain");
    server.expect(201, "PUT", "first", &[text], "one");
    server.expect(201, "PUT", "wakes", &[("Content-Type", "application/json")], "");
    let subscription = r#"{"type":"pull-wake","pattern":"*","wake_stream":"wakes"}"#;
    server.expect(201, "PUT", "__ds/subscriptions/jobs", &[], subscription);
    server.expect(201, "PUT", "last", &[text], "two");
    server.stop();
    succeeds(&["log", "export", "data", "-o", "all.jsonl"], home);
    let other = serve(&home.join("other"));
    let imported = succeeds(&["log", "import", "all.jsonl", &other.url], home);
    assert!(said(&imported).contains("imported 3 streams"), "{}", said(&imported));
    assert!(said(&imported).contains("left out: the subscription `jobs`"), "{}", said(&imported));
    assert!(other.read("first").ends_with("one") && other.read("last").ends_with("two"));

    // Forks cannot be imported so, which is noticed before anything is written.
    let fork = [("Stream-Forked-From", "/v1/stream/last")];
    other.expect(201, "PUT", "fork", &fork, "");
    other.stop();
    succeeds(&["log", "export", "other", "-o", "forks.jsonl"], home);
    let third = serve(&home.join("third"));
    let refused = tool(&["log", "import", "forks.jsonl", &third.url], home);
    assert!(
        !refused.status.success() && said(&refused).contains("`fork` is a fork"),
        "{}",
        said(&refused)
    );
    third.expect(404, "GET", "first", &[], "");
}

/// Damaged keys stop a start, which says what to do, and not the one after that was done.
#[test]
fn damaged_keys_are_found_kept_aside_and_made_anew() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let server = serve(&home.join("data"));
    write_streams(&server);
    let before = NAMES.map(|name| server.read(name));
    server.stop();
    succeeds(&["log", "check", "data"], home);
    let keys = home.join("data/keys/webhook-keys.json");
    let whole = fs::read(&keys).expect("the keys");
    let cut = &whole[..whole.len() / 2];
    fs::write(&keys, cut).expect("damage");

    let refused = tool(&["serve", "--storage", "log", "--data-dir", "data"], home);
    let what_to_do = said(&refused);
    assert!(!refused.status.success(), "{what_to_do}");
    assert!(what_to_do.contains("streamkeeper log check --repair data"), "{what_to_do}");
    let found = tool(&["log", "check", "data"], home);
    assert_eq!(found.status.code(), Some(1));
    assert!(said(&found).contains("keys of webhooks are damaged"), "{}", said(&found));
    assert!(said(&found).contains("1 finding"), "{}", said(&found));
    assert_eq!(fs::read(&keys).expect("the keys"), cut, "a check changes nothing");

    let repaired = tool(&["log", "check", "--repair", "data"], home);
    assert!(said(&repaired).contains("data/quarantine/webhook-keys.json"), "{}", said(&repaired));
    assert_eq!(fs::read(home.join("data/quarantine/webhook-keys.json")).expect("a copy"), cut);
    succeeds(&["log", "check", "data"], home);
    let server = serve(&home.join("data"));
    assert_eq!(NAMES.map(|name| server.read(name)), before);
    server.stop();
    assert!(fs::read(&keys).expect("new keys").len() >= whole.len());
}

#[test]
fn damaged_streams_are_served_as_corrupt_until_they_are_repaired() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let server = serve(&home.join("data"));
    write_streams(&server);
    let before = NAMES.map(|name| server.read(name));
    server.stop();
    let journal = home.join("data/journal/0000000000000000.journal");
    let mut bytes = fs::read(&journal).expect("the journal");
    let message = b"{\"x\":1}";
    let at = bytes.windows(7).position(|window| window == message).expect("the message");
    bytes[at + 5] ^= 1;
    fs::write(&journal, bytes).expect("damage");

    let found = tool(&["log", "check", "data"], home);
    assert_eq!(found.status.code(), Some(1));
    let finding = "journal/0000000000000000.journal, byte ";
    assert!(said(&found).contains(finding), "{}", said(&found));
    assert!(said(&found).contains("stream `json`: a record is damaged"), "{}", said(&found));
    assert!(!tool(&["log", "export", "data"], home).status.success());
    let repaired = tool(&["log", "check", "data", "--repair"], home);
    assert!(said(&repaired).contains("kept as it was: quarantine/"), "{}", said(&repaired));
    let server = serve(&home.join("data"));
    for at in [0, 2, 3] {
        assert_eq!(server.read(NAMES[at]), before[at]);
    }
    let corrupt = server.read("json");
    assert!(
        corrupt.starts_with("HTTP/1.1 500") && corrupt.contains("storage_corrupt"),
        "{corrupt}"
    );
    server.stop();

    let marked = succeeds(&["log", "check", "data"], home);
    assert!(said(&marked).contains("not served: stream `json`"), "{}", said(&marked));
    let truncated = tool(&["log", "check", "data", "--repair", "--truncate-damaged"], home);
    assert!(said(&truncated).contains("truncated: stream `json`"), "{}", said(&truncated));
    succeeds(&["log", "check", "data"], home);
    let server = serve(&home.join("data"));
    let kept = server.read("json");
    assert!(kept.starts_with("HTTP/1.1 200") && kept.ends_with("[]"), "{kept}");
    server.stop();
}

/// A log with a few streams, written by a server.
fn written(home: &Path) {
    let server = serve(&home.join("data"));
    write_streams(&server);
    server.stop();
}

#[test]
fn an_export_replaces_nothing_that_it_was_not_told_to_replace() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    written(home);
    let export = succeeds(&["log", "export", "data"], home).stdout;
    succeeds(&["log", "export", "data", "-o", "/dev/null"], home);
    succeeds(&["log", "export", "data", "-o", "file"], home);
    let refused = tool(&["log", "export", "data", "-o", "file"], home);
    assert!(!refused.status.success() && said(&refused).contains("--force"), "{}", said(&refused));
    fs::write(home.join("file"), "mine").expect("a file");
    std::os::unix::fs::symlink("file", home.join("link")).expect("a link");
    assert!(!tool(&["log", "export", "data", "-o", "link"], home).status.success());
    assert_eq!(fs::read(home.join("file")).expect("the file"), b"mine");
    succeeds(&["log", "export", "data", "-o", "link", "--force"], home);
    assert_eq!(fs::read(home.join("file")).expect("the file"), export);
    assert!(fs::symlink_metadata(home.join("link")).expect("it is there").is_symlink());
    for (target, link) in [("far", "chain"), ("chain", "long chain")] {
        std::os::unix::fs::symlink(target, home.join(link)).expect("a link");
    }
    succeeds(&["log", "export", "data", "-o", "long chain"], home);
    assert_eq!(fs::read(home.join("far")).expect("the end of the chain"), export);
    for link in ["chain", "long chain"] {
        assert!(fs::symlink_metadata(home.join(link)).expect("it is there").is_symlink(), "{link}");
    }
    for own in ["data/FORMAT", "data/journal/new"] {
        let refused = tool(&["log", "export", "data", "-o", own, "--force"], home);
        assert!(!refused.status.success() && said(&refused).contains(own), "{}", said(&refused));
    }
    succeeds(&["log", "check", "data"], home);
    let to_stdout = succeeds(&["log", "export", "data", "-o", "/dev/stdout"], home).stdout;
    assert_eq!(to_stdout, export);
    let fifo = home.join("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().expect("mkfifo runs").success());
    let reader = std::thread::spawn({
        let fifo = fifo.clone();
        move || fs::read(fifo).expect("the lines")
    });
    succeeds(&["log", "export", "data", "-o", "fifo"], home);
    assert_eq!(reader.join().expect("it reads"), export);
    use std::os::unix::fs::FileTypeExt;
    assert!(fs::metadata(&fifo).expect("it is there").file_type().is_fifo());
    assert!(!home.join("file.partial").exists());
}

#[test]
fn an_export_to_a_full_disk_names_its_output() {
    if !rig::require_linux("a device that is always full") {
        return;
    }
    let home = tempfile::tempdir().expect("a directory");
    written(home.path());
    let full = tool(&["log", "export", "data", "-o", rig::FULL_DEVICE], home.path());
    assert!(!full.status.success() && said(&full).contains(rig::FULL_DEVICE), "{}", said(&full));
}

#[test]
fn a_broken_pipe_ends_a_tool_without_a_word() {
    let home = tempfile::tempdir().expect("a directory");
    written(home.path());
    for arguments in [["log", "export", "data"], ["log", "check", "data"]] {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut tool = Command::new(BINARY);
        tool.current_dir(home.path()).args(arguments).stdout(writer).stderr(Stdio::piped());
        let ended = tool.output().expect("the tool runs");
        assert!(ended.stderr.is_empty(), "{}", String::from_utf8_lossy(&ended.stderr));
    }
}

/// Mounts are made in a namespace of their own, which takes a privileged user.
#[test]
fn tools_work_on_mounts() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    let in_namespace = |script: &str| {
        let mut shell = Command::new("unshare");
        shell.args(["-m", "sh", "-exc", script, BINARY]).current_dir(home);
        shell.output()
    };
    fs::create_dir(home.join("mount")).expect("a directory");
    let may_mount = in_namespace("mount -t tmpfs none mount");
    if !may_mount.is_ok_and(|output| output.status.success()) {
        rig::skip("mounting a tmpfs is not permitted");
        return;
    }
    written(home);
    for script in [
        // Looking needs nothing to be writable.
        "mount --bind data data; mount -o remount,bind,ro data
         \"$0\" log check data; \"$0\" log export data > read-only.jsonl
         ! \"$0\" log check data --repair --drop-damaged > /dev/null 2>&1 || true",
        "\"$0\" log export data -o data.jsonl; cmp data.jsonl read-only.jsonl",
        "mount -t tmpfs none mount; mkdir mount/lost+found
         \"$0\" log import data.jsonl mount; \"$0\" log check mount; test -d mount/lost+found
         \"$0\" log import data.jsonl mount --replace; \"$0\" log check mount; \"$0\" log check mount/replaced-1
         \"$0\" log export mount > again.jsonl; cmp data.jsonl again.jsonl",
        "mount --bind mount mount; \"$0\" log import data.jsonl mount
         \"$0\" log export mount > again.jsonl; cmp data.jsonl again.jsonl",
    ] {
        let output = in_namespace(script).expect("it runs");
        assert!(output.status.success(), "{script}: {}", said(&output));
    }
}

#[test]
fn the_help_is_readable_and_variables_of_the_server_do_no_harm() {
    let home = tempfile::tempdir().expect("a directory");
    let help = said(&succeeds(&["--help"], home.path()));
    assert!(help.contains("Usage:") && help.contains("append"), "{help}");
    let mut check = Command::new(BINARY);
    check.args(["log", "check", "nowhere"]).env("STREAMKEEPER_LISTEN", "127.0.0.1:1");
    let checked = check.current_dir(home.path()).output().expect("the tool runs");
    assert_eq!(checked.status.code(), Some(2), "{}", said(&checked));
    assert!(said(&checked).contains("nowhere"), "{}", said(&checked));
    assert!(!tool(&["log", "check", "x", "--truncate-damaged"], home.path()).status.success());
}
