//! `append --key`: repeats, refused input, and servers that would ignore the key.

use crate::kit::Server;
use crate::kit::client::{command, succeeded, text};
use crate::kit::proxy::Proxy;

#[test]
fn the_whole_input_is_stored_once_as_one_message() {
    let server = Server::in_memory(&[]);
    assert_eq!(server.takes(&["append", "a", "--json", "--key=1"], b"[1,2]\n"), "");
    assert_eq!(server.takes(&["append", "a", "--key=2", "--close", "3"], b""), "");
    let said = server.takes(&["append", "a", "--key=1"], b"{\n}\n");
    assert!(said.contains("already has a message with this --key"), "{said}");
    assert_eq!(server.does(&["read", "a"]), "[1,2]\n3\n");
    assert_eq!(server.run(&["append", "a", "--key=3", "4"]).status.code(), Some(4));

    server.does(&["create", "text"]);
    for _ in 0..2 {
        server.takes(&["append", "text", "--key=1"], b"a\nb\n");
    }
    assert!(server.does(&["head", "text", "--output=json"]).contains(r#""messages":1,"#));
    assert_eq!(server.does(&["read", "text"]), "a\nb\n");
}

#[test]
fn wrong_flags_and_input_write_nothing() {
    let server = Server::in_memory(&[]);
    server.does(&["append", "a", "--json", "0"]);
    for flag in ["--live", "--batch=1", "--linger=1s", "--producer=p", "--epoch=1"] {
        assert_eq!(server.fed(&["append", "a", "--key=k", flag], b"1").status.code(), Some(2));
    }
    for key in ["", " k", "\u{e9}", &"k".repeat(257)] {
        assert_eq!(server.fed(&["append", "a", "--key", key], b"1").status.code(), Some(2));
    }
    for input in ["", "1\n2\n", "1,2"] {
        let refused = server.fed(&["append", "a", "--key=k"], input.as_bytes());
        assert_eq!(refused.status.code(), Some(1), "{refused:?}");
        assert!(text(&refused.stderr).contains("exactly one message"), "{refused:?}");
    }
    assert_eq!(server.does(&["read", "a"]), "0\n");
}

#[test]
fn no_data_is_sent_to_a_server_that_does_not_announce_keys() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a"]);
    let proxy = Proxy::start(&server.url);
    proxy.drop_header("stream-extensions");
    let url = format!("{}/v1/stream", proxy.origin);
    let refused = command(&url, &["append", "a", "--key=k", "x"]).output().expect("it runs");
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(text(&refused.stderr).contains("Streamkeeper 0.4"), "{refused:?}");
    assert!(!proxy.heads().iter().any(|head| head.starts_with("POST")));
}

#[test]
fn a_credential_that_may_not_read_can_send_a_key() {
    let home = tempfile::tempdir().expect("a directory");
    let keys = home.path().join("keys.json").display().to_string();
    let [writer, owner] = ["append:*", "*:*"].map(|grant| {
        succeeded(&mut command("", &["key", "create", "--keys", &keys, "--grant", grant]))
    });
    let server = Server::in_memory(&["--keys", &keys]);
    let run = |key: &str, line: &[&str]| succeeded(server.command(line).env("STREAM_AUTH", key));
    run(&owner, &["create", "a"]);
    for message in ["first", "second"] {
        run(&writer, &["append", "a", "--key=k", message]);
    }
    assert_eq!(run(&owner, &["read", "a"]), "first\n");
}
