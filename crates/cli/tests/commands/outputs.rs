//! The members of `--output json`, and the exit codes, on which scripts rely.

use serde_json::{Value, json};

use crate::kit::Server;
use crate::kit::client::succeeded;

/// Checks that a command prints an object with these members.
fn prints(server: &Server, line: &str, members: &Value) {
    let line: Vec<_> = line.split(' ').chain(["--output", "json"]).collect();
    let printed: Value = serde_json::from_str(&server.does(&line)).expect("JSON");
    for (name, value) in members.as_object().expect("an object") {
        assert_eq!(&printed[name], value, "{line:?}: {printed}");
    }
}

#[test]
fn results_are_json_objects() {
    let server = Server::in_memory(&[]);
    let subscription = json!({"id": "mail", "pattern": "mail/*", "type": "pull-wake"});
    for (line, members) in [
        (
            "create a --json --data [10,20,30] --keep-messages 100 --max-bytes 1KiB --ttl 1h",
            json!({"created": true, "closed": false, "contentType": "application/json"}),
        ),
        (
            "head a",
            json!({"bytes": 9, "messages": 3, "keepMessages": 100, "maxBytes": 1024,
                   "ttlSeconds": 3600, "earliestOffset": null}),
        ),
        ("fork a empty --at -1", json!({"created": true, "contentType": "application/json"})),
        ("erase a message:1", json!({"messages": 1, "bytes": 3})),
        ("trim a --before now-1", json!({"messages": 2, "bytes": 6})),
        ("erase --deleted --prefix users/", json!({"prefix": "users/"})),
        ("sub create mail --pattern mail/* --wake-stream wakes", subscription.clone()),
        ("sub list", subscription),
        ("sub show mail", json!({"leaseMs": 30000, "status": "active", "wakeStream": "wakes"})),
    ] {
        prints(&server, line, &members);
    }
    assert_eq!(server.run(&["read", "a", "--from", "message:0"]).status.code(), Some(3));
    assert_eq!(server.does(&["read", "a", "--from", "message:0", "--skip-ahead"]), "30\n");
}

#[test]
fn context_use_selects_the_current_context() {
    let server = Server::in_memory(&[]);
    let home = tempfile::tempdir().unwrap();
    let context = |line: &[&str]| {
        let mut command = server.command(&[&["context"], line].concat());
        command.env("STREAM_CONTEXTS", home.path().join("contexts.json"));
        command
    };
    for name in ["first", "second"] {
        succeeded(&mut context(&["add", name, "--url", &server.url]));
    }
    for name in ["second", "first"] {
        succeeded(&mut context(&["use", name]));
        assert!(succeeded(&mut context(&["list"])).contains(&format!("* {name}")));
    }
    assert_eq!(context(&["use", "missing"]).output().unwrap().status.code(), Some(3));
}
