//! The Python reader of the guide, and the official client's trap that the manual names.

use std::process::Command;

use streamkeeper_testkit::program::Program;
use streamkeeper_testkit::rig::{self, Tool, python};
use streamkeeper_testkit::{DEADLINE, Server, Stream};

use crate::docs::page::Page;

const PATH: &str = "/v1/stream/reading/chat";

fn start_reader(server: &Server) -> Program {
    let blocks = Page::read("docs/guides/reading.md").blocks("python");
    let code = blocks.concat().replace("localhost:4437", server.authority());
    let mut command = Command::new(python::install().unwrap());
    command.env("PYTHONPATH", rig::repository().join("sdk/python"));
    Program::spawn(command.env("no_proxy", "*").args(["-u", "-c", &code]))
}

#[tokio::test]
async fn the_python_reader_outlasts_its_connection_and_a_restart_and_ends_at_the_close() {
    if !rig::require(Tool::Python) {
        return;
    }
    let data = tempfile::tempdir().unwrap();
    let address = rig::address();
    let start = || {
        let mut command = Command::new(streamkeeper_testkit::binary::path().unwrap());
        command.args(["--listen", &address.to_string(), "--sse-lifetime", "1s", "--data-dir"]);
        command.arg(data.path());
        Server::spawn(command).unwrap()
    };
    let server = start();
    let stream = Stream::at(address, PATH, "application/json");
    stream.send(&stream.put().body(r#"{"say":"=1"}"#)).await.expect(201);
    let mut reader = start_reader(&server);
    reader.prints("=1").await;

    // Two later connections in a row last longer than the reader's first one.
    for _ in 0..2 {
        let mut events = stream.sse("now").await;
        while events.next().await.is_some() {}
    }
    stream.append(r#"{"say":"=2"}"#).await;
    reader.prints("=2").await;

    server.terminate(DEADLINE).unwrap();
    reader.prints("Cannot read").await;
    let _server = start();
    stream.append_and_close(r#"{"say":"=3"}"#).await;
    reader.succeeds().await;
    let output = reader.output();
    assert_eq!(Vec::from_iter(output.lines().filter(|it| it.starts_with('='))), ["=1", "=2", "=3"]);
}

#[tokio::test]
async fn the_python_reader_fails_if_a_retry_cannot_help() {
    if !rig::require(Tool::Python) {
        return;
    }
    let server = Server::start(&["--storage", "memory"]).unwrap();
    let reader = start_reader(&server);
    reader.prints("Traceback").await;
    reader.prints("stream_not_found").await;
}

#[tokio::test]
async fn the_iterator_of_the_official_client_ends_with_its_connection() {
    if !rig::require(Tool::OfficialPythonClient) {
        return;
    }
    let server = Server::start(&["--storage", "memory", "--sse-lifetime", "1s"]).unwrap();
    let stream = Stream::at(server.address(), PATH, "application/json");
    stream.send(&stream.put().body("1")).await.expect(201);
    let code = format!(
        "from durable_streams import stream\n\
         print(list(stream('http://{}{PATH}', offset='-1', live='sse').iter_json()))",
        server.authority()
    );
    let mut command = Command::new(python::install_official_client().unwrap());
    let mut reader = Program::spawn(command.env("no_proxy", "*").args(["-c", &code]));
    reader.prints("[1]").await;
    reader.succeeds().await;
}
