//! Commands do not change a later stream of the name that they mean.

use std::io::Write;
use std::process::Stdio;

use crate::kit::Server;
use crate::kit::client::text;

fn replace(server: &Server) {
    server.does(&["delete", "a"]);
    server.does(&["create", "a", "--data", "new"]);
}

#[track_caller]
fn assert_unchanged(server: &Server) {
    assert_eq!(server.does(&["read", "a"]), "new\n");
    assert!(server.does(&["head", "a"]).contains("closed: false"));
}

#[test]
fn a_command_with_an_incarnation_changes_only_that_stream() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a"]);
    let old = server.does(&["head", "a", "--incarnation"]);
    replace(&server);
    let new = server.does(&["head", "a", "--incarnation"]);
    let commands: [&[&str]; 6] = [
        &["append", "a", "more"],
        &["append", "a", "--live"],
        &["erase", "a", "--all"],
        &["trim", "a", "--before", "now"],
        &["close", "a"],
        &["delete", "a"],
    ];
    for command in commands {
        let output = server.run(&[command, &["--incarnation", old.trim()]].concat());
        let said = text(&output.stderr);
        assert!(output.status.code() == Some(4) && said.contains("stream_replaced"), "{said}");
        // An unset variable of a script must not remove the condition.
        assert_eq!(server.run(&[command, &["--incarnation", ""]].concat()).status.code(), Some(2));
    }
    assert_unchanged(&server);
    for command in commands {
        server.does(&[command, &["--incarnation", new.trim()]].concat());
    }
    assert_eq!(server.run(&["head", "a"]).status.code(), Some(3));
}

#[test]
fn a_running_append_neither_writes_to_nor_closes_the_next_stream() {
    for (flags, rest) in
        [("--close", ""), ("--close --producer p", "late\n"), ("--close --live", "late\n")]
    {
        let server = Server::in_memory(&[]);
        server.does(&["create", "a"]);
        let mut append = server.command(&["append", "a"]);
        append.args(flags.split(' '));
        let mut append =
            append.stdin(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
        let mut input = append.stdin.take().expect("its input");
        input.write_all(b"old\n").expect("it is read");
        while server.does(&["read", "a"]) != "old\n" {}
        replace(&server);
        // The deletion may have ended a live append already.
        let _ = input.write_all(rest.as_bytes());
        drop(input);
        let output = append.wait_with_output().expect("it ends");
        let said = text(&output.stderr);
        let is_missing = flags.contains("--live") && output.status.code() == Some(3);
        let is_replaced = output.status.code() == Some(4) && said.contains("stream_replaced");
        assert!(is_missing || is_replaced, "{flags}: {said}");
        assert_unchanged(&server);
    }
}
