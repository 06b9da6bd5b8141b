//! The README's example, in which a program writes, workers answer and a page follows.

use std::fs;
use std::process::Command;

use serde_json::Value;
use streamkeeper_testkit::program::Program;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{DEADLINE, Server, Stream, eventually};

use crate::docs::page::Page;

const PACKAGE: &str = "sdk/js";

/// The words that a program has printed, without the reports of its retries.
fn words(program: &Program) -> Vec<String> {
    let output = program.output();
    let lines = output.lines().filter(|line| !line.starts_with("Trying again"));
    lines.flat_map(str::split_whitespace).map(str::to_owned).collect()
}

#[tokio::test]
async fn the_example_prints_each_word_once_across_restarts_of_the_server_and_the_program() {
    if !rig::require(Tool::Npm(PACKAGE)) {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let address = rig::address();
    let start_server = || {
        let mut command = Command::new(streamkeeper_testkit::binary::path().unwrap());
        command.args(["--listen", &address.to_string(), "--data-dir"]).arg(data.path());
        Server::spawn(command).unwrap()
    };

    let application = tempfile::tempdir().unwrap();
    let modules = application.path().join("node_modules");
    fs::create_dir(&modules).unwrap();
    std::os::unix::fs::symlink(rig::repository().join(PACKAGE), modules.join("streamkeeper"))
        .unwrap();
    let file = application.path().join("echo.mjs");
    let code = Page::read("README.md").blocks("js").concat();
    let code = code.replace("localhost:4437", &address.to_string());
    fs::write(&file, &code).unwrap();
    let start_example = || Program::spawn(Command::new("node").arg(&file));

    let server = start_server();
    let first = start_example();
    first.prints("once").await;
    assert_eq!(words(&first), ["each", "word", "arrives", "once"]);

    server.terminate(DEADLINE).unwrap();
    let _server = start_server();
    let inbox = Stream::at(address, "/v1/stream/echo/ada/inbox", "application/json");
    inbox.append(r#""despite restarts""#).await;
    first.prints("restarts").await;
    let all = ["each", "word", "arrives", "once", "despite", "restarts"];
    assert_eq!(words(&first), all);

    // Otherwise the next worker would wait for the lease of this one.
    let backlog = Stream::at(address, "/v1/stream/__ds/subscriptions/echo/backlog", "text/plain");
    let is_idle = async || {
        let page: Value = serde_json::from_str(&backlog.read("").await.text()).unwrap();
        page["backlog"]["streams"] == 0
    };
    eventually("the answer is acknowledged", is_idle).await;
    drop(first);

    fs::write(&file, code.replace("each word arrives once", "hello world")).unwrap();
    let second = start_example();
    second.prints("world").await;
    assert_eq!(words(&second), [&all[..], &["hello", "world"]].concat());
}
