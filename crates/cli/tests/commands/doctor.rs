//! Tests of `doctor`, `key` and `sign` through the binary.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::io;
use std::process::{Command, Output};

use crate::kit::client::{Recorder, text};
use crate::kit::{BINARY, Server};
use crate::servers::self_signed;

fn run(args: &[&str]) -> Output {
    Command::new(BINARY).env_clear().args(args).output().unwrap()
}

fn out(output: &Output) -> String {
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn serve(args: &[&str]) -> Server {
    Server::start(&[&["--storage", "memory"], args].concat())
}

#[test]
fn the_doctor_looks_at_directories_and_servers() {
    let dir = tempfile::tempdir().unwrap();
    let text = out(&run(&["doctor", dir.path().to_str().unwrap()]));
    for word in
        ["version: ", "descriptors: ", "clock: ", "space: ", "file system: ", "sync of 4 KiB: "]
    {
        assert!(text.contains(word), "{word} is not in\n{text}");
    }
    assert_eq!(dir.path().read_dir().unwrap().count(), 0, "nothing is left behind");
    let server = serve(&[]);
    let text = out(&run(&["doctor", &server.url]));
    assert!(text.contains("/healthz: ") && text.contains("/readyz: "), "{text}");
    let url = server.url.clone();
    drop(server);
    for wrong in ["/nonexistent", &url, "http://"] {
        let output = run(&["doctor", wrong]);
        assert!(!output.status.success(), "{wrong}");
        assert!(String::from_utf8(output.stdout).unwrap().contains("FAIL"), "{wrong}");
    }
}

#[test]
fn the_doctor_checks_a_server_with_tls() {
    let dir = tempfile::tempdir().unwrap();
    let [cert, key] = self_signed(dir.path(), true, 4096);
    let server = serve(&["--tls-cert", &cert, "--tls-key", &key]);
    let streams = format!("{}/v1/stream", server.url);
    for args in [&[&server.url, "--ca", &cert][..], &[&streams, "--insecure"]] {
        let said = out(&run(&[&["doctor"], args].concat()));
        assert!(said.contains("ok    /readyz: {\"status\":\"ok\""), "{said}");
    }
    let plain = server.url.replace("https:", "http:");
    for (url, hint) in [(&server.url, "--ca FILE"), (&plain, "https://")] {
        let refused = run(&["doctor", url]);
        assert_eq!(refused.status.code(), Some(1));
        assert!(text(&refused.stdout).contains(hint), "{}", text(&refused.stdout));
    }
}

#[test]
fn the_doctor_reports_what_a_proxy_or_a_sick_server_answers() {
    for (status, body, said) in [
        ("404 Not Found", "<html>", "use the server's own address"),
        ("200 OK", "", "/readyz: 200 without a body"),
        ("502 Bad Gateway", "<html>", "/readyz: 502 with a web page"),
        ("503 Service Unavailable", "disk\x1b full", "/readyz: 503 disk full"),
    ] {
        let server = Recorder::start(status, body);
        let output = run(&["doctor", &server.url]);
        assert_eq!(output.status.code(), Some(1));
        assert!(text(&output.stdout).contains(said), "{}", text(&output.stdout));
    }
}

#[test]
fn the_doctor_prints_each_warning_once() {
    let body = r#"{"status":"ok","reasons":[],"warnings":[{"code":"quarantined","detail":"2"}]}"#;
    let server = Recorder::start("200 OK", body);
    let said = out(&run(&["doctor", &server.url]));
    assert_eq!(said.matches("quarantined").count(), 1, "{said}");
    let end = "ok    /readyz: {\"status\":\"ok\",\"reasons\":[]}\nwarn  quarantined: 2";
    assert!(said.contains(&format!("{end}\nskip  subscriptions: ")), "{said}");
}

#[test]
fn a_closed_pipe_ends_a_command_without_a_message() {
    let dir = tempfile::tempdir().unwrap();
    let keys = dir.path().join("keys.json").to_str().unwrap().to_owned();
    let secret = out(&run(&["key", "create", "--keys", &keys, "--grant", "*:*", "--sign"]));
    let server = serve(&[]);
    server.does(&["create", "a", "--data", "x"]);
    for args in [
        &["key", "list", "--keys", &keys][..],
        &["key", "list", "--json", "--keys", &keys],
        &["sign", &server.url, "--key", secret.trim()],
        &["doctor"],
        &["list", "--long"],
        &["head", "a"],
        &["log", "export", &server.url],
        &["config", "show"],
        &["completions", "bash"],
        &["man"],
    ] {
        let (reader, writer) = io::pipe().unwrap();
        drop(reader);
        let output = server.command(args).stdout(writer).output().unwrap();
        assert_eq!(text(&output.stderr), "", "{args:?}");
    }
}

#[test]
fn keys_are_made_listed_used_and_revoked() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json").to_str().unwrap().to_owned();
    let key = |args: &[&str]| run(&[&["key"], args, &["--keys", &file]].concat());
    let secret = out(&key(&["create", "--grant", "*:*", "--sign", "--name", "root"]));
    let secret = secret.trim();
    let short =
        out(&key(&["create", "--grant", "read:a", "--grant", "append:b/", "--expires", "90d"]));
    assert!(secret.starts_with("sk_") && short.starts_with("sk_"));
    let stored = std::fs::read_to_string(&file).unwrap();
    assert!(!stored.contains(secret), "the secret is in the file");
    let listed = out(&key(&["list"]));
    assert!(
        listed.contains("*:*") && listed.contains("read:a append:b/") && listed.contains("root"),
        "{listed}"
    );
    let listed = out(&key(&["list", "--json"]));
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    assert!(listed[0].get("sha256").is_none() && listed[0]["signing"] == "(hidden)", "{listed}");
    for wrong in ["fly:a", "read", ""] {
        assert!(!key(&["create", "--grant", wrong]).status.success(), "{wrong}");
    }

    let server = serve(&["--keys", &file]);
    let stream = format!("{}/v1/stream", server.url);
    let verb = |secret: &str, args: &[&str]| {
        let mut command = Command::new(BINARY);
        command.env_clear().env("STREAM_URL", &stream).env("STREAM_AUTH", secret);
        command.args(args).output().unwrap()
    };
    assert!(verb(secret, &["create", "a"]).status.success());
    assert!(verb(short.trim(), &["head", "a"]).status.success());
    assert!(!verb(short.trim(), &["delete", "a"]).status.success());
    assert!(!verb("", &["head", "a"]).status.success());

    let mut sign = Command::new(BINARY);
    sign.env_clear().env("STREAMKEEPER_KEY", secret);
    let signed = sign.args(["sign", &format!("{stream}/a"), "--expires", "1h"]).output().unwrap();
    let signed = out(&signed);
    assert!(signed.starts_with(&format!("{stream}/a?ds-key=")), "{signed}");
    let unknown_key = run(&["sign", "http://localhost/a", "--key", "nonsense"]);
    assert!(!unknown_key.status.success());

    let id = secret.split('_').nth(1).unwrap();
    assert!(out(&key(&["revoke", id])).contains(id));
    assert!(out(&key(&["list"])).contains("revoked"));
    assert!(!key(&["revoke", "nobody"]).status.success());
    // The server reloads the file by itself.
    while verb(secret, &["head", "a"]).status.success() {}
}
