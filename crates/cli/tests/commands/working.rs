//! `sub work`: the variables of its command, its reports, and the end of the command's children.

use std::io::{BufRead, BufReader, Read};
use std::process::{ChildStdout, Stdio};

use streamkeeper_testkit::rig::{self, Signal};

use crate::kit::Server;
use crate::kit::client::{Recorder, Started, command, succeeded, text};

/// A server with the subscription `s` for `in/*`.
fn server() -> Server {
    let server = Server::in_memory(&[]);
    server.does(&["sub", "create", "s", "--pattern", "in/*"]);
    server
}

/// Starts a worker, and returns it with the output of its commands.
fn work(server: &Server, script: &str) -> (Started, BufReader<ChildStdout>) {
    work_with(server, &[], script)
}

fn work_with(server: &Server, flags: &[&str], script: &str) -> (Started, BufReader<ChildStdout>) {
    let mut work = server.command(&["sub", "work", "s"]);
    work.args(flags).args(["--", "sh", "-c", script]);
    work.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut work = Started(work.spawn().expect("it starts"));
    let output = BufReader::new(work.0.stdout.take().expect("its output"));
    (work, output)
}

fn next_line(output: &mut impl BufRead) -> String {
    output.lines().next().expect("a line").expect("text")
}

/// Reads until the worker and all processes that share its output have ended.
fn rest(mut output: impl Read) -> String {
    let mut rest = String::new();
    output.read_to_string(&mut rest).expect("text");
    rest
}

#[test]
fn the_children_of_a_command_end_with_the_worker() {
    let script = "(trap 'echo cleaned up; exit' TERM; (echo started; exec sleep 30) & wait; echo survived); true";
    for (signal, expected) in [(Signal::TERM, "cleaned up\n"), (Signal::KILL, "")] {
        let server = server();
        server.does(&["append", "in/1", "--json", "1"]);
        // The command reads its input first, which the worker writes after it has set up the group.
        let (worker, mut output) = work(&server, &format!("cat > /dev/null; {script}"));
        assert_eq!(next_line(&mut output), "started");
        rig::signal(worker.0.id(), signal).expect("it runs");
        assert_eq!(rest(output), expected, "{signal:?}");
    }
}

#[test]
fn a_worker_names_trimmed_data_and_the_offset_at_which_it_continues() {
    let server = server();
    for job in ["1", "2"] {
        server.does(&["append", "in/1", "--json", job]);
    }
    server.does(&["trim", "in/1", "--before", "now-1"]);
    let (mut worker, mut output) = work(&server, "echo \"$(cat) $STREAM_START_OFFSET\"");
    let line = next_line(&mut output);
    let start = line.strip_prefix("[2] ").expect("the remaining job");
    rig::signal(worker.0.id(), Signal::TERM).expect("it runs");
    let said = rest(worker.0.stderr.take().expect("its messages"));
    assert!(said.contains("in/1: skipped the data from "), "{said}");
    assert!(said.contains(&format!(" to {start}, which was removed")), "{said}");
}

#[test]
fn a_worker_does_not_announce_that_it_gives_up() {
    let unavailable = Recorder::start("503 Service Unavailable", "");
    let mut work = command(&unavailable.url, &["sub", "work", "s", "--", "true"]);
    let mut work = Started(work.stderr(Stdio::piped()).spawn().expect("it starts"));
    let mut lines = BufReader::new(work.0.stderr.take().expect("its messages")).lines();
    let waiting = lines.find_map(|line| line.ok().filter(|line| line.starts_with("waiting for ")));
    let waiting = waiting.expect("a message");
    assert!(waiting.ends_with("(503)") || waiting.ends_with("to answer"), "{waiting}");
}

#[test]
fn concurrent_commands_all_end_with_the_worker() {
    for signal in [Signal::TERM, Signal::KILL] {
        let server = server();
        for name in ["in/1", "in/2", "in/3"] {
            server.does(&["append", name, "--json", "1"]);
        }
        let script = "cat > /dev/null; echo started; sleep 30; echo survived";
        let (worker, mut output) = work_with(&server, &["--concurrency=2"], script);
        assert_eq!([next_line(&mut output), next_line(&mut output)], ["started"; 2]);
        rig::signal(worker.0.id(), signal).expect("it runs");
        assert_eq!(rest(output), "");
    }
}

#[test]
fn a_key_with_a_tenant_is_told_that_it_cannot_use_subscriptions() {
    let home = tempfile::tempdir().expect("a directory");
    let keys = home.path().join("keys.json").display().to_string();
    let key = |flags: &[&str]| {
        succeeded(command("", &["key", "create", "--keys", &keys, "--grant", "*:*"]).args(flags))
    };
    let of_tenant = key(&["--tenant", "acme/"]);
    let of_server = key(&[]);
    let server = Server::in_memory(&["--keys", &keys]);
    for (key, cause) in [(of_tenant, "with a tenant"), (of_server, "does not exist")] {
        for line in [&["sub", "work", "s", "--", "true"][..], &["sub", "show", "s"]] {
            let failed = server.command(line).env("STREAM_AUTH", &key).output().expect("it runs");
            assert_eq!(failed.status.code(), Some(3), "{failed:?}");
            assert!(text(&failed.stderr).contains(cause), "{failed:?}");
        }
    }
}

#[test]
fn a_subscription_skips_existing_data_only_by_choice() {
    let server = Server::in_memory(&[]);
    server.does(&["append", "in/1", "--json", "1"]);
    let refused = server.run(&["sub", "create", "s", "--pattern", "in/*"]);
    let said = text(&refused.stderr);
    assert_eq!(refused.status.code(), Some(4), "{said}");
    assert!(said.contains("--from -1") && said.contains("--from now"), "{said}");
    server.does(&["sub", "create", "s", "--pattern", "in/*", "--from", "-1"]);
    let (_worker, mut output) = work(&server, "cat; echo");
    assert_eq!(next_line(&mut output), "[1]");
}

#[test]
fn a_command_counts_the_attempts_at_a_single_message() {
    let server = server();
    for job in ["1", "2"] {
        server.does(&["append", "in/1", "--json", job]);
    }
    let script = "job=$(cat); echo \"$job $STREAM_ATTEMPT\"; test \"$job$STREAM_ATTEMPT\" != [1]1";
    let (_worker, mut output) = work_with(&server, &["--single"], script);
    for expected in ["[1] 1", "[1] 2", "[2] 1"] {
        assert_eq!(next_line(&mut output), expected);
    }
}

#[test]
fn a_stopped_worker_finishes_its_command_within_the_grace() {
    let server = server();
    for job in ["1", "2"] {
        server.does(&["append", "in/1", "--json", job]);
    }
    let script = "cat; echo; kill $PPID; sleep 1; echo finished";
    let (mut worker, output) = work_with(&server, &["--single", "--grace=10m"], script);
    assert_eq!(rest(output), "[1]\nfinished\n");
    assert!(worker.0.wait().expect("it ends").success());
    let (_next, mut output) = work(&server, "cat; echo");
    assert_eq!(next_line(&mut output), "[2]");
}

/// The messages and the attempt that the next worker receives.
fn next_job(server: &Server) -> String {
    let (_next, mut output) = work(server, "echo \"$(cat) $STREAM_ATTEMPT\"");
    next_line(&mut output)
}

#[test]
fn a_status_after_a_signal_counts_only_during_a_grace_and_unless_the_command_was_killed() {
    const RETURNED: &str = "[1,2] 1";
    for (grace, end, expected) in [
        ("0s", "exit 0", RETURNED),
        ("0s", "exit 1", RETURNED),
        ("10m", "kill $$", RETURNED),
        ("10m", "exit 143", RETURNED),
        ("10m", "exit 1", "[1,2] 2"),
    ] {
        let server = server();
        server.takes(&["append", "in/1", "--json"], b"1\n2\n");
        let script = format!("cat > /dev/null; kill $PPID; {end}");
        let (mut worker, _output) = work_with(&server, &["--single", "--grace", grace], &script);
        assert!(worker.0.wait().expect("it ends").success());
        assert_eq!(next_job(&server), expected, "{grace}: {end}");
    }
}

#[test]
fn a_second_ctrl_c_ends_the_grace() {
    let server = server();
    server.does(&["append", "in/1", "--json", "1"]);
    let script =
        "cat > /dev/null; trap 'echo ended; exit 0' TERM; (echo started; exec sleep 600) & wait";
    let (mut worker, mut output) = work_with(&server, &["--grace=10m"], script);
    let mut notes = BufReader::new(worker.0.stderr.take().expect("its messages"));
    assert_eq!(next_line(&mut output), "started");
    rig::signal(worker.0.id(), Signal::INT).expect("it runs");
    let said = next_line(&mut notes);
    assert!(said.contains("waiting up to 10m for 1 command; Ctrl-C"), "{said}");
    rig::signal(worker.0.id(), Signal::INT).expect("it runs");
    assert_eq!(rest(output), "ended\n");
    assert!(worker.0.wait().expect("it ends").success());
    assert_eq!(next_job(&server), "[1] 1");
}

#[test]
fn single_passes_lines_of_text_only_as_a_whole_request() {
    let server = server();
    server.does(&["create", "in/1"]);
    server.takes(&["append", "in/1", "--whole"], b"a\nb\n");
    let (mut refusing, output) = work_with(&server, &["--single"], "cat");
    let mut notes = BufReader::new(refusing.0.stderr.take().expect("its messages"));
    let said = next_line(&mut notes);
    assert!(said.contains("in/1: ") && said.contains("--single=request"), "{said}");
    rig::signal(refusing.0.id(), Signal::TERM).expect("it runs");
    assert_eq!(rest(output), "");
    let (_worker, mut output) = work_with(&server, &["--single=request"], "echo $(cat)");
    assert_eq!(next_line(&mut output), "a b");
}

#[test]
fn a_command_that_exceeds_its_timeout_is_ended_and_fails() {
    let server = server();
    server.does(&["append", "in/1", "--json", "1"]);
    let refused = server.run(&["sub", "work", "s", "--timeout=0s", "--", "true"]);
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    let script = "trap 'exit 0' TERM; sleep 600 & wait";
    let (mut worker, output) = work_with(&server, &["--timeout=100ms"], script);
    let mut notes = BufReader::new(worker.0.stderr.take().expect("its messages"));
    let said = next_line(&mut notes);
    assert!(said.contains("in/1: `sh` exceeded its --timeout of 100ms"), "{said}");
    rig::signal(worker.0.id(), Signal::TERM).expect("it runs");
    assert_eq!(rest(output), "");
    let job = next_job(&server);
    assert!(job.starts_with("[1] ") && job != "[1] 1", "{job}");
}

/// Runs a worker with `--until-idle`. Returns its exit code, its output and its messages.
fn until_idle(server: &Server, script: &str) -> (Option<i32>, String, String) {
    let ended =
        server.run(&["sub", "work", "s", "--until-idle", "--single", "--", "sh", "-c", script]);
    (ended.status.code(), text(&ended.stdout), text(&ended.stderr))
}

#[test]
fn a_deferred_stream_waits_without_a_failure_and_the_worker_is_idle() {
    const PRINT: &str = "echo \"$(cat) $STREAM_ATTEMPT\"";
    let server = server();
    let done = |output: &str| (Some(0), output.to_owned(), String::new());
    assert_eq!(until_idle(&server, PRINT), done(""));
    server.takes(&["append", "in/1", "--json"], b"1\n2\n");
    let defer = format!("{PRINT}; echo 1d > \"$STREAM_RETRY_FILE\"; exit 75");
    assert_eq!(until_idle(&server, &defer), done("[1] 1\n"));
    assert_eq!(until_idle(&server, PRINT), done(""));
    server.does(&["sub", "retry", "s", "in/1"]);
    assert_eq!(until_idle(&server, PRINT), done("[1] 1\n[2] 1\n"));
}

#[test]
fn only_the_status_75_with_a_valid_time_defers() {
    for (time, status, expected) in [
        ("", 75, "STREAM_RETRY_FILE is empty"),
        ("25h", 75, "contains \"25h\", not a time of at most a day"),
        ("-1s", 75, "contains \"-1s\""),
        ("10m", 1, "`sh` ended with exit status: 1\n"),
    ] {
        let server = server();
        server.does(&["append", "in/1", "--json", "1"]);
        let script = format!("echo {time} > \"$STREAM_RETRY_FILE\"; exit {status}");
        let (code, _, said) = until_idle(&server, &script);
        assert_eq!(code, Some(1), "{said}");
        assert!(said.contains(expected) && said.contains("a batch of in/1 has failed"), "{said}");
        assert!(server.does(&["sub", "show", "s", "--output=json"]).contains("`sh` ended with"));
    }
}
