//! Tests of the server selection of a verb: its address, credentials and proxy.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::kit::Server;
use crate::kit::client::{Recorder, command, succeeded, text};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use tempfile::TempDir;

/// A server that lists no streams.
fn recorder() -> Recorder {
    Recorder::start("200 OK", r#"{"streams":[]}"#)
}

/// Contexts in a directory of their own.
struct Contexts(TempDir);

impl Contexts {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a directory"))
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// A context whose token is its own name in capitals.
    fn add(&self, name: &str, url: &str) {
        let file = self.file(&format!("{name}.token"));
        fs::write(&file, name.to_uppercase()).expect("it is written");
        let file = file.to_str().expect("a path of UTF-8");
        succeeded(
            &mut self.command("", &["context", "add", name, "--url", url, "--token-file", file]),
        );
    }

    /// A verb that uses these contexts. An empty URL counts as unset.
    fn command(&self, url: &str, arguments: &[&str]) -> Command {
        let mut verb = command(url, arguments);
        verb.env("STREAM_CONTEXTS", self.file("contexts.json"));
        verb
    }
}

#[test]
fn a_context_that_is_typed_comes_before_the_variable_of_another_server() {
    let production = Server::in_memory(&[]);
    let staging = Server::in_memory(&[]);
    let contexts = Contexts::new();
    contexts.add("staging", &staging.url);
    for server in [&production, &staging] {
        server.does(&["create", "orders"]);
    }
    succeeded(
        &mut contexts.command(&production.url, &["delete", "orders", "--context", "staging"]),
    );
    assert_eq!(production.does(&["list"]), "orders\n");
    assert_eq!(staging.does(&["list"]), "");
}

#[test]
fn a_token_is_sent_to_the_server_of_its_context_and_to_no_other() {
    let prod = recorder();
    let other = recorder();
    let contexts = Contexts::new();
    contexts.add("prod", &prod.url);
    contexts.add("bare", &other.url);
    let list = |url: &str, arguments: &[&str], variables: &[(&str, &str)]| {
        let mut verb = contexts.command(url, &[&["list"], arguments].concat());
        let output = verb.envs(variables.iter().copied()).output().expect("it runs");
        assert!(output.status.success(), "{}", text(&output.stderr));
        text(&output.stderr)
    };
    let is_prod = |seen: String| seen.contains("authorization: Bearer PROD\r\n");
    // To the other server, whichever way it is named.
    list(&other.url, &[], &[("STREAM_CONTEXT", "prod")]);
    list("", &["--url", &other.url], &[("STREAM_CONTEXT", "prod")]);
    list("", &["--url", &other.url, "--context", "prod"], &[]);
    let seen = other.seen();
    assert!(!seen.contains("authorization") && seen.matches("GET ").count() == 3, "{seen}");
    // To its own.
    list(&other.url, &["--context", "prod"], &[]);
    assert!(is_prod(prod.seen()));
    list(&prod.url, &["--context", "prod"], &[("STREAM_AUTH", "FROM-VARIABLE")]);
    assert!(is_prod(prod.seen()));
    list(&prod.url, &[], &[("STREAM_CONTEXT", "prod")]);
    assert!(is_prod(prod.seen()));
    // The token in a variable belongs to the server in the other variable.
    let secret = [("STREAM_AUTH", "VARIABLE")];
    let said = list(&prod.url, &["--url", &other.url], &secret);
    assert!(said.contains("STREAM_AUTH is not sent"), "{said}");
    assert!(!other.seen().contains("VARIABLE"));
    list(&prod.url, &[], &secret);
    assert!(prod.seen().contains("authorization: Bearer VARIABLE\r\n"));
    list("", &["--url", &other.url], &secret);
    assert!(other.seen().contains("authorization: Bearer VARIABLE\r\n"));
}

#[test]
fn a_url_among_the_arguments_gets_no_token_of_the_selected_server() {
    let own = Recorder::start("401 Unauthorized", "");
    let other = Recorder::start("401 Unauthorized", "");
    let contexts = Contexts::new();
    let run = |line: &str, url: &str| {
        let line = line.replace("URL", url).replace("STREAM", &format!("{url}/v1/stream/a"));
        let mut verb = contexts.command("", &line.split(' ').collect::<Vec<_>>());
        verb.env("STREAM_AUTH", "SECRET").env("STREAM_ADMIN_URL", &own.url);
        text(&verb.current_dir(contexts.0.path()).output().expect("it runs").stderr)
    };
    let source = Server::in_memory(&[]);
    source.does(&["create", "a"]);
    let export = source.does(&["log", "export", &source.url]);
    fs::write(contexts.file("export"), export).expect("it is written");
    let lines = [
        "read STREAM",
        "create STREAM",
        "delete STREAM",
        "list STREAM",
        "log export URL",
        "log import export URL",
        "backup URL copy",
    ];
    let assert_withheld = || {
        for line in lines {
            let said = run(line, &other.url);
            let seen = other.seen();
            assert!(!seen.is_empty() && !seen.contains("SECRET"), "{line}: {seen}");
            assert!(said.contains("no token, because STREAM_AUTH is sent only to"), "{said}");
        }
    };
    // The default selects the server, and then the current context.
    assert_withheld();
    run("context add own --url URL", &own.url);
    assert_withheld();
    for line in lines.into_iter().chain(["read a", "ps"]) {
        let said = run(line, &own.url);
        assert!(
            own.seen().contains("Bearer SECRET") && !said.contains("no token"),
            "{line}: {said}"
        );
    }
    for line in ["read a --url URL", "read STREAM --url URL", "ps --admin-url URL"] {
        run(line, &other.url);
        assert!(other.seen().contains("Bearer SECRET"), "{line}");
    }
}

#[test]
fn a_context_finds_its_token_from_every_directory() {
    let server = recorder();
    let contexts = Contexts::new();
    // As Notepad saves it.
    fs::write(contexts.file("token"), "\u{feff}SECRET\r\n").expect("it is written");
    let add = ["context", "add", "a", "--url", &server.url, "--token-file", "token"];
    succeeded(contexts.command("", &add).current_dir(contexts.0.path()));
    succeeded(contexts.command("", &["list"]).current_dir("/"));
    assert!(server.seen().contains("authorization: Bearer SECRET\r\n"));
    // Edited on Windows.
    let json = fs::read_to_string(contexts.file("contexts.json")).expect("the contexts");
    let edited = format!("\u{feff}{}", json.replace('\n', "\r\n"));
    let utf16: Vec<u8> = edited.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for edited in [edited.as_bytes(), &utf16] {
        fs::write(contexts.file("contexts.json"), edited).expect("it is written");
        succeeded(&mut contexts.command("", &["list"]));
        assert!(server.seen().contains("authorization: Bearer SECRET\r\n"));
    }
}

#[test]
fn a_proxy_gets_no_request_for_this_machine_and_is_named_in_errors() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a"]);
    let proxy = Recorder::start("403 Forbidden", "");
    for variable in ["http_proxy", "HTTP_PROXY", "all_proxy"] {
        let mut list = server.command(&["list"]);
        assert_eq!(succeeded(list.env(variable, &proxy.url).env("STREAM_AUTH", "SECRET")), "a\n");
    }
    assert_eq!(proxy.seen(), "");
    let mut list = command("http://streams.invalid", &["list", "--retry-for", "0s"]);
    let refused = list.env("http_proxy", &proxy.url).output().expect("it runs");
    let said = text(&refused.stderr);
    assert!(said.contains(&format!("proxy {}", proxy.url)) && said.contains("NO_PROXY"), "{said}");
    assert!(proxy.seen().starts_with("GET http://streams.invalid/"));
}

/// A certificate of this machine that has signed itself, and its key.
pub(crate) fn self_signed(dir: &Path, is_authority: bool, ends: i32) -> [String; 2] {
    let names = ["localhost".to_owned(), "127.0.0.1".to_owned()];
    let mut parameters = CertificateParams::new(names).expect("names");
    if is_authority {
        // As `openssl req -x509` makes them.
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    parameters.not_after = rcgen::date_time_ymd(ends, 1, 1);
    let key = KeyPair::generate().expect("a key");
    let certificate = parameters.self_signed(&key).expect("a certificate");
    let [cert, secret] = ["cert.pem", "key.pem"].map(|name| dir.join(name));
    fs::write(&cert, certificate.pem()).expect("it is written");
    fs::write(&secret, key.serialize_pem()).expect("it is written");
    [cert, secret].map(|path| path.to_str().expect("a path of UTF-8").to_owned())
}

#[test]
fn a_certificate_that_signed_itself_is_accepted_if_it_is_named() {
    let dir = tempfile::tempdir().expect("a directory");
    for is_authority in [true, false] {
        let [cert, key] = self_signed(dir.path(), is_authority, 4096);
        let server = Server::in_memory(&["--tls-cert", &cert, "--tls-key", &key]);
        assert_eq!(server.does(&["list", "--ca", &cert]), "");
        let insecure = server.run(&["list", "--insecure"]);
        assert!(insecure.status.success(), "{}", text(&insecure.stderr));
        assert!(text(&insecure.stderr).contains("is not checked"), "{}", text(&insecure.stderr));
        // It does not get better by waiting.
        let unnamed = server.run(&["list", "--retry-for", "1h"]);
        let said = text(&unnamed.stderr);
        assert!(said.contains("not trusted here") && said.contains("--ca FILE"), "{said}");
        assert!(!said.contains("Is the server running"), "{said}");
        // Another one of the same names is not the one that was named.
        let other = tempfile::tempdir().expect("a directory");
        let [other, _] = self_signed(other.path(), is_authority, 4096);
        assert!(!server.run(&["list", "--ca", &other, "--retry-for", "0s"]).status.success());
    }
    let [cert, key] = self_signed(dir.path(), true, 2001);
    let server = Server::in_memory(&["--tls-cert", &cert, "--tls-key", &key]);
    let said = text(&server.run(&["list", "--ca", &cert, "--retry-for", "0s"]).stderr);
    assert!(said.contains("it has expired"), "{said}");
}

#[test]
fn the_wrong_scheme_of_a_url_is_told() {
    let plain = Server::in_memory(&[]);
    let secured = Server::in_memory(&["--tls-self-signed"]);
    for (url, right) in [
        (plain.url.replace("http://", "https://"), "http://"),
        (secured.url.replace("https://", "http://"), "https://"),
    ] {
        let said = command(&url, &["list", "--retry-for", "0s"]).output().expect("it runs");
        let said = text(&said.stderr);
        assert!(said.contains(&format!("begins with {right}")), "{said}");
        assert!(!said.contains("Is the server running"), "{said}");
    }
}

#[test]
fn the_url_that_create_prints_names_the_stream() {
    let server = Server::in_memory(&[]);
    let other = Server::in_memory(&[]);
    let created = server.run(&["create", "a b/ü"]);
    let said = text(&created.stderr);
    let url = said.split_whitespace().find(|word| word.starts_with("http://")).expect("a URL");
    server.does(&["append", url, "one"]);
    // It leads to its server from everywhere.
    assert_eq!(other.does(&["read", url]), "one\n");
    let page = url.replace("/v1/stream/", "/streams/");
    let refused = text(&other.run(&["read", &format!("{page}?offset=-1")]).stderr);
    assert!(refused.contains(&format!("Expected a URL like {url}.")), "{refused}");
    assert_eq!(other.does(&["read", url.trim_start_matches("http://")]), "one\n");
    assert_eq!(other.does(&["list", &server.url]), "a b/ü\n");
    assert_eq!(other.does(&["list", "--url", server.url.trim_start_matches("http://")]), "a b/ü\n");
    let forked = url.replace("/a%20b/", "/fork/");
    server.does(&["fork", url, &forked]);
    assert_eq!(server.does(&["list"]), "a b/ü\nfork/ü\n");
    let both = other.run(&["read", url, "--url", &other.url]);
    assert_eq!(both.status.code(), Some(2), "{}", text(&both.stderr));
    assert!(text(&both.stderr).contains("give one of them"), "{}", text(&both.stderr));
    let foreign = server.run(&["create", "http://127.0.0.1:1/elsewhere/x"]);
    assert_eq!(foreign.status.code(), Some(2), "{}", text(&foreign.stderr));
    assert_eq!(other.does(&["list"]), "");
}
