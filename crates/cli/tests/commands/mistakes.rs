//! Mistakes of the first minutes: a second server, a file as text, several names at once.

use std::fs;
use std::process::Output;

use streamkeeper_testkit::rig;

use crate::kit::Server;
use crate::kit::client::{Recorder, command, succeeded, text};

fn code_and_message(output: &Output) -> (Option<i32>, String) {
    (output.status.code(), text(&output.stderr))
}

#[test]
fn a_second_server_names_the_process_and_both_flags() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("data");
    let data = data.to_str().expect("a path");
    let first = Server::start(&["--data-dir", data]);
    let second = command("", &["serve", "--listen", "127.0.0.1:0", "--data-dir", data]).output();
    let (code, said) = code_and_message(&second.expect("it runs"));
    assert_eq!(code, Some(1), "{said}");
    let id = format!("process {}", first.process.id());
    let holder = if rig::IS_LINUX { id.as_str() } else { "another process" };
    for part in [data, "is in use by", holder, "--data-dir DIR", "--listen 127.0.0.1:4440"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    let port = first.url.trim_start_matches("http://");
    let taken = command("", &["serve", "--listen", port, "--storage", "memory"]).output();
    let (code, said) = code_and_message(&taken.expect("it runs"));
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("Choose another port with --listen"), "{said}");
}

#[test]
fn several_streams_are_deleted_at_once() {
    let server = Server::in_memory(&[]);
    for name in ["a", "b", "logs/1", "logs/2", "logs/3"] {
        server.does(&["create", name]);
    }
    let (code, said) = code_and_message(&server.run(&["rm", "a", "missing", "b"]));
    assert_eq!(code, Some(3), "{said}");
    assert!(said.contains("/missing: the stream does not exist"), "{said}");
    assert_eq!(server.does(&["ls"]), "logs/1\nlogs/2\nlogs/3\n");

    // Without a terminal there is no question.
    let (code, said) = code_and_message(&server.run(&["rm", "--prefix", "logs/"]));
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("3 streams, logs/1 to logs/3. Add --yes"), "{said}");
    let (code, said) = code_and_message(&server.run(&["rm", "--yes", "--prefix", ""]));
    assert_eq!(code, Some(2), "{said}");
    assert_eq!(server.does(&["ls"]), "logs/1\nlogs/2\nlogs/3\n");

    server.does(&["rm", "--yes", "--prefix", "/logs/"]);
    let (code, said) = code_and_message(&server.run(&["ls"]));
    assert_eq!((code, said.contains("the server has no streams")), (Some(0), true), "{said}");
    let (code, said) = code_and_message(&server.run(&["rm", "--yes", "--prefix", "logs/"]));
    assert_eq!((code, said.contains("nothing to delete")), (Some(0), true), "{said}");
}

#[test]
fn a_wrong_text_creates_nothing_and_a_file_needs_its_flag() {
    let server = Server::in_memory(&[]);
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("orders.jsonl");
    fs::write(&file, "{}\n").expect("a file");
    let file = file.to_str().expect("a path");
    for name in [file.to_owned(), format!("@{file}")] {
        let (code, said) = code_and_message(&server.run(&["append", "orders", "--json", &name]));
        assert_eq!(code, Some(1), "{said}");
        assert!(said.contains(&format!("--input {file}")), "{said}");
        assert!(said.contains("Nothing was written"), "{said}");
    }
    assert_eq!(server.does(&["ls"]), "");
    server.does(&["create", "orders", "--json"]);
    let (_, said) = code_and_message(&server.run(&["append", "orders", file]));
    assert!(said.contains(&format!("--input {file}")), "{said}");
}

#[test]
fn another_server_gets_a_connection_for_each_stream() {
    let status = "200 OK\r\nContent-Type: application/json\r\nStream-Next-Offset: 7\r\nStream-Up-To-Date: true";
    let other = Recorder::start(status, "[1,2,3]");
    let tail = |arguments: &[&str]| {
        command(&other.url, &[&["tail", "-n", "2"], arguments].concat()).output().expect("it runs")
    };
    let printed = text(&tail(&["a", "b"]).stdout);
    let mut lines: Vec<&str> = printed.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["a: 2", "a: 3", "b: 2", "b: 3"]);
    let objects = text(&tail(&["a", "b", "--output", "json"]).stdout);
    assert!(objects.contains(r#"{"stream":"b","offset":"7","data":3}"#), "{objects}");
    let (code, said) = code_and_message(&tail(&["--prefix", "a"]));
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("`streamkeeper tail -f A B`"), "{said}");
}

#[test]
fn a_server_without_streams_or_subscriptions_says_so() {
    let server = Server::in_memory(&[]);
    assert!(server.does(&["doctor"]).contains("/readyz: {\"status\":\"ok\""));
    let (code, said) = code_and_message(&server.run(&["sub", "list"]));
    assert_eq!((code, said.contains("`streamkeeper sub create`")), (Some(0), true), "{said}");
    server.does(&["create", "logs/1", "--data", "begin"]);
    let (code, said) = code_and_message(&server.run(&["tail", "--prefix", "log/"]));
    assert_eq!((code, said.as_str()), (Some(0), "there are no messages\n"));
    let (_, said) = code_and_message(&server.run(&["tail", "--prefix", "logs/"]));
    assert_eq!(said, "");
}

#[test]
fn a_refused_request_names_the_grant_that_it_needs() {
    let home = tempfile::tempdir().expect("a directory");
    let keys = home.path().join("keys.json");
    let keys = keys.to_str().expect("a path");
    let create = ["key", "create", "--keys", keys, "--grant", "read:logs/"];
    let key = succeeded(&mut command("", &create));
    let server = Server::in_memory(&["--keys", keys]);
    for (arguments, grant) in [
        (&["create", "logs/1"][..], "the grant `create`"),
        (&["delete", "logs/1"], "the grant `delete`"),
        (&["read", "other", "--from", "-1"], "may not read"),
        (&["list", "logs/"], "`list` for a prefix"),
    ] {
        let output = server.command(arguments).env("STREAM_AUTH", key.trim()).output();
        let (code, said) = code_and_message(&output.expect("it runs"));
        assert_eq!(code, Some(5), "{arguments:?}: {said}");
        assert!(said.contains(grant), "{arguments:?}: {said}");
    }
}
