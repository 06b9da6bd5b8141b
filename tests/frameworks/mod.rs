//! The npm package, the example `chat-aisdk` and the code of `docs/frameworks.md`: each file of
//! tests here is run by Node.js against the real binary.
//!
//! Skipped, with a message, without Node.js; the test of the page also without Chromium.
//! `STREAMKEEPER_ELIXIR_CLIENT` names the folder with the compiled Elixir client, whose test is
//! skipped otherwise. The files in `answers` describe their long forms.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use streamkeeper_conformance::{Server, binary, is_ci, node};

/// Folders with the code of the page.
const CODE: &[&str] = &[
    "examples/chat-aisdk",
    "tests/frameworks",
    "tests/frameworks/aisdk-transport",
    "tests/frameworks/flue",
    "tests/frameworks/tanstack-ai",
];

#[test]
fn server_for_tests() {
    run("test-server.test.mjs");
}

#[test]
fn signals_of_the_npm_command() {
    run("command.test.mjs");
}

#[test]
fn resumable_streams_without_redis() {
    run("resumable-stream.test.mjs");
}

#[test]
fn ai_sdk() {
    run("aisdk.test.mjs");
}

#[test]
fn adapters_of_durable_streams() {
    run("adapters.test.mjs");
}

#[test]
fn durable_adapter_of_tanstack_ai() {
    run("tanstack-durable.test.mjs");
}

#[test]
fn conversations_of_flue() {
    let folder = root().join("tests/frameworks/flue");
    if !has_node("flue") {
        return;
    }
    node::install_in(&folder).expect("the packages are installed");
    let architecture = match env::consts::ARCH {
        "aarch64" => "arm64",
        _ => "x64",
    };
    // Flue needs a later Node.js than the other packages. npm has it for Linux.
    let installed = folder.join(format!("node_modules/node-linux-{architecture}/bin/node"));
    let program = if installed.exists() { installed } else { "node".into() };
    let output = Command::new(program)
        .args(["node_modules/vitest/vitest.mjs", "run"])
        .current_dir(folder)
        .env("STREAMKEEPER_BIN", binary::path().expect("the binary is built"))
        .output();
    succeeded("flue", &output.expect("node runs"));
}

#[test]
fn stores_of_livestore() {
    run("livestore.test.mjs");
}

#[test]
fn folded_tables() {
    run("table.test.mjs");
}

#[test]
fn random_histories_of_folded_tables() {
    run("table-histories.test.mjs");
}

#[test]
fn functions_for_answers() {
    run("answers/verbs.test.mjs");
}

#[test]
fn chat_while_things_go_wrong() {
    run("answers/chat.test.mjs");
}

#[test]
fn chat_behind_proxies() {
    run("answers/proxies.test.mjs");
}

#[test]
fn chat_with_random_kills() {
    run("answers/kills.test.mjs");
}

#[test]
fn chat_of_the_guide() {
    run("answers/guide.test.mjs");
}

#[test]
fn chat_in_a_browser() {
    if Path::new(CHROMIUM).exists() {
        run("answers/browser.test.mjs");
    } else {
        eprintln!("SKIPPED: there is no {CHROMIUM}");
    }
}

#[test]
fn elixir_client() {
    let Some(client) = env::var_os("STREAMKEEPER_ELIXIR_CLIENT") else {
        eprintln!("SKIPPED: STREAMKEEPER_ELIXIR_CLIENT names no folder");
        return;
    };
    let server = Server::start(&["--storage", "memory"]).expect("it starts");
    let code = fs::read_to_string(root().join("tests/frameworks/client.exs")).expect("the code");
    let code = code.replace("localhost:4437", server.authority());
    let output = Command::new("elixir").arg("-pa").arg(client).args(["-e", &code]).output();
    let output = succeeded("the Elixir client", &output.expect("elixir runs"));
    assert!(output.ends_with("Each word is stored.\n"), "{output}");
}

#[test]
fn the_code_of_the_page_is_tested() {
    let lines = |text: &str| text.lines().map(str::trim).collect::<Vec<_>>().join("\n");
    let files = CODE.iter().flat_map(|folder| fs::read_dir(root().join(folder)).expect("a folder"));
    let files = files.map(|file| file.expect("a file").path()).filter(|path| path.is_file());
    let code: Vec<String> =
        files.map(|path| lines(&fs::read_to_string(path).expect("text"))).collect();
    let page = fs::read_to_string(root().join("docs/frameworks.md")).expect("the page");
    let blocks: Vec<&str> = page.split("```").skip(1).step_by(2).collect();
    assert!(blocks.len() > 5, "only {} blocks were found", blocks.len());
    for block in blocks {
        let (language, text) = block.split_once('\n').expect("a block has lines");
        let is_tested = language == "sh" || code.iter().any(|file| file.contains(&lines(text)));
        assert!(is_tested, "no file in {CODE:?} has this code of docs/frameworks.md:\n{text}");
    }
}

const CHROMIUM: &str = "/usr/bin/chromium";

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Whether Node.js is installed. Otherwise these tests are skipped, except in CI.
fn has_node(tests: &str) -> bool {
    let missing = node::missing();
    if let Some(why) = &missing {
        assert!(!is_ci(), "{why}");
        eprintln!("SKIPPED: {tests}: {why}");
    }
    missing.is_none()
}

/// Runs one file of tests.
fn run(file: &str) {
    if !has_node(file) {
        return;
    }
    for folder in ["tests/browser", "tests/frameworks", "examples/chat-aisdk", "examples/livestore"]
    {
        node::install_in(&root().join(folder)).expect("the packages are installed");
    }
    let output = Command::new("node")
        .args(["--test", "--test-reporter=spec", "--test-timeout=300000", "--test-force-exit"])
        .arg(file)
        .current_dir(root().join("tests/frameworks"))
        .env("STREAMKEEPER_BIN", binary::path().expect("the binary is built"))
        .env_remove("MODEL")
        .output();
    let report = succeeded(file, &output.expect("node runs"));
    for line in report.lines().filter(|line| line.contains("# there is no ")) {
        eprintln!("SKIPPED: {}", line.trim());
    }
}

/// Returns the standard output of a program that has succeeded.
fn succeeded(what: &str, output: &Output) -> String {
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{what}:\n{out}\n{err}");
    out.into_owned()
}
