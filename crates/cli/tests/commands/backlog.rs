//! The backlog of a subscription: `sub show`, `list`, `retry`, `skip` and `delete`, and `doctor`.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::io::{self, BufRead, BufReader};
use std::process::{Output, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper_client::Client;
use streamkeeper_testkit::eventually;

use crate::kit::Server;
use crate::kit::client::{Recorder, Started, command, succeeded, text};
use crate::kit::proxy::Proxy;

/// A server with the subscription `s` for `in/*`, and two pending messages in `in/a`.
fn server() -> Server {
    let server = Server::in_memory(&[]);
    server.does(&["sub", "create", "s", "--pattern", "in/*"]);
    server.takes(&["append", "in/a", "--json"], b"\"first\"\n\"second\"\n");
    server
}

fn shown(server: &Server, flags: &[&str]) -> Value {
    let line = [&["sub", "show", "s", "--output", "json"], flags].concat();
    serde_json::from_str(&server.does(&line)).unwrap()
}

fn cursor(server: &Server) -> String {
    shown(server, &[])["pending"][0]["ackedOffset"].as_str().unwrap().to_owned()
}

fn assert_refused(output: &Output, reason: &str) {
    assert_refused_after(output, "", reason);
}

fn assert_refused_after(output: &Output, printed: &str, reason: &str) {
    let said = text(&output.stderr);
    assert_eq!((output.status.code(), &*output.stdout), (Some(4), printed.as_bytes()), "{said}");
    assert!(said.contains(reason) && said.contains("Nothing was changed"), "{said}");
}

/// Lets a worker fail once at the oldest stream, which then pauses for an hour.
async fn fail_with(server: &Server, error: &'static str) {
    let client = Client::new(format!("{}/v1/stream", server.url)).unwrap();
    let subscription = client.subscription("s");
    let worker = subscription.worker("w").retry_pause(Duration::from_secs(3600));
    let has_failed = async {
        while subscription.backlog().page().await.unwrap().backlog.failing == 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        ended = worker.run(async |_, _| Err(error.into())) => panic!("{ended:?}"),
        () = has_failed => {}
    }
}

#[tokio::test]
async fn a_failing_stream_is_shown_with_its_error_until_it_is_retried() {
    let server = server();
    let error = "no\nin/forged\x1b]0;title\x07";
    fail_with(&server, error).await;
    let printed = server.does(&["sub", "show", "s"]);
    assert!(
        printed.contains("\nbacklog: 1 stream, 17 B; 0 runnable, 0 running, 1 failing; "),
        "{printed}"
    );
    assert!(printed.ends_with("\n  error: no in/forged\\u001b]0;title\\u0007\n"), "{printed}");
    let before = &shown(&server, &[])["pending"][0];
    assert_eq!((&before["failures"], &before["error"]), (&json!(1), &json!(error)));
    assert!(before["retryInMs"].as_u64().unwrap() > 60_000, "{before}");

    server.does(&["sub", "retry", "s", "in/a"]);
    let after = &shown(&server, &[])["pending"][0];
    assert_eq!((&after["failures"], &after["retryInMs"]), (&json!(0), &Value::Null));
    assert_eq!(after["ackedOffset"], before["ackedOffset"]);
}

#[test]
fn pending_streams_are_shown_oldest_first_across_pages() {
    let server = server();
    server.does(&["append", "in/b", "--json", "1"]);
    let client = Client::new(format!("{}/v1/stream", server.url)).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        for number in 0..1000 {
            client.stream(&format!("in/c{number}")).create().data("x").await.unwrap();
        }
    });
    let paths = |flags: &[&str]| -> Vec<String> {
        let shown = shown(&server, flags);
        assert_eq!(shown["backlog"]["streams"], 1002);
        let pending = shown["pending"].as_array().unwrap().iter();
        pending.map(|entry| entry["path"].as_str().unwrap().to_owned()).collect()
    };
    assert_eq!(paths(&["--limit=2"]), ["in/a", "in/b"]);
    assert_eq!(paths(&["--stream=in/c7"]), ["in/c7"]);
    assert_eq!(paths(&["--limit=0"]).len(), 0);
    let mut most = paths(&["--limit=1001"]);
    most.sort();
    most.dedup();
    assert_eq!(most.len(), 1001);
    let said = text(&server.run(&["sub", "show", "s"]).stderr);
    assert!(said.starts_with("982 more pending streams"), "{said}");
}

#[test]
fn an_erasure_aborts_the_handler_of_a_deleted_stream() {
    let server = server();
    let script = "cat; echo; exec sleep 600";
    let mut work = server.command(&["sub", "work", "s", "--single", "--", "sh", "-c", script]);
    let mut work = Started(work.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
    let mut lines = BufReader::new(work.0.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), r#"["first"]"#);
    server.does(&["delete", "--prefix", "in/", "--yes"]);
    server.does(&["erase", "--deleted", "in/"]);
    // The only slot is free once the first command has ended.
    server.takes(&["append", "in/b", "--json"], b"\"next\"\n");
    assert_eq!(lines.next().unwrap().unwrap(), r#"["next"]"#);
}

#[test]
fn a_retry_aborts_a_hanging_handler() {
    let server = server();
    let script = "cat; echo; exec sleep 600";
    let mut work = server.command(&["sub", "work", "s", "--single", "--", "sh", "-c", script]);
    let mut work = Started(work.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
    let mut lines = BufReader::new(work.0.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), r#"["first"]"#);
    let hanging = shown(&server, &[]);
    assert!(hanging["pending"][0]["worker"].is_string(), "{hanging}");
    assert_eq!([&hanging["backlog"]["running"], &hanging["backlog"]["workers"]], [1, 1]);
    for (verb, next) in [("retry", r#"["first"]"#), ("skip", r#"["second"]"#)] {
        server.does(&["sub", verb, "s", "in/a"]);
        assert_eq!(lines.next().unwrap().unwrap(), next);
    }
    assert_refused(&server.run(&["sub", "skip", "s", "in/a"]), "already skipped");
}

#[tokio::test]
async fn a_message_of_a_failed_batch_is_neither_printed_nor_skipped_without_force() {
    let server = server();
    fail_with(&server, "no").await;
    let at = cursor(&server);
    for advice in ["`single`", "--force"] {
        assert_refused(&server.run(&["sub", "skip", "s", "in/a", "--at", &at]), advice);
    }
    server.does(&["create", "in/text", "--data", "one"]);
    assert_refused(&server.run(&["sub", "skip", "s", "in/text"]), "not JSON");
    assert_eq!(cursor(&server), at);
}

#[test]
fn a_skip_prints_one_message_and_removes_nothing() {
    let server = server();
    let first = cursor(&server);
    assert_eq!(
        server.does(&["sub", "skip", "--force", "s", "in/a", "--at", &first]),
        "\"first\"\n"
    );
    for verb in ["skip", "retry"] {
        assert_refused(&server.run(&["sub", verb, "s", "in/a", "--at", &first]), "in/a waits at");
    }
    let object = server.does(&["sub", "skip", "--force", "s", "in/a", "--output", "json"]);
    assert!(object.ends_with(",\"data\":\"second\"}\n"), "{object}");
    for verb in ["skip", "retry"] {
        assert_refused(&server.run(&["sub", verb, "s", "in/a"]), "in/a has no pending work");
        assert_eq!(server.run(&["sub", verb, "other", "in/a"]).status.code(), Some(3));
    }
    assert_eq!(server.does(&["read", "in/a"]), "\"first\"\n\"second\"\n");

    server.does(&["create", "in/text", "--data", "two\nlines\n"]);
    server.does(&["append", "in/text", "later"]);
    assert_eq!(server.does(&["sub", "skip", "--force", "s", "in/text"]), "two\nlines\n");
}

#[test]
fn a_skip_of_trimmed_data_keeps_the_message_after_it() {
    let server = server();
    server.does(&["trim", "in/a", "--before", "now-1"]);
    let gap = server.run(&["sub", "skip", "--force", "s", "in/a"]);
    assert!(gap.status.success() && gap.stdout.is_empty(), "{gap:?}");
    assert!(text(&gap.stderr).contains("trimmed"), "{gap:?}");
    assert_eq!(server.does(&["sub", "skip", "--force", "s", "in/a"]), "\"second\"\n");
}

#[test]
fn neither_command_acts_if_the_cursor_moves_while_it_runs() {
    for (verb, printed) in [("skip --force", "\"first\"\n"), ("retry", "")] {
        let server = server();
        let proxy = Proxy::start(&server.url);
        let url = server.url.clone();
        proxy.set(move |head| {
            if head.starts_with("POST") {
                succeeded(&mut command(&url, &["sub", "skip", "--force", "s", "in/a"]));
            }
            None
        });
        let line = format!("sub {verb} s in/a");
        let late = command(&proxy.origin, &Vec::from_iter(line.split(' '))).output().unwrap();
        assert_refused_after(&late, printed, "cursor has moved");
        assert_eq!(text(&late.stderr).contains("not skipped: "), verb != "retry", "{late:?}");
        assert_eq!(server.does(&["sub", "skip", "--force", "s", "in/a"]), "\"second\"\n");
    }
}

#[test]
fn a_skip_with_an_unknown_outcome_says_how_to_repeat_it() {
    let server = server();
    let proxy = Proxy::start(&server.url);
    proxy.set(|head| head.starts_with("POST").then_some(("504 Timeout", "text/plain", "")));
    let failed = command(&proxy.origin, &["sub", "skip", "--force", "s", "in/a"]).output().unwrap();
    assert_eq!((failed.status.code(), &*text(&failed.stdout)), (Some(6), "\"first\"\n"));
    assert!(text(&failed.stderr).contains("possibly skipped: "), "{failed:?}");
    assert!(text(&failed.stderr).contains(&format!("--at {}", cursor(&server))), "{failed:?}");
}

#[test]
fn a_retry_with_an_unknown_outcome_says_what_a_repeat_does() {
    let server = server();
    let proxy = Proxy::start(&server.url);
    proxy.set(|head| head.starts_with("POST").then_some(("504 Timeout", "text/plain", "")));
    let failed = command(&proxy.origin, &["sub", "retry", "s", "in/a"]).output().unwrap();
    let said = text(&failed.stderr);
    assert_eq!(failed.status.code(), Some(6), "{said}");
    assert!(said.contains("A repeat aborts the attempt") && !said.contains("safe"), "{said}");
}

#[test]
fn a_message_that_cannot_be_printed_is_not_skipped() {
    let server = server();
    let before = cursor(&server);
    let (reader, writer) = io::pipe().unwrap();
    drop(reader);
    let failed =
        server.command(&["sub", "skip", "--force", "s", "in/a"]).stdout(writer).output().unwrap();
    assert_eq!(cursor(&server), before);
    assert_eq!(failed.status.code(), Some(1), "{failed:?}");
    assert!(text(&failed.stderr).contains("not skipped: "), "{failed:?}");
}

#[test]
fn a_proxy_that_drops_parameters_makes_no_command_give_up_more_work() {
    let server = server();
    let before = cursor(&server);
    let proxy = Proxy::start(&server.url);
    proxy.keep_only(&["offset"]);
    for line in ["sub skip --force s in/a", "sub skip --force s in/other", "sub delete s"] {
        let output = command(&proxy.origin, &Vec::from_iter(line.split(' '))).output().unwrap();
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}: {output:?}");
    }
    assert_eq!(cursor(&server), before);
}

#[test]
fn a_skip_is_refused_if_a_proxy_drops_only_the_page_size() {
    let server = server();
    server.does(&["create", "in/text", "--data", "first"]);
    server.does(&["append", "in/text", "second"]);
    let bytes = || shown(&server, &[])["backlog"]["bytes"].clone();
    let before = bytes();
    let proxy = Proxy::start(&server.url);
    proxy.keep_only(&["offset", "stream"]);
    for stream in ["in/a", "in/text"] {
        let failed =
            command(&proxy.origin, &["sub", "skip", "--force", "s", stream]).output().unwrap();
        assert_eq!((failed.status.code(), &*failed.stdout), (Some(1), &b""[..]), "{failed:?}");
        assert!(text(&failed.stderr).contains("A proxy must pass the query on"), "{failed:?}");
    }
    assert_eq!(bytes(), before);
}

#[test]
fn only_a_forced_deletion_gives_up_pending_work() {
    let server = server();
    assert_refused(&server.run(&["sub", "delete", "s"]), "(streams: 1, bytes: 17)");
    assert_eq!(text(&server.run(&["sub", "delete", "s", "--force"]).stderr), "deleted: s\n");
    assert_eq!(server.does(&["sub", "list"]), "");

    // The message arrives after the command has seen an empty backlog.
    server.does(&["sub", "create", "s", "--pattern", "in/*", "--from", "now"]);
    let proxy = Proxy::start(&server.url);
    let url = server.url.clone();
    proxy.set(move |head| {
        if head.starts_with("DELETE") {
            succeeded(&mut command(&url, &["append", "in/a", "3"]));
        }
        None
    });
    assert_refused(&command(&proxy.origin, &["sub", "delete", "s"]).output().unwrap(), "--force");
    assert_eq!(shown(&server, &[])["backlog"]["streams"], 1);
}

#[test]
fn a_worker_receives_whole_lines_and_then_prevents_the_deletion() {
    let server = Server::in_memory(&[]);
    server.does(&["sub", "create", "s", "--pattern", "in/*"]);
    server.does(&["create", "in/log", "--content-type", "text/plain"]);
    for message in ["one\ntw", "o\nthr", "ee\n"] {
        server.does(&["append", "in/log", "--no-newline", message]);
    }
    let mut work = server.command(&["sub", "work", "s", "--page-size=6", "--", "awk", "1"]);
    let mut work = Started(work.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap());
    let lines = BufReader::new(work.0.stdout.take().unwrap()).lines();
    assert_eq!(Vec::from_iter(lines.take(3).map(Result::unwrap)), ["one", "two", "three"]);

    let is_idle = async || shown(&server, &[])["backlog"]["streams"] == 0;
    tokio::runtime::Runtime::new().unwrap().block_on(eventually("the result", is_idle));
    assert_refused(&server.run(&["sub", "delete", "s"]), "creates the subscription again");
    server.does(&["sub", "delete", "s", "--force"]);
}

#[test]
fn a_server_without_backlogs_is_not_taken_for_an_idle_one() {
    let body = r#"{"id":"s","type":"pull-wake","streams":[],"lease_ttl_ms":1,"status":"active"}"#;
    let other = Recorder::start("200 OK", body);
    let printed = succeeded(&mut command(&other.url, &["sub", "show", "s"]));
    assert!(printed.starts_with("id: s\n") && !printed.contains("backlog"), "{printed}");
    let refusal = command(&other.url, &["sub", "delete", "s"]).output().unwrap();
    assert_refused(&refusal, "--force");
    assert!(!text(&refusal.stderr).contains("sub show"), "{refusal:?}");
    assert!(!other.seen().contains("DELETE"));
}

#[test]
fn a_server_without_the_route_of_backlogs_is_called_too_old() {
    let server = server();
    let old = Proxy::start(&server.url);
    // The response of 0.2.0.
    let status = "404 Not Found\r\nStream-Server: streamkeeper";
    let no_route = (status, "application/problem+json", r#"{"code":"reserved_name"}"#);
    old.set(move |head| head.contains("/backlog").then_some(no_route));
    for verb in ["skip", "retry"] {
        let failed = command(&old.origin, &["sub", verb, "s", "in/a"]).output().unwrap();
        let said = text(&failed.stderr);
        assert_eq!(failed.status.code(), Some(1), "{said}");
        assert!(said.contains("too old") && !said.contains("does not exist"), "{said}");
        let nameless = server.run(&["sub", verb, "", "in/a"]);
        assert!(!nameless.status.success(), "{nameless:?}");
        assert!(!text(&nameless.stderr).contains("too old"), "{nameless:?}");
    }
}

#[test]
fn a_key_that_sees_no_subscription_is_not_told_that_there_is_none() {
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("keys.json").display().to_string();
    let key =
        |flags: &[&str]| succeeded(command("", &["key", "create", "--keys", &keys]).args(flags));
    let owner = key(&["--grant", "*:*"]);
    let narrow = key(&["--grant", "subscribe,read:in/a"]);
    let tenant = key(&["--grant", "*:*", "--tenant", "acme/"]);
    let server = Server::in_memory(&["--keys", &keys]);
    let create = ["sub", "create", "s", "--pattern", "in/*"];
    succeeded(server.command(&create).env("STREAM_AUTH", &owner));
    for (key, cause) in [(narrow, "your credentials may see"), (tenant, "key with a tenant")] {
        for line in [&["doctor"][..], &["sub", "list"]] {
            let output = server.command(line).env("STREAM_AUTH", &key).output().unwrap();
            let said = text(&output.stdout) + &text(&output.stderr);
            assert!(said.contains(cause), "{line:?}: {said}");
        }
    }
}

#[test]
fn the_doctor_names_waiting_work_only_to_those_who_may_see_it() {
    let home = tempfile::tempdir().unwrap();
    let keys = home.path().join("keys.json").display().to_string();
    let key = succeeded(&mut command("", &["key", "create", "--keys", &keys, "--grant", "*:*"]));
    let mut server = Server::in_memory(&["--keys", &keys, "--admin-listen=127.0.0.1:0"]);
    let admin = server.admin();
    let with_key = |line: &[&str]| succeeded(server.command(line).env("STREAM_AUTH", &key));
    with_key(&["sub", "create", "mail", "--pattern", "in/*"]);
    with_key(&["sub", "create", "idle", "--pattern", "other/*"]);
    with_key(&["append", "in/a", "--json", "1"]);
    let fine = with_key(&["doctor"]);
    assert!(
        fine.contains("ok    subscriptions: 2, and no work has waited more than 15m"),
        "{fine}"
    );
    let late = with_key(&["doctor", "--max-wait=0s"]);
    assert!(late.contains("warn  subscription mail: work waits too long: 1 stream"), "{late}");
    assert!(late.contains("0 workers") && !late.contains("idle"), "{late}");
    for (url, hint) in [(&server.url, "--token-file"), (&admin, "clients reach the streams")] {
        let said = server.does(&["doctor", url, "--max-wait=0s"]);
        assert!(said.contains("skip  subscriptions: not checked: "), "{said}");
        assert!(said.contains(hint) && !said.contains("mail"), "{said}");
    }
}
