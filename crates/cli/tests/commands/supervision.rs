//! Tests of restart policies, of the commands for actors, and of `demo`, through the binary.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::io::{BufRead, BufReader, Read};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper_testkit::rig::{self, Signal};

use crate::kit::client::{Started, succeeded, text};
use crate::kit::{BINARY, Server};
use crate::operators::ask;

fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new(BINARY);
    command.env_clear().args(arguments);
    command
}

/// Repeats an attempt for up to a minute.
pub(crate) fn eventually(what: &str, mut attempt: impl FnMut() -> bool) {
    for _ in 0..1200 {
        if attempt() {
            return;
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    panic!("never: {what}");
}

/// A server with a listener for operators.
pub(crate) struct OperatedServer {
    pub(crate) server: Server,
    pub(crate) admin: String,
}

impl OperatedServer {
    pub(crate) fn start(flags: &[&str], streams: &[&str]) -> Self {
        let mut server = Server::in_memory(&[&["--admin-listen", "127.0.0.1:0"], flags].concat());
        let admin = server.admin();
        for stream in streams {
            server.does(&["create", stream, "--data", "first\n"]);
        }
        Self { server, admin }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = command(arguments);
        command.env("STREAM_ADMIN_URL", &self.admin);
        command
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        self.command(arguments).output().unwrap()
    }

    pub(crate) fn does(&self, arguments: &[&str]) -> String {
        succeeded(&mut self.command(arguments))
    }

    pub(crate) fn json(&self, arguments: &[&str]) -> Value {
        serde_json::from_str(&self.does(&[arguments, &["--output", "json"]].concat())).unwrap()
    }

    fn doctor(&self) -> String {
        succeeded(&mut command(&["doctor", &self.server.url]))
    }
}

pub(crate) fn assert_fails(output: &Output, code: i32, message: &str) {
    let said = text(&output.stderr);
    assert!(output.status.code() == Some(code) && said.contains(message), "{output:?}");
}

#[test]
fn a_policy_quarantines_its_prefix_until_an_operator_releases_it() {
    let policies = "quarantine=10m restarts=0,quarantine=0s:strict/";
    let operated = OperatedServer::start(
        &["--admin-actions", "--restart-policy", policies],
        &["strict/a b", "lax"],
    );
    assert_eq!(operated.json(&["kill", "lax"]), json!({ "killed": "lax" }));
    operated.does(&["kill", "strict/a b"]);
    eventually("doctor warns", || {
        operated.doctor().contains("\nwarn  quarantined: 1 stream is in")
    });
    assert!(!operated.doctor().contains("strict"), "health checks need no credential");
    operated.server.does(&["append", "lax", "second"]);

    let streams = &operated.json(&["ps", "--sort", "restarts"])["streams"];
    assert_eq!(streams[0]["name"], "lax");
    assert_eq!(streams[0]["policy"], "5 restarts in 60s, then quarantine for 600s");
    assert_eq!(streams[1]["policy"], "0 restarts in 60s, then quarantine until released");
    let listed = operated.does(&["ps", "a b"]);
    assert!(listed.contains("\nstrict/a b  quarantined  0") && !listed.contains("lax"), "{listed}");
    let cells: Vec<_> = listed.lines().last().unwrap().split_whitespace().collect();
    assert_eq!(cells[5], "-", "the number of readers is unknown without an actor: {listed}");
    assert!(operated.does(&["ps", "--quarantined"]).ends_with("strict/a b  released  killed\n"));
    let report = operated.does(&["events"]);
    assert!(
        report.contains("strict/a b  crash report: killed; request: none; queued: 0"),
        "{report}"
    );
    assert!(
        report.contains("verdict: quarantine\n") && report.contains("verdict: restart at once\n")
    );

    let refused = operated.run(&[
        "append",
        "--url",
        &operated.server.url,
        "--retry-for=0s",
        "strict/a b",
        "x",
    ]);
    assert_fails(&refused, 6, "`streamkeeper release`");

    assert_eq!(operated.json(&["release", "strict/a b"]), json!({ "released": "strict/a b" }));
    operated.server.does(&["append", "strict/a b", "second"]);
    assert_eq!(operated.server.does(&["read", "strict/a b"]), "first\nsecond\n");
    assert!(!operated.doctor().contains("quarantine"));
    assert_fails(&operated.run(&["release", "lax"]), 4, "lax: the stream is not in quarantine");
}

#[test]
fn a_long_delay_causes_warnings_and_its_stream_is_listed() {
    let check = |policy| {
        let arguments = ["--storage=memory", "--listen=127.0.0.1:0", "--restart-policy", policy];
        let output = command(&["config", "check"]).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        text(&output.stderr).contains("--restart-policy for slow/: the limit of `")
    };
    assert!(check("delay=1h:slow/") && !check("restarts=100:slow/"));

    let operated =
        OperatedServer::start(&["--admin-actions", "--restart-policy", "delay=1h"], &["slow"]);
    operated.does(&["kill", "slow"]);
    eventually("doctor warns", || {
        operated.doctor().contains("\nwarn  restart_delayed: 1 stream is")
    });
    let listed = operated.does(&["ps", "--delayed"]);
    assert!(listed.contains("\nslow ") && listed.ends_with("killed\n"), "{listed}");
    operated.does(&["release", "slow"]);
    assert!(!operated.doctor().contains("restart_delayed"));
}

#[test]
fn a_policy_is_a_flag_a_variable_and_a_key_of_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("streamkeeper.toml");
    std::fs::write(&file, r#"restart-policy = ["restarts=7", "then=stop:a"]"#).unwrap();
    let operated = OperatedServer::start(&["--config", file.to_str().unwrap()], &["a"]);
    assert_eq!(operated.json(&["ps"])["streams"][0]["policy"], "7 restarts in 60s, then stop");

    let by_flag = command(&["config", "check", "--restart-policy", "then=retry"]).output();
    let mut by_variable = command(&["config", "check"]);
    let by_variable =
        by_variable.env("STREAMKEEPER_RESTART_POLICY", "period=1s then=retry").output();
    for refused in [by_flag.unwrap(), by_variable.unwrap()] {
        assert_fails(&refused, 2, "--restart-policy");
        assert_fails(&refused, 2, "`then=retry`: expected quarantine, escalate or stop");
    }
}

#[test]
fn escalations_end_the_process_with_an_error_but_kills_of_supervisors_do_not() {
    let flags = ["--admin-actions", "--restart-policy", "restarts=0,then=escalate"];
    let mut operated = OperatedServer::start(&flags, &["a"]);
    for _ in 0..5 {
        let kill = ["kill", "--node", "stream_supervisor"];
        eventually("it is killed", || operated.run(&kill).status.success());
    }
    assert_eq!(operated.server.does(&["read", "a"]), "first\n");
    eventually("the server exits", || {
        operated.server.run(&["append", "a", "more", "--retry-for", "0s"]);
        operated.run(&["kill", "a"]);
        operated.server.process.try_wait().unwrap().is_some()
    });
    assert_eq!(operated.server.process.wait().unwrap().code(), Some(1));
}

#[test]
fn events_show_rest_for_one_at_work() {
    let operated = OperatedServer::start(&["--admin-actions"], &["a"]);
    let mut follow = operated.command(&["events", "-f", "--output", "json"]);
    let mut follow = Started(follow.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    let mut notes = BufReader::new(follow.0.stderr.take().unwrap()).lines();
    assert_eq!(notes.next().unwrap().unwrap(), "waiting for events");

    operated.does(&["kill", "--node", "passivation"]);
    let lines = BufReader::new(follow.0.stdout.take().unwrap()).lines().take(3);
    let events: Vec<Value> =
        lines.map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
    let expected = json!([
        { "event": "node_crashed", "path": "passivation", "cause": { "kind": "killed" } },
        { "event": "node_restarted", "path": "passivation" },
        { "event": "node_restarted", "path": "expiry_queue" },
    ]);
    assert_eq!(json!(events), expected);

    let tree = operated.does(&["ps", "--tree"]);
    for part in
        ["rest_for_one, 3 restarts in 60s", "│  └─ a ", "│  └─ scheduler ", "└─ expiry_queue "]
    {
        assert!(tree.contains(part), "{part} is not in\n{tree}");
    }
    assert_fails(&operated.run(&["kill", "--node", "storage"]), 4, "no running node");
}

#[test]
fn a_command_that_cannot_work_names_the_missing_flag() {
    let operated = OperatedServer::start(&[], &["a"]);
    assert_fails(&operated.run(&["kill", "a"]), 5, "--admin-actions");
    assert_fails(&operated.run(&["ps", "--admin-url", &operated.server.url]), 1, "--admin-listen");
    assert_fails(&operated.run(&["kill", "../keys/1"]), 2, "expected a name");
    let admin = format!("{}/observer/tree", operated.admin);
    assert!(operated.does(&["ps", "--admin-url", &admin]).contains("\na  "));
    drop(operated);
    assert_fails(&command(&["ps", "--admin-url", &admin]).output().unwrap(), 6, "--admin-listen");
}

#[test]
fn a_server_without_a_listener_for_operators_leads_to_the_observer() {
    for (flags, hint) in [
        (&[][..], "in the observer, start with --admin-listen"),
        (&["--admin-actions"], "--admin-actions has no effect"),
    ] {
        let mut serve =
            command(&[&["--listen", "127.0.0.1:0", "--storage", "memory"], flags].concat());
        let mut server =
            Started(serve.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
        let mut printed = BufReader::new(server.0.stdout.take().unwrap()).lines();
        let address = printed.next().unwrap().unwrap();
        let url = address.split(' ').find(|word| word.starts_with("http")).unwrap();
        for (request, status) in [("GET /", 200), ("GET /observer/", 404)] {
            let answer = ask(url, request, "");
            assert!(answer.0 == status && answer.1.contains("--admin-listen"), "{answer:?}");
        }
        rig::signal(server.0.id(), Signal::TERM).unwrap();
        let mut log = String::new();
        server.0.stderr.take().unwrap().read_to_string(&mut log).unwrap();
        assert!(log.contains(hint), "{log}");
    }
}

#[test]
fn no_client_of_the_demo_notices_a_crash_and_ctrl_c_leaves_no_file() {
    let dir = tempfile::tempdir().unwrap();
    let mut demo = command(&["demo", "--kill-every", "40ms", "--output", "json"]);
    let demo = demo.env("TMPDIR", dir.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut demo = Started(demo.spawn().unwrap());
    let mut notes = BufReader::new(demo.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    let first = notes.next().unwrap();
    let observer = first.rsplit(' ').next().unwrap();
    assert!(
        succeeded(&mut command(&["ps", "--tree", "--admin-url", observer])).contains("scheduler")
    );
    // One whole schedule, and the beginning of the second quarantine.
    let mut quarantines = 0;
    let mut is_second_quarantine = |note: &String| {
        quarantines += u32::from(note.contains("until it was quarantined"));
        quarantines == 2
    };
    let mut said: Vec<String> =
        notes.by_ref().take_while(|note| !is_second_quarantine(note)).collect();
    assert_eq!(dir.path().read_dir().unwrap().count(), 1, "{said:#?}");

    rig::signal(demo.0.id(), Signal::INT).unwrap();
    said.extend(notes);
    let result: Value = serde_json::from_reader(demo.0.stdout.take().unwrap()).unwrap();
    assert!(demo.0.wait().unwrap().success(), "{result} {said:#?}");
    assert!(said.iter().any(|note| note.starts_with("killed stream_supervisor")), "{said:#?}");
    for figure in ["kills", "messages", "quarantines"] {
        assert!(result[figure].as_u64() > Some(1), "{result}");
    }
    assert_eq!([&result["errors"], &result["lost"], &result["repeated"]], [0; 3]);
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn the_demo_ends_by_itself_and_fails_if_a_client_sees_an_error() {
    let said = succeeded(&mut command(&["demo", "--duration", "300ms", "--kill-every", "50ms"]));
    assert!(said.contains(" 0 errors, 0 lost, 0 repeated\n"), "{said}");

    // A visitor deletes a stream that is in use.
    let mut demo = command(&["demo", "--streams", "1", "--kill-every", "1h"]);
    let mut demo = Started(demo.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap());
    let mut printed = BufReader::new(demo.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let first = printed.next().unwrap();
    delete_in_observer(first.rsplit(' ').next().unwrap(), "orders/1");
    let mut notes = BufReader::new(demo.0.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(notes.any(|note| note.starts_with("error: ") && note.contains("orders/1")));
    rig::signal(demo.0.id(), Signal::TERM).unwrap();
    assert!(!printed.next().unwrap().contains(" 0 errors"));
    assert_eq!(demo.0.wait().unwrap().code(), Some(1));
}

/// Deletes a stream with the form of the observer whose tree is at `tree`.
fn delete_in_observer(tree: &str, stream: &str) {
    let origin = tree.trim_end_matches("/observer/tree");
    let (_, page) = ask(origin, "GET /observer/tree", "");
    let token = page.split("name=\"token\" value=\"").nth(1).unwrap().split('"').next().unwrap();
    let form = format!("token={token}&act=delete&name={stream}");
    assert_eq!(ask(origin, "POST /observer/act", &form).0, 303);
}
