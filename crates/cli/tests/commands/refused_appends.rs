//! `append` reports a refusal at once, and says what may have been written.

use std::io::{Read, Write};
use std::process::Stdio;

use crate::kit::Server;
use crate::kit::client::{Started, command, succeeded, text};
use crate::kit::proxy::Proxy;
use crate::supervision::eventually;

#[test]
fn a_refusal_ends_an_append_whose_pipe_remains_open() {
    let server = Server::in_memory(&["--max-body=1KiB"]);
    server.does(&["create", "a"]);
    let mut append = server.command(&["append", "a"]);
    append.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut append = Started(append.spawn().expect("it starts"));
    let mut input = append.0.stdin.take().expect("its input");
    writeln!(input, "{}", "x".repeat(2000)).expect("it is read");
    eventually("the command ends", || append.0.try_wait().expect("its status").is_some());
    let mut said = String::new();
    append.0.stderr.take().expect("its messages").read_to_string(&mut said).expect("text");
    assert_eq!(append.0.wait().expect("it has ended").code(), Some(1), "{said}");
    assert!(said.contains("acknowledged: 0 of 1 lines"), "{said}");
    assert!(said.contains("larger than 1024 bytes") && said.contains("--max-body"), "{said}");
}

#[test]
fn a_refusal_says_that_nothing_was_changed_unless_a_response_was_lost() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    for is_lost in [false, true] {
        server.does(&["create", "a"]);
        let mut delete = Some(server.command(&["delete", "a"]));
        proxy.set(move |head| {
            // The writer's claim is a POST too, but has no data.
            succeeded(&mut delete.take_if(|_| head.contains("content-length: 6"))?);
            is_lost.then_some(("502 Bad Gateway", "text/plain", ""))
        });
        let output = command(&proxy.origin, &["append", "a", "hello"]).output().expect("it runs");
        let said = text(&output.stderr);
        assert_eq!(output.status.code(), Some(3), "{said}");
        assert!(said.contains("the stream does not exist. "), "{said}");
        assert_eq!(said.contains("may or may not have been written"), is_lost, "{said}");
        assert_eq!(said.contains("Nothing was changed"), !is_lost, "{said}");
    }
}
