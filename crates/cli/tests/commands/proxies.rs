//! Each command behind a proxy that responds in the server's place from the Nth request on, for
//! every N. The command either does the same as without the proxy, or fails.
//!
//! Each N gets two kinds of response. With `STREAMKEEPER_LONG=1`, it gets all.
#![allow(clippy::unwrap_used, reason = "a failed test panics with the reason")]

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Output, Stdio};

use serde_json::Value;
use streamkeeper_testkit::rig;
use tempfile::TempDir;

use crate::kit::Server;
use crate::kit::client::{Recorder, command, text};
use crate::kit::proxy::{Answer, Proxy};

const NO_ROUTE: Answer = ("404 Not Found", "text/plain", "404 page not found");

/// A proxy without a route, gateways, portals, and other applications.
const ANSWERS: [Answer; 9] = [
    NO_ROUTE,
    ("404 Not Found", "application/problem+json", r#"{"code":"no_route","status":404}"#),
    ("200 OK", "text/html", "<h1>Sign in</h1>"),
    ("200 OK", "application/json", r#"{"status":"ok"}"#),
    ("200 OK", "text/plain", ""),
    ("204 No Content", "text/plain", ""),
    ("302 Found", "text/html\r\nlocation: /login", ""),
    ("410 Gone", "text/html", "<h1>Gone</h1>"),
    ("502 Bad Gateway", "text/html", "<h1>Bad Gateway</h1>"),
];

/// A server, and a proxy at each of its addresses. Each run has its own folder of streams.
struct Site {
    server: Server,
    streams: Proxy,
    admin: Proxy,
    dir: TempDir,
    runs: usize,
}

/// What a run has printed, and what the server stores after it.
#[derive(Debug, PartialEq)]
struct Work {
    printed: String,
    stored: String,
}

impl Site {
    fn start(storage: &str) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("data");
        let mut flags = vec!["--admin-listen=127.0.0.1:0", "--admin-actions", "--storage", storage];
        if storage == "log" {
            flags.extend(["--data-dir", data.to_str().unwrap()]);
        }
        let mut server = Server::start(&flags);
        let admin = Proxy::start(&server.admin());
        Self { streams: Proxy::start(&server.url), admin, server, dir, runs: 0 }
    }

    /// Sends a request past the proxy, and returns the whole response.
    fn send(&self, method: &str, path: &str, headers: &str, body: &str) -> String {
        let address = self.server.url.split('/').nth(2).unwrap();
        let mut connection = TcpStream::connect(address).unwrap();
        let request = format!(
            "{method} /v1/stream/{path} HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\
             content-length: {}\r\n{headers}\r\n{body}",
            body.len()
        );
        connection.write_all(request.as_bytes()).unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        response
    }

    /// Creates the streams, the subscription and the files of the next run. Returns its folder.
    fn prepare(&mut self) -> String {
        const TEXT: &str = "content-type: text/plain\r\n";
        const JSON: &str = "content-type: application/json\r\n";
        self.runs += 1;
        let folder = format!("r{:04}", self.runs);
        let closed = format!("{TEXT}stream-closed: true\r\n");
        let subscription = format!(
            r#"{{"type":"pull-wake","pattern":"{folder}/jobs/*","wake_stream":"{folder}/json"}}"#
        );
        for (method, path, headers, body) in [
            ("PUT", format!("{folder}/open"), TEXT, "wx\n"),
            ("POST", format!("{folder}/open"), TEXT, "yz\n"),
            ("PUT", format!("{folder}/shut"), &closed, "gh\n"),
            ("PUT", format!("{folder}/shut-too"), &closed, "ij\n"),
            ("PUT", format!("{folder}/json"), JSON, r#"["k","l"]"#),
            ("PUT", format!("__ds/subscriptions/{folder}"), JSON, &subscription),
        ] {
            let response = self.send(method, &path, headers, body);
            assert!(response.starts_with("HTTP/1.1 20"), "{response}");
        }
        std::fs::write(self.dir.path().join("input"), "mn\nop\n").unwrap();
        folder
    }

    /// The names, states and data of a folder's streams, and its subscriptions.
    fn stored(&self, folder: &str) -> String {
        let body = |response: &str| response.split_once("\r\n\r\n").unwrap().1.to_owned();
        let listing = body(&self.send("GET", &format!("?prefix={folder}/"), "", ""));
        let mut stored = listing.clone();
        let listing: Value = serde_json::from_str(&listing).unwrap();
        for stream in listing["streams"].as_array().unwrap() {
            let page = self.send("GET", stream["name"].as_str().unwrap(), "", "");
            stored += &format!("{} {}", body(&page), page.contains("stream-closed"));
        }
        stored + &body(&self.send("GET", &format!("__ds/subscriptions?prefix={folder}"), "", ""))
    }

    /// Runs a command, in which `@` stands for the folder. The proxy sends `answer` for `requests`,
    /// which count from 0.
    fn run(
        &mut self,
        line: &str,
        answer: Answer,
        requests: std::ops::Range<usize>,
    ) -> (Output, Work) {
        let folder = self.prepare();
        if line.contains("@.export") {
            // One stream exists, and the other does not.
            let export = self.server.does(&[
                "log",
                "export",
                &self.server.url,
                "--prefix",
                &format!("{folder}/shut*"),
            ]);
            std::fs::write(self.dir.path().join(format!("{folder}.export")), export).unwrap();
            self.send("DELETE", &format!("{folder}/shut"), "", "");
        }
        let retry_for = if requests.len() > 1 { "0s" } else { "60s" };
        for proxy in [&self.streams, &self.admin] {
            let requests = requests.clone();
            let mut numbers = 0..;
            proxy.set(move |_| requests.contains(&numbers.next()?).then_some(answer));
        }
        let line = line.replace('@', &folder).replace("URL", &self.streams.origin);
        let line = line.replace("ADMIN", &self.admin.origin).replace("RETRY", retry_for);
        let mut command = command(&self.streams.origin, &line.split(' ').collect::<Vec<_>>());
        command.env("STREAM_ADMIN_URL", &self.admin.origin).env("HOME", self.dir.path());
        let output = command.current_dir(self.dir.path()).output().unwrap();
        let printed = without_numbers(&text(&output.stdout));
        (output, Work { printed, stored: without_numbers(&self.stored(&folder)) })
    }

    fn requests(&self) -> usize {
        self.streams.heads().len() + self.admin.heads().len()
    }

    /// An outage without an end must not be reported as a success. Returns the command's work
    /// without an outage, and the number of its requests.
    fn check_lasting_outages(&mut self, line: &str) -> (Work, usize) {
        let (output, expected) = self.run(line, NO_ROUTE, 0..0);
        assert!(output.status.success(), "{line}: {output:?}");
        let count = self.requests();
        assert!(count > 0, "{line}");
        for first in 0..count {
            for answer in answers(line, first) {
                let (output, work) = self.run(line, answer, first..usize::MAX);
                let case = format!("{line}, {answer:?} from request {first}: {output:?}");
                if output.status.success() {
                    // The number of batches can differ between runs.
                    assert!(self.requests() <= first && work == expected, "{case}");
                }
            }
        }
        (expected, count)
    }

    /// Also checks that the command outlasts an outage of one request.
    fn check(&mut self, line: &str) {
        self.check_short_outages(line, true);
    }

    /// A command that cannot repeat one of its requests may fail instead.
    fn check_short_outages(&mut self, line: &str, must_succeed: bool) {
        let line = format!("{line} --retry-for RETRY");
        let (expected, count) = self.check_lasting_outages(&line);
        for number in 0..count {
            for answer in answers(&line, number) {
                let (output, work) = self.run(&line, answer, number..number + 1);
                if output.status.success() || must_succeed {
                    let case = format!("{line}, {answer:?} at request {number}: {output:?}");
                    assert!(output.status.success(), "{case}");
                    assert_eq!(work, expected, "{case}");
                }
            }
        }
    }
}

/// The responses that a request of a command meets.
fn answers(line: &str, request: usize) -> Vec<Answer> {
    let other = 1 + (request + line.len() + rig::seed() as usize) % (ANSWERS.len() - 1);
    if rig::is_long() { ANSWERS.to_vec() } else { vec![NO_ROUTE, ANSWERS[other]] }
}

/// Removes what differs between runs: folders, offsets, ids and times. No data has these letters.
fn without_numbers(text: &str) -> String {
    text.replace(|letter: char| letter.is_ascii_hexdigit() || letter == '.', "")
}

#[test]
fn commands_that_read_print_everything_or_fail() {
    let mut site = Site::start("memory");
    for line in [
        "read @/open",
        "read -f @/shut",
        "tail @/open",
        "tail -f @/shut @/shut-too",
        "tail -n 1 --prefix @/open",
        "head @/open",
        "list @/ --page-size 3",
        "list @/shut --long",
        "log export URL --prefix @/shut*",
    ] {
        site.check(line);
    }
    site.check("ping -c 2");
}

#[test]
fn commands_that_write_store_everything_or_fail() {
    let mut site = Site::start("memory");
    for line in [
        "create @/new",
        "fork @/open @/new",
        "append @/open mn",
        "append @/new --json 1",
        "append @/open --input input --close",
        "append @/open --input input --live --close",
        "close @/open",
    ] {
        site.check(line);
    }
    site.check("log import @.export URL --replace");
}

#[test]
fn commands_that_remove_data_remove_all_of_it_or_fail() {
    let mut site = Site::start("memory");
    site.check("delete @/open");
    site.check("delete --prefix @/shut* --yes");
    site.check("delete @/open @/shut");
    site.check("erase @/open message:0");
    site.check("erase --deleted --prefix @/");
    site.check("trim @/json --before message:1");
    site.check_short_outages("trim @/json --before now-1", false);
}

#[test]
fn commands_for_subscriptions_do_their_work_or_fail() {
    let mut site = Site::start("memory");
    site.check("sub create @-new --pattern @/x/* --wake-stream @/wakes");
    for line in ["sub show @", "sub list @", "sub delete @", "sub delete @ --force"] {
        site.check(line);
    }
}

#[test]
fn the_doctor_fails_without_a_health_check_and_admits_a_missing_list() {
    const HEALTH_CHECKS: usize = 2;
    let mut site = Site::start("memory");
    for line in ["doctor URL", "doctor ADMIN"] {
        for first in 0..=HEALTH_CHECKS {
            for answer in answers(line, first) {
                let (output, _) = site.run(line, answer, first..usize::MAX);
                let case = format!("{line}, {answer:?} from request {first}: {output:?}");
                let admits = text(&output.stdout).contains("skip  subscriptions: not checked");
                assert_eq!(
                    [output.status.success(), admits],
                    [first == HEALTH_CHECKS; 2],
                    "{case}"
                );
            }
        }
    }
}

#[test]
fn commands_for_operators_fail() {
    let mut site = Site::start("log");
    for line in [
        "ps",
        "ps --tree",
        "ps --quarantined",
        "du",
        "events",
        "kill @/open",
        "retention rules",
        "retention show @/open",
        "retention preview max-age=1d:@/",
        "retention release",
        "backup ADMIN @.backup",
        "probe ready ADMIN",
    ] {
        site.check_lasting_outages(line);
    }
}

#[test]
fn a_preview_does_not_take_a_gateways_json_for_the_servers_rules() {
    let mut site = Site::start("memory");
    std::fs::write(site.dir.path().join("rules.toml"), "").unwrap();
    for (requests, code) in [(0..0, 0), (0..1, 1)] {
        let (output, _) = site.run("retention preview --config rules.toml", ANSWERS[3], requests);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    }
}

#[test]
fn a_benchmark_reports_its_results_and_fails_if_an_outage_leaves_its_streams() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    for (answer, code) in [(NO_ROUTE, 6), (("403 Forbidden", "text/plain", ""), 0)] {
        proxy.set(move |head| head.starts_with("DELETE").then_some(answer));
        let line = ["bench", "--messages=3", "--streams=1", "--retry-for=0s"];
        let output = command(&proxy.origin, &line).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(!output.stdout.is_empty(), "{output:?}");
    }
}

#[test]
fn a_permanent_redirect_is_no_outage() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a"]);
    server.does(&["create", "b"]);
    let proxy = Proxy::start(&server.url);
    // This is nginx with `location /v1/stream/`.
    let moved = ("301 Moved Permanently", "text/html", "<p>");
    proxy.set(move |head| head.starts_with("GET /v1/stream?").then_some(moved));
    let output = command(&proxy.origin, &["tail", "a", "b"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
}

#[test]
fn a_worker_outlasts_an_outage_at_each_request() {
    let site = &mut Site::start("memory");
    // The handler ends the worker, its parent.
    for first in 0..7 {
        let folder = site.prepare();
        site.send("PUT", &format!("{folder}/jobs/one"), "content-type: text/plain\r\n", "job");
        let mut numbers = 0..;
        site.streams
            .set(move |_| (first..first + 2).contains(&numbers.next()?).then_some(NO_ROUTE));
        let line = ["sub", "work", &folder, "--", "sh", "-c", "cat; kill $PPID"];
        let output = command(&site.streams.origin, &line).output().unwrap();
        assert_eq!((output.status.code(), &*text(&output.stdout)), (Some(0), "job"), "{output:?}");
    }
}

#[test]
fn a_command_that_has_changed_something_does_not_deny_it() {
    const REFUSAL: Answer = ("403 Forbidden", "text/html", "<h1>403</h1>");
    let mut site = Site::start("memory");
    for (line, first) in [
        ("delete @/open @/shut", 3),
        ("append @/open --input input --live --close", 4),
        ("log import @.export URL --replace", 2),
    ] {
        let said = text(&site.run(line, REFUSAL, first..usize::MAX).0.stderr);
        assert!(said.contains("Nothing more was changed"), "{line}: {said}");
    }
}

#[test]
fn another_server_of_the_protocol_answers_a_ping() {
    let server = Recorder::start("404 Not Found", "Stream not found");
    let output = command(&server.url, &["ping"]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_web_page_that_mentions_streams_answers_no_ping() {
    for page in ["<address>Web server at streams.example</address>", "no upstream"] {
        let server = Recorder::start("404 Not Found", page);
        let output = command(&server.url, &["ping", "--retry-for=0s"]).output().unwrap();
        assert_eq!(output.status.code(), Some(6), "{output:?}");
    }
}

#[test]
fn a_command_that_meets_only_a_proxy_ends_and_says_so() {
    let proxy = Recorder::start("404 Not Found", "404 page not found");
    let lines = ["delete a", "read -f a", "tail -f a b", "append a", "list", "sub work s -- true"];
    let start = |line: &str| {
        let mut command = command(&proxy.url, &line.split(' ').collect::<Vec<_>>());
        command.stderr(Stdio::piped()).spawn().unwrap()
    };
    for (line, running) in lines.iter().zip(lines.map(start)) {
        let output = running.wait_with_output().unwrap();
        let said = text(&output.stderr);
        let is_named = said.lines().last().unwrap().contains("a proxy responds with 404");
        assert!(output.status.code() == Some(6) && is_named, "{line}: {said}");
    }
}

#[test]
fn a_permanent_redirect_is_named() {
    let proxy = Recorder::start("301 Moved Permanently\r\nLocation: https://b.example/a", "");
    let output = command(&proxy.url, &["read", "a"]).output().unwrap();
    assert!(text(&output.stderr).contains("moved to https://b.example/a"), "{output:?}");
}

#[test]
fn a_proxy_that_drops_the_query_widens_no_read() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "json", "--json", "--data", "[1,2,3]"]);
    let second = server.does(&["read", "json", "--from=message:1", "-n1", "--format={offset}"]);
    let second = second.trim();
    let proxy = Proxy::start(&server.url);
    let read = |flag, position| command(&proxy.origin, &["read", "json", flag, position]).output();
    for (kept, flags) in [(&[][..], &["--from", "--until"][..]), (&["offset"], &["--until"])] {
        proxy.keep_only(kept);
        for flag in flags {
            for position in [second, "message:1", "now-1"] {
                let output = read(flag, position).unwrap();
                let is_named = text(&output.stderr).contains("dropped the query");
                let is_refused = !output.status.success() && output.stdout.is_empty();
                assert!(is_named && is_refused, "{kept:?} {flag} {position}: {output:?}");
            }
        }
    }
}

#[test]
fn a_proxy_that_drops_the_start_of_pages_shortens_no_tail() {
    let server = Server::in_memory(&[]);
    let messages: Vec<_> = (0..300).map(|i| format!(r#"{{"i":{i}}}"#)).collect();
    server.does(&["create", "f/json", "--json", "--data", &format!("[{}]", messages.join(","))]);
    server.does(&["create", "f/text", "--content-type=text/plain"]);
    for number in 0..24 {
        server.does(&["append", "f/text", &number.to_string()]);
    }
    let proxy = Proxy::start(&server.url);
    proxy.drop_header("stream-start-offset");
    for (line, count) in [("tail --prefix f/j --where i<200", 10), ("tail --prefix f/t -n20", 20)] {
        let words: Vec<_> = line.split(' ').collect();
        let direct = server.does(&words);
        assert!(direct.lines().count() >= count, "{line}: {direct}");
        let output = command(&proxy.origin, &words).output().unwrap();
        assert_eq!(text(&output.stdout), direct, "{line}: {output:?}");
    }
}
