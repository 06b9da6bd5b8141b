//! Commands send only requests that a proxy routes to the server of their streams.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::kit::Server;
use crate::kit::client::{Started, command, succeeded, text};
use crate::kit::proxy::Proxy;

#[test]
fn a_url_with_a_path_is_a_base_path_even_if_it_looks_like_a_page() {
    let server = Server::in_memory(&["--base-path", "/streams/eu"]);
    let proxy = Proxy::start(&server.url);
    succeeded(&mut command(&format!("{}/streams/eu", proxy.origin), &["create", "a"]));
    assert_eq!(proxy.heads().len(), 1);

    let refused =
        command(&proxy.origin, &["delete", &format!("{}/streams/eu/a", proxy.origin)]).output();
    let said = text(&refused.unwrap().stderr);
    assert!(said.contains("/v1/stream/eu/a") && said.contains("--url"), "{said}");
    assert_eq!(proxy.heads().len(), 1);
}

#[test]
fn requests_for_a_folder_stay_in_it() {
    // The commands assume the default base path.
    let server = Server::in_memory(&["--base-path", "/v1/stream/eu"]);
    for name in ["eu/ada/", "eu/ada/a", "eu/ada/b", "eu/adam/a"] {
        server.does(&["append", name, "--json", "1", "--url", &origin(&server)]);
    }
    let proxy = Proxy::start(&server.url);
    let folder = format!("{}/v1/stream/eu/ada/", proxy.origin);
    let does = |line: &[&str]| succeeded(&mut command(&proxy.origin, line));
    assert_eq!(does(&["list", &folder, "--page-size=1"]), "eu/ada/a\neu/ada/b\n");
    assert_eq!(does(&["list", &folder, "--after=eu/ada/a"]), "eu/ada/b\n");
    assert_eq!(does(&["tail", "--prefix", &format!("{folder}a")]), "eu/ada/a: 1\n");
    let both = does(&["tail", &format!("{folder}a"), "eu/ada/b"]);
    assert_eq!(both, "eu/ada/a: 1\neu/ada/b: 1\n");
    does(&["delete", "--prefix", "eu/ada/", "--yes"]);
    does(&["erase", "--deleted", "--prefix", "eu/ada/"]);
    let heads = proxy.heads();
    assert!(heads.iter().all(|head| head.contains(" /v1/stream/eu/ada/")), "{heads:?}");
    assert_eq!(does(&["list", &format!("{}/v1/stream/eu/", proxy.origin)]), "eu/adam/a\n");
}

fn origin(server: &Server) -> String {
    server.url.split('/').take(3).collect::<Vec<_>>().join("/")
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
    server.does(&["sub", "create", "logs", "--pattern", "logs/*", "--from", "now"]);
    server.does(&["append", "logs/a", "2"]);
    let proxy = Proxy::start(&server.url);
    proxy.set(|_| Some(("502 Bad Gateway", "text/plain", "")));
    let prefix = format!("{}/v1/stream/logs/", proxy.origin);
    let lines = [
        &["tail", "-f", "-n", "1", "--prefix", &prefix][..],
        &["sub", "work", "logs", "--", "sh", "-c", "cat; echo"],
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
