//! `log import` deletes nothing that it cannot replace, and reads an export however it was saved.

use std::process::Output;

use crate::kit::Server;
use crate::kit::client::text;
use crate::kit::proxy::Proxy;

/// An export of version 2, with the folded table `table` and a text stream.
const STORED: &str = include_str!("../../../../storage-log/src/tools/export/version-2.jsonl");

/// The lines of an export that do not depend on its version: all but the first and the last.
fn streams_of(export: &str) -> Vec<&str> {
    export.lines().skip(1).filter(|line| !line.starts_with(r#"{"end":"#)).collect()
}

/// An export of the streams `a` and `b`, with 2,000 bytes in `b`.
fn export() -> String {
    let source = Server::in_memory(&[]);
    source.does(&["append", "a", "--json", "\"new\""]);
    source.does(&["append", "b", "--json", &format!("\"{}\"", "x".repeat(2000))]);
    source.does(&["log", "export", &source.url])
}

/// A server with other data in `a` and `b`.
fn target(flags: &[&str]) -> Server {
    let server = Server::in_memory(flags);
    for name in ["a", "b"] {
        server.does(&["create", name, "--data", "old"]);
    }
    server
}

fn replace(server: &Server, export: &str) -> Output {
    server.fed(&["log", "import", "-", &server.url, "--replace"], export.as_bytes())
}

fn assert_refused(server: &Server, export: &str, reason: &str) {
    let refused = replace(server, export);
    let said = text(&refused.stderr);
    assert!(!refused.status.success() && said.contains(reason), "{said}");
    assert_eq!([server.does(&["read", "a"]), server.does(&["read", "b"])], ["old\n"; 2], "{said}");
}

#[test]
fn streams_with_forks_are_not_replaced() {
    let server = target(&[]);
    let export = export();
    server.does(&["fork", "b", "empty", "--at", "-1"]);
    assert_refused(&server, &export, "`b` was not replaced: its forks");
    assert_refused(&server, &server.does(&["log", "export", &server.url]), "its forks");
    // A deleted fork with forks of its own still holds its source.
    server.does(&["fork", "b", "middle"]);
    server.does(&["fork", "middle", "last"]);
    server.does(&["delete", "empty", "middle"]);
    assert_refused(&server, &export, "its forks");
    assert_eq!(replace(&server, &export).status.code(), Some(4));
}

#[test]
fn a_fork_is_replaced_and_no_trial_copy_stays() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "source", "--data", "old"]);
    server.does(&["fork", "source", "a"]);
    let replaced = replace(&server, &export());
    assert!(text(&replaced.stderr).starts_with("imported 2 streams"), "{replaced:?}");
    assert_eq!(server.does(&["read", "a"]), "\"new\"\n");
    assert_eq!(server.does(&["list"]).lines().count(), 3);
}

#[test]
fn no_subscription_receives_a_trial_copy() {
    let server = target(&[]);
    let export = export();
    // The deletions fail, so the trial copies remain.
    let proxy = Proxy::start(&server.url);
    proxy.set(|head| head.starts_with("DELETE").then_some(("403 Forbidden", "text/plain", "no")));
    server.does(&["sub", "create", "early", "--pattern", "**", "--from", "now"]);
    let import = ["log", "import", "-", &proxy.origin, "--replace", "--retry-for", "0s"];
    assert!(!server.fed(&import, export.as_bytes()).status.success());
    assert!(server.does(&["list"]).contains("a/streamkeeper-import.tmp"));
    server.does(&["sub", "create", "late", "--pattern", "*/*", "--from", "-1"]);
    server.does(&["create", "a/other.tmp", "--data", "work"]);
    for id in ["early", "late"] {
        let shown = server.does(&["sub", "show", id, "--output", "json"]);
        assert!(shown.contains("a/other.tmp") && !shown.contains("import.tmp"), "{shown}");
    }
}

#[test]
fn cut_or_damaged_input_replaces_nothing() {
    let server = target(&[]);
    let export = export();
    assert_refused(&server, &export[..export.len() - 100], "was cut");
    assert_refused(&server, &export[..export.rfind("{\"end\"").expect("an end")], "was cut");
    assert_refused(&server, &export.replace("\"b\"", "\"c\""), "checksum mismatch");
    assert_refused(&server, &export.repeat(2), "follows the last line");
}

#[test]
fn data_that_the_server_refuses_replaces_nothing() {
    let export = export();
    for limit in [["--max-body", "1KiB"], ["--max-stream-bytes", "1KiB"]] {
        let server = target(&limit);
        assert_refused(&server, &export, "nothing was replaced");
        assert_eq!(server.does(&["list"]).lines().count(), 2, "no trial copy stays");
    }
}

#[test]
fn a_client_that_may_not_append_replaces_nothing() {
    let home = tempfile::tempdir().expect("a directory");
    let keys = home.path().join("keys.json").display().to_string();
    Server::in_memory(&[]).does(&["key", "create", "--grant", "*:*", "--keys", &keys]);
    let server = target(&["--keys", &keys, "--anonymous", "create,read,delete:*"]);
    assert_refused(&server, &export(), "nothing was replaced");
}

#[test]
fn an_erased_message_does_not_return_as_a_value() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().to_str().expect("a path of UTF-8");
    let source = Server::start(&["--data-dir", data]);
    let messages = r#"[10,0,null,42,{"user":"bob"},"0 ,",[0,null],"last","hi",true]"#;
    source.does(&["create", "some", "--json", "--data", messages]);
    source.does(&["erase", "some", "message:0", "message:3..message:5", "message:7..now"]);
    source.does(&["create", "all", "--json", "--data", "[10,20]", "--closed"]);
    source.does(&["erase", "all", "--all"]);
    let of_url = source.does(&["log", "export", &source.url]);
    drop(source);
    let target = Server::in_memory(&[]);
    for export in [of_url, target.does(&["log", "export", data])] {
        assert!(replace(&target, &export).status.success());
        assert_eq!(target.does(&["read", "some"]), "0\nnull\n\"0 ,\"\n[0,null]\n");
        assert_eq!(target.does(&["read", "all"]), "");
    }
}

#[test]
fn an_export_is_imported_from_a_named_pipe() {
    let server = Server::in_memory(&[]);
    server.takes(&["log", "import", "/dev/stdin", &server.url], export().as_bytes());
    assert_eq!(server.does(&["read", "a"]), "\"new\"\n");
}

#[test]
fn an_export_is_imported_however_its_text_was_saved() {
    let utf16 =
        |text: String, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
    let windows = format!("\u{feff}{}", STORED.replace('\n', "\r\n"));
    let saved: [Vec<u8>; 7] = [
        STORED.into(),
        STORED.trim_end().into(),
        format!("\n{}\n", STORED.replace('\n', " \n\n")).into(),
        STORED.replace('\n', "\r").into(),
        windows.clone().into(),
        utf16(windows.clone(), u16::to_le_bytes),
        utf16(windows, u16::to_be_bytes),
    ];
    let home = tempfile::tempdir().expect("a directory");
    let server = Server::in_memory(&[]);
    for (number, saved) in saved.iter().enumerate() {
        let dir = home.path().join(number.to_string()).display().to_string();
        server.takes(&["log", "import", "-", &dir], saved);
        let again = server.does(&["log", "export", &dir]);
        assert_eq!(streams_of(&again), streams_of(STORED), "{number}");
        server.takes(&["log", "import", "-", &server.url, "--replace"], saved);
        // In UTF-16 each character of this name has a byte that is a line feed.
        assert_eq!(server.does(&["read", "text/\u{10a}\u{a15}"]), "hello\n", "{number}");
    }
    let unmarked = utf16(STORED.into(), u16::to_le_bytes);
    let refused = server.fed(&["log", "import", "-", &server.url], &unmarked);
    let said = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && said.contains("byte order mark"), "{said}");
}
