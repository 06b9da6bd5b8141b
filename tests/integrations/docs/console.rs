//! Commands of the documents, in two forms. In `console` blocks, `$ ` starts a command, `> `
//! continues it, and the other lines are its output. An `sh` block is run if a `text` block with
//! its output follows.
//!
//! All commands of a document run in one shell, so variables, functions and streams carry over. The
//! printed lines must be found in the real output, in order; the real output may have more lines,
//! and `...` in the document stands for any lines, or for any part of a line. Values that differ from
//! run to run are masked on both sides.
//!
//! The test does what a reader does without being told. It waits for a server that a command has
//! started in the background, interrupts a command whose output ends with `^C`, and finally stops
//! whatever still runs.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use regex::Regex;
use streamkeeper_testkit::{Server, binary, rig};

use crate::docs::page::Page;

/// The address in the documents.
const WRITTEN: &str = "localhost:4437";

/// Ports of servers that the documents start themselves. Free ones are used instead.
const OWN_PORTS: [&str; 2] = [":4438", ":4440"];

/// Separates the outputs of two commands.
const MARK: &str = "\u{1e}";

/// The line that a terminal shows for Ctrl-C.
const INTERRUPT: &str = "^C";

/// Runs before the commands of a document.
const PRELUDE: &str = r#"exec 2>&1
trap 'kill $(jobs -p) 2>/dev/null; wait' EXIT
await_port() { for _ in {1..300}; do (: <"/dev/tcp/127.0.0.1/${1#:}") 2>/dev/null && return; sleep 0.1; done; }
"#;

/// A command of a document and its documented output.
pub(crate) struct Step {
    command: String,
    expected: Vec<String>,
}

impl Step {
    /// The command with its waits.
    fn script(&self) -> String {
        if self.expected.last().is_some_and(|line| line == INTERRUPT) {
            return format!("{} & sleep 2; kill $!; wait $!\n", self.command);
        }
        let server = Regex::new(r"(?m)--listen 127\.0\.0\.1(:\d+) .*&$").expect("a pattern");
        format!("{}\n", server.replace_all(&self.command, "$0\nawait_port $1"))
    }
}

/// The differences between a document and the real output of its commands.
pub(crate) fn check(page: &Page, flags: &[&str]) -> Vec<String> {
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("streamkeeper-data");
    let data = data.to_str().expect("a path of UTF-8");
    let server = Server::start(&[&["--data-dir", data], flags].concat()).expect("it starts");
    let steps = steps(page);
    let outputs = run(dir.path(), &steps, server.authority());
    assert_eq!(outputs.len(), steps.len(), "{}: one output a command", page.path);
    steps.iter().zip(outputs).filter_map(|(step, output)| difference(step, &output)).collect()
}

/// The commands of a page, in order.
pub(crate) fn steps(page: &Page) -> Vec<Step> {
    let mut steps = Vec::new();
    let blocks = page.all_blocks();
    for (index, block) in blocks.iter().enumerate() {
        let output = blocks.get(index + 1).filter(|next| next.follows && next.language == "text");
        match (block.language, output) {
            ("console", _) => steps.extend(console_steps(&block.content)),
            ("sh", Some(output)) => steps.push(Step {
                command: block.content.clone(),
                expected: output.content.lines().map(str::to_owned).collect(),
            }),
            _ => {}
        }
    }
    steps
}

fn console_steps(block: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for line in block.lines() {
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(Step { command: command.to_owned(), expected: Vec::new() });
            continue;
        }
        let step = steps.last_mut().expect("a console block starts with a command");
        match line.strip_prefix("> ").filter(|_| step.expected.is_empty()) {
            Some(more) => step.command.extend(["\n", more]),
            None => step.expected.push(line.to_owned()),
        }
    }
    steps
}

/// Runs all commands in one shell and returns the output of each.
fn run(dir: &Path, steps: &[Step], authority: &str) -> Vec<String> {
    // Like on a terminal, where curl shows no progress for small responses.
    fs::write(dir.join(".curlrc"), "silent\nshow-error\n").expect("it is written");
    let mark = format!("printf '{MARK}'\n");
    let script: String = steps.iter().map(|step| step.script() + &mark).collect();
    let ports = OWN_PORTS.map(|port| (port, format!(":{}", rig::port())));
    let script = ports.iter().fold(script, |script, (port, free)| script.replace(port, free));
    let programs = binary::path().expect("the binary is built").parent().expect("its folder");
    let path = std::env::var("PATH").unwrap_or_default();
    let shell = Command::new("bash")
        .args(["-c", &format!("{PRELUDE}{}", script.replace(WRITTEN, authority))])
        .current_dir(dir)
        .env("CURL_HOME", dir)
        .env("PATH", format!("{}:{path}", programs.display()))
        .env("STREAM_URL", format!("http://{authority}/v1/stream"))
        .stdin(Stdio::null())
        .output()
        .expect("bash runs");
    let output = String::from_utf8_lossy(&shell.stdout).replace(authority, WRITTEN);
    let output = ports.iter().fold(output, |output, (port, free)| output.replace(free, port));
    let mut outputs: Vec<String> = output.split(MARK).map(str::to_owned).collect();
    outputs.pop();
    outputs
}

fn difference(step: &Step, output: &str) -> Option<String> {
    let said = step.expected.iter().map(|line| mask(line)).collect::<Vec<_>>();
    let done = output.lines().map(mask).collect::<Vec<_>>();
    let mut rest = done.iter();
    let mut said_lines =
        said.iter().filter(|line| !["", "...", INTERRUPT].contains(&line.as_str()));
    let missing = said_lines.find(|line| !rest.any(|real| shows(line, real)));
    let failed = output.contains(r#""status":"#)
        && !step.expected.iter().any(|line| line == "...")
        && !said.concat().contains(r#""status":"#);
    let why = match (missing, failed) {
        (Some(line), _) => format!("does not print `{line}`"),
        (None, true) => "prints an error that the document does not show".to_owned(),
        (None, false) => return None,
    };
    Some(format!("`{}` {why}; it prints:\n{output}", step.command))
}

/// Whether a line of a document shows a real line, in which `...` stands for any text.
fn shows(said: &str, real: &str) -> bool {
    let parts: Vec<_> = said.split("...").map(regex::escape).collect();
    Regex::new(&format!("^{}$", parts.join(".*"))).expect("a pattern").is_match(real)
}

/// Replaces the parts that differ from run to run.
fn mask(line: &str) -> String {
    let volatile = [
        (r#"etag: "[0-9a-f]+:"#, r#"etag: "ID:"#),
        (r"\b\d{16}_(\d{16})\b", "N_$1"),
        (r#"(stream-cursor: |"streamCursor":")\d+"#, "${1}N"),
        (r"\b\d{4}-\d{2}-\d{2}T[0-9:.]+Z", "TIME"),
    ];
    let line = line.trim_end();
    volatile.iter().fold(line.to_owned(), |line, (pattern, by)| {
        let pattern = Regex::new(pattern).expect("a pattern");
        pattern.replace_all(&line, *by).into_owned()
    })
}
