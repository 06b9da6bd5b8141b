//! The search for a base path: where the token goes, and how long a command waits.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::kit::Server;
use crate::kit::client::{Started, command, succeeded};
use crate::kit::proxy::Proxy;

fn has_token(head: &str) -> bool {
    head.contains("Bearer secret")
}

#[test]
fn the_application_at_the_address_of_a_page_receives_no_token() {
    let server = Server::in_memory(&[]);
    server.does(&["append", "users/ada", "--json", "1"]);
    let proxy = Proxy::start(&server.url);
    let page = format!("{}/streams/users/ada", proxy.origin);
    for status in ["200 OK", "302 Found", "401 Unauthorized", "404 Not Found"] {
        let is_page = |head: &str| head.contains(" /streams/");
        proxy.set(move |head| is_page(head).then_some((status, "text/html", "<p>")));
        for (line, printed) in [
            (&["read", &page][..], "1\n"),
            (&["list", &page], "users/ada\n"),
            (&["list", "--url", &page], "users/ada\n"),
        ] {
            let mut command = command(&proxy.origin, line);
            assert_eq!(succeeded(command.env("STREAM_AUTH", "secret")), printed);
        }
        let heads = proxy.heads();
        assert!(heads.iter().any(|head| has_token(head)));
        assert!(!heads.iter().any(|head| is_page(head) && has_token(head)), "{heads:?}");
    }
}

#[test]
fn a_base_path_like_a_page_is_found_with_and_without_a_login_in_front() {
    let server = Server::in_memory(&["--base-path", "/streams/eu"]);
    let proxy = Proxy::start(&server.url);
    let url = format!("{}/streams/eu", proxy.origin);
    for login in [None, Some("401 Unauthorized"), Some("302 Found")] {
        let refusal = login.map(|status| (status, "text/html", "<p>"));
        proxy.set(move |head| refusal.filter(|_| !has_token(head)));
        succeeded(command(&url, &["create", "a"]).env("STREAM_AUTH", "secret"));
    }
}

#[test]
fn an_application_with_another_login_than_the_streams_receives_no_token() {
    let server = Server::in_memory(&[]);
    server.does(&["append", "ada", "--json", "1"]);
    let proxy = Proxy::start(&server.url);
    let is_page = |head: &str| head.contains(" /streams/");
    proxy.set(move |head| match head {
        _ if is_page(head) => Some(("302 Found", "text/html", "<p>")),
        _ => (!has_token(head)).then_some(("401 Unauthorized", "text/html", "<p>")),
    });
    let mut list = command(&format!("{}/streams/ada", proxy.origin), &["list"]);
    assert_eq!(succeeded(list.env("STREAM_AUTH", "secret")), "ada\n");
    assert!(!proxy.heads().iter().any(|head| is_page(head) && has_token(head)));
}

#[test]
fn a_prefix_with_dots_matches_nothing_and_stays_below_the_url() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    for prefix in ["./x/", "../x/", "x/../"] {
        succeeded(&mut command(&proxy.origin, &["delete", "--prefix", prefix, "--yes"]));
    }
    assert!(proxy.heads().iter().all(|head| head.starts_with("GET /v1/stream?")));
}

#[test]
fn only_commands_that_keep_running_wait_long_for_their_server() {
    let server = Server::in_memory(&[]);
    server.does(&["append", "logs/a", "--json", "1"]);
    server.does(&["sub", "create", "logs", "--pattern", "logs/*", "--wake-stream", "wakes"]);
    server.does(&["append", "logs/a", "2"]);
    let proxy = Proxy::start(&server.url);
    proxy.set(|_| Some(("502 Bad Gateway", "text/plain", "")));
    let prefix = format!("{}/v1/stream/logs/", proxy.origin);
    let page = format!("{}/streams/logs/a", proxy.origin);
    let lines = [
        &["tail", "-f", "-n", "1", "--prefix", &prefix][..],
        &["sub", "work", "logs", "--url", &page, "--", "sh", "-c", "cat; echo"],
    ];
    let waiting = lines
        .map(|line| Started(command(&proxy.origin, line).stdout(Stdio::piped()).spawn().unwrap()));
    // Meanwhile, the default time of other commands passes.
    let list = command(&proxy.origin, &["list", &prefix, "--retry-for", "11s"]).output().unwrap();
    assert_eq!(list.status.code(), Some(6));
    proxy.set(|_| None);
    for mut command in waiting {
        let line = BufReader::new(command.0.stdout.take().unwrap()).lines().next();
        assert!(line.expect("the command still runs").unwrap().contains('2'));
    }
}
