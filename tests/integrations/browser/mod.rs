//! The pages in a real browser: each file of tests here is run by Node.js against the real binary,
//! with Chromium. `.ci/long browsers` runs `snippets` and `examples` in Firefox and WebKit.
//!
//! Skipped, with a message, without Node.js or Chromium. `STREAMKEEPER_CHROMIUM` selects another
//! Chromium, and `STREAMKEEPER_SCREENSHOTS` a folder for screenshots of every page.

use std::env;
use std::fs;
use std::path::Path;
use std::process::Command;

use streamkeeper_conformance::package_dir;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{binary, browser};

#[test]
fn pages_for_the_clients_of_streams() {
    run("pages.test.mjs", |_| {});
}

#[test]
fn pages_of_answers_events_and_logs() {
    run("answer_pages.test.mjs", |_| {});
}

#[test]
fn links_to_whole_streams_and_to_what_a_page_shows() {
    run("links.test.mjs", |_| {});
}

#[test]
fn offsets_on_pages_name_their_messages() {
    run("offsets.test.mjs", |_| {});
}

#[test]
fn pages_during_outages() {
    run("outages.test.mjs", |_| {});
}

#[test]
fn text_looks_as_in_a_terminal() {
    run("terminal.test.mjs", |_| {});
}

#[test]
fn observer_for_operators() {
    run("observer.test.mjs", |_| {});
}

#[test]
fn pages_say_what_they_omit_and_append_once() {
    run("stream_page.test.mjs", |_| {});
}

#[test]
fn signing_in_and_out() {
    run("sign_in.test.mjs", |_| {});
}

#[test]
fn refreshes_of_the_observer() {
    run("refresh.test.mjs", |_| {});
}

#[test]
fn backlogs_in_the_observer() {
    run("backlog.test.mjs", |_| {});
}

#[test]
fn an_operator_with_a_keyboard() {
    run("operator.test.mjs", |_| {});
}

#[test]
fn many_streams_and_a_large_message() {
    run("scale.test.mjs", |_| {});
}

#[test]
fn many_streams_on_one_connection() {
    run("many_streams.test.mjs", |_| {});
}

#[test]
fn example_of_agents() {
    if rig::require(Tool::Python) {
        run("agents.test.mjs", |command| {
            command.env("STREAMKEEPER_PYTHON", rig::python::install().expect("it is installed"));
        });
    }
}

#[test]
fn readers_of_the_manual() {
    if rig::require(Tool::Program("nginx")) {
        run("snippets.test.mjs", |_| {});
    }
}

#[test]
fn demo_of_token_streaming() {
    if !rig::require(Tool::Npm("conformance")) {
        return;
    }
    run("demo.test.mjs", |command| {
        // Without these keys the built-in script answers.
        command.env_remove("ANTHROPIC_API_KEY").env_remove("OPENAI_API_KEY");
        // Builds the demo, unless the variable names an executable.
        if env::var_os("STREAMKEEPER_LLM_CHAT").is_none() {
            command.env("STREAMKEEPER_LLM_CHAT", binary::program("llm_chat").expect("it is built"));
        }
        // Node.js finds the official client in this package.
        let script =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/llm_chat/official_client.mjs");
        let file = package_dir().join("node_modules/.llm-chat-client.mjs");
        fs::copy(script, &file).expect("it is copied");
        command.env("STREAMKEEPER_OFFICIAL_CLIENT", file);
    });
}

/// Runs one file of tests. `prepare` adds to its command.
fn run(file: &str, prepare: impl FnOnce(&mut Command)) {
    let Some(mut command) = browser::node_with_chromium() else { return };
    command.args(["--test", "--test-reporter=spec", file]);
    command.env("STREAMKEEPER_BIN", binary::path().expect("the binary is built"));
    prepare(&mut command);
    let output = command.output().expect("node runs");
    let out = String::from_utf8_lossy(&output.stdout);
    let err = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{file}:\n{out}\n{err}");
}
