//! Writers: each program sends the body of a live append, from where the stream ends.

use std::process::ExitStatus;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use streamkeeper_testkit::token::position;
use streamkeeper_testkit::{Client, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::join;
use tokio::process::{ChildStdin, Command};
use tokio::time::sleep;

use super::pipe::{Pipe, Tail};
use super::programs::{Pipes, Role};

/// Writes the whole script, with as many programs as it takes.
pub(super) async fn write(pipe: &Pipe<'_>, rng: &mut SmallRng) {
    if rng.random_bool(0.4) {
        write_by_client(pipe, rng).await;
    }
    loop {
        let tail = pipe.tail().await;
        if tail.as_ref().is_some_and(|tail| tail.is_closed) {
            return;
        }
        let from = tail.as_ref().map_or(0, |tail| tail.position);
        let mut command = curl(pipe, tail.as_ref());
        let (status, answer) = run(pipe, &mut command, from, rng).await;
        if status.success() {
            check_answer(pipe, &answer).await;
        }
    }
}

/// Writes with our own client, which continues after a lost connection. If it is killed, the
/// request may still be processed. It takes the end of the stream itself, so it cannot know that.
async fn write_by_client(pipe: &Pipe<'_>, rng: &mut SmallRng) {
    let request = Request::stream("PUT", &pipe.name);
    let request = request.header("Content-Type", pipe.script.kind.content_type());
    loop {
        pipe.server.until_up().await;
        match Client::new(pipe.server.address).send(&request).await {
            Ok(answer) if matches!(answer.status, 200 | 201) => break,
            Ok(answer) => panic!("{}: {}", pipe.name, answer.summary()),
            Err(_) => {}
        }
    }
    let mut command = super::streamkeeper("append", &pipe.url());
    command.args(["--live", "--close", "--no-newline"]);
    let (status, printed) = run(pipe, &mut command, 0, rng).await;
    let was_killed = status.code().is_none();
    assert!(was_killed || status.success(), "{}: {status}: {printed}", pipe.name);
    if !was_killed {
        let tail = pipe.tail().await;
        assert!(tail.is_some_and(|tail| tail.is_closed), "{}: not closed: {printed}", pipe.name);
    }
}

/// Checks a whole response to a live append.
async fn check_answer(pipe: &Pipe<'_>, answer: &str) {
    // The head of `100 Continue` comes first.
    let status = answer.lines().filter_map(|line| line.strip_prefix("HTTP/1.1 ")).next_back();
    let status = status.unwrap_or_default().get(..3).unwrap_or_default();
    let mut stored = answer.lines().filter_map(|line| line.strip_prefix("stream-next-offset: "));
    let stored = stored.next_back().and_then(position).and_then(|end| usize::try_from(end).ok());
    let tail = pipe.tail().await.expect("the stream exists");
    if let Some(stored) = stored {
        assert!(tail.position >= stored, "{}: {tail:?} after\n{answer}", pipe.name);
    }
    match status {
        "201" | "204" => assert!(tail.is_closed, "{}: {tail:?} after\n{answer}", pipe.name),
        // The request of a killed writer was still processed.
        "409" | "412" => {}
        _ => panic!("{}: {answer}", pipe.name),
    }
}

fn curl(pipe: &Pipe<'_>, tail: Option<&Tail>) -> Command {
    let mut command = Command::new("curl");
    command.args(["--silent", "--noproxy", "*", "--dump-header", "-", "--upload-file", "-"]);
    command.args(["--header", "Stream-Append: live", "--header", "Stream-Closed: true"]);
    match tail {
        Some(tail) => {
            let condition = format!("If-Match: {}", tail.offset);
            command.args(["--request", "POST", "--header", &condition]);
        }
        None => {
            let content_type = format!("Content-Type: {}", pipe.script.kind.content_type());
            command.args(["--request", "PUT", "--header", &content_type]);
        }
    }
    command.arg(pipe.url());
    command
}

/// Runs a program with the script from this position as its input. Returns its exit status and what
/// it has printed.
async fn run(
    pipe: &Pipe<'_>,
    command: &mut Command,
    from: usize,
    rng: &mut SmallRng,
) -> (ExitStatus, String) {
    let (program, Pipes { input, mut output, mut errors }) =
        pipe.server.programs.start(Role::Writer, command);
    let mut printed = String::new();
    let mut complaints = String::new();
    let (_, read, read_errors) = join!(
        feed(pipe, input, from, rng),
        output.read_to_string(&mut printed),
        errors.read_to_string(&mut complaints),
    );
    read.and(read_errors).expect("the output is text");
    (program.status().await, printed + &complaints)
}

/// Gives a program the script in random pieces, until the end or until it has ended.
async fn feed(pipe: &Pipe<'_>, mut input: ChildStdin, from: usize, rng: &mut SmallRng) {
    let mut rest = &pipe.script.bytes[from..];
    while !rest.is_empty() {
        let (piece, others) = rest.split_at(rng.random_range(1..=rest.len().min(400)));
        if input.write_all(piece).await.is_err() {
            return;
        }
        rest = others;
        if rng.random_bool(0.5) {
            sleep(Duration::from_millis(rng.random_range(0..5))).await;
        }
    }
    pipe.may_be_closed.set(true);
}
