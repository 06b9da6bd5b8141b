//! Commands whose work grows with the data. With STREAMKEEPER_LONG, real timeouts pass too.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};
use std::thread;
use std::time::Duration;

use streamkeeper_testkit::rig;

use crate::kit::client::{command, read_head, succeeded, text};
use crate::kit::{BINARY, Server};

/// Runs a scripted server, and returns its URL.
fn scripted(script: impl FnOnce(&TcpListener) + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    thread::spawn(move || script(&listener));
    url
}

fn next_request(listener: &TcpListener) -> (TcpStream, String) {
    let (mut connection, _) = listener.accept().unwrap();
    let head = read_head(&mut connection);
    (connection, head)
}

fn answer(mut connection: TcpStream, status: &str, body: &str) {
    let status = format!("{status}\r\nStream-Server: streamkeeper");
    let head = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}", body.len());
    write!(connection, "{head}\r\n\r\n{body}").unwrap();
}

const ERASED: &str = r#"{"messages":1,"bytes":5}"#;

/// A server that reports progress for some seconds, sends a text, and is silent afterwards.
fn slow_eraser(seconds: usize, last: &str) -> String {
    let last = last.to_owned();
    scripted(move |listener| {
        let (mut erasure, head) = next_request(listener);
        assert!(head.contains("progress=true"), "{head}");
        erasure.write_all(b"HTTP/1.1 202 Accepted\r\nStream-Server: streamkeeper\r\n\r\n").unwrap();
        for _ in 0..seconds {
            writeln!(erasure, r#"{{"done":0,"total":0}}"#).unwrap();
            thread::sleep(Duration::from_secs(1));
        }
        erasure.write_all(last.as_bytes()).unwrap();
        drop(listener.accept());
    })
}

#[test]
fn erase_reports_a_failure_that_follows_progress() {
    let conflict = r#"{"status":409,"code":"kept_for_forks","detail":"a fork reads it"}"#;
    for (last, said) in [(conflict, "a fork reads it"), ("{}", "does not say")] {
        let url = slow_eraser(1, &format!("{last}\n"));
        let output = command(&url, &["erase", "ada", "--all"]).output().unwrap();
        assert!(!output.status.success() && text(&output.stderr).contains(said), "{output:?}");
    }
}

#[test]
fn erase_waits_while_the_server_works_and_shows_the_time() {
    if !rig::require_linux("the options of its `script`") {
        return;
    }
    let is_long = std::env::var_os("STREAMKEEPER_LONG").is_some();
    let url = slow_eraser(if is_long { 35 } else { 4 }, &format!("{ERASED}\n"));
    let line = format!("'{BINARY}' erase ada --all --url {url}");
    let mut terminal = Command::new("script");
    terminal.args(["-qec", &line, "/dev/null"]).env("TERM", "xterm").env_remove("NO_COLOR");
    let shown = succeeded(terminal.stdin(Stdio::null()));
    assert!(shown.contains("erasing (00:00:") && shown.contains("erased: 1 message"), "{shown}");
    if !is_long {
        return;
    }

    for (seconds, limit) in [(1, None), (100, Some("--retry-for=1s"))] {
        let url = slow_eraser(seconds, "");
        let output = command(&url, &["erase", "ada", "--all"]).args(limit).output().unwrap();
        assert_eq!(output.status.code(), Some(6), "{output:?}");
        assert!(text(&output.stderr).contains("within 30s"), "{output:?}");
    }
}

/// Deletes the streams below `p/`. Returns the exit code, and the names that it reports.
fn delete_all(url: &str) -> (Option<i32>, Vec<String>) {
    let output = command(url, &["delete", "--prefix", "p/", "--yes"]).output().unwrap();
    let said = text(&output.stderr);
    let deleted = said.lines().filter(|line| line.starts_with("deleted: "));
    let names = deleted.map(|line| line.rsplit('/').next().unwrap().to_owned());
    (output.status.code(), names.collect())
}

#[test]
fn deletions_overlap_and_each_is_reported_in_order_even_after_a_failure() {
    let url = scripted(|listener| {
        let names = r#"{"prefix":"","streams":[{"name":"a"},{"name":"b"},{"name":"c"}]}"#;
        answer(next_request(listener).0, "200 OK", names);
        // The command asks whether a stream has the name of the folder.
        answer(next_request(listener).0, "403 Forbidden", "");
        // Each deletion first asks for the incarnation.
        for (connection, _) in [(); 3].map(|()| next_request(listener)) {
            answer(connection, "403 Forbidden", "");
        }
        for (connection, head) in [(); 3].map(|()| next_request(listener)).into_iter().rev() {
            let status = if head.contains("p/b") { "403 Forbidden" } else { "204 No Content" };
            answer(connection, status, "");
        }
    });
    assert_eq!(delete_all(&url), (Some(5), vec!["a".to_owned(), "c".to_owned()]));
}

#[test]
fn deletions_succeed_within_the_limits_of_a_server() {
    for limit in ["--max-request-rate=4", "--max-connections-per-address=2"] {
        let server = Server::in_memory(&[limit]);
        let names: Vec<String> = (0..8).map(|number| number.to_string()).collect();
        for name in &names {
            server.does(&["create", &format!("p/{name}")]);
        }
        assert_eq!(delete_all(&server.url), (Some(0), names), "{limit}");
        assert_eq!(server.does(&["list"]), "");
    }
}

#[test]
fn a_backup_gives_up_on_a_silent_server() {
    if !rig::is_long() {
        return;
    }
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new(BINARY).args(["backup", &url]).arg(folder.path().join("a")).output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output.stderr).contains("has not answered for 120s"), "{output:?}");
    assert_eq!(folder.path().read_dir().unwrap().count(), 0);
}
