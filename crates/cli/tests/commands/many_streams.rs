//! Commands that work on many streams at once.

use std::io::Read;
use std::process::{ChildStdout, Command, Stdio};
use std::sync::mpsc;

use streamkeeper_client::Client;
use streamkeeper_testkit::rig::{self, Signal};

use crate::kit::Server;
use crate::kit::client::{Started, command, succeeded, text};
use crate::kit::proxy::Proxy;
use crate::supervision::eventually;

/// More than the streams of one group.
const COUNT: usize = 40;

fn names() -> Vec<String> {
    (0..COUNT).map(|number| format!("s/{number:02}")).collect()
}

/// An export of small streams, with a large one among them.
fn export() -> String {
    let server = Server::in_memory(&[]);
    for name in names() {
        server.does(&["create", &name, "--data", &name]);
    }
    server.takes(&["append", "s/05"], "a long line\n".repeat(200_000).as_bytes());
    server.does(&["log", "export", &server.url])
}

fn import(url: &str, export: &str, flags: &[&str]) -> std::process::Output {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, export).expect("it is written");
    let mut import = command(url, &["log", "import"]);
    import.arg(file.path()).arg(url).args(flags).output().expect("it runs")
}

#[test]
fn streams_are_moved_listed_and_deleted_in_order_under_the_servers_limits() {
    let export = export();
    for limit in ["--max-request-rate=50", "--max-connections-per-address=2"] {
        let server = Server::in_memory(&[limit]);
        let imported = import(&server.url, &export, &[]);
        assert!(imported.status.success(), "{imported:?}");
        assert!(server.does(&["log", "export", &server.url]) == export, "{limit}");
        let list = server.does(&["list", "-l"]);
        let listed: Vec<_> = list.lines().filter_map(|line| line.rsplit(' ').next()).collect();
        assert_eq!(listed, names());
        succeeded(server.command(&["delete"]).args(names()));
        assert_eq!(server.does(&["list"]), "");
    }
}

#[test]
fn no_request_for_a_small_stream_waits_for_another_stream() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    let run = |line: &[&str], work: &dyn Fn() -> bool| {
        // The proxy refuses `s/00` until it has seen a request for `s/01`.
        let mut has_seen = false;
        proxy.set(move |head| {
            has_seen |= head.contains("/s/01");
            (head.contains("/s/00") && !has_seen).then_some(("503 Later", "text/plain", ""))
        });
        assert!(work(), "{line:?}");
    };
    run(&["log", "import"], &|| import(&proxy.origin, &export(), &[]).status.success());
    for line in
        [&["list", "-l"][..], &["log", "export", &proxy.origin], &["delete", "s/00", "s/01"]]
    {
        run(line, &|| command(&proxy.origin, line).output().expect("it runs").status.success());
    }
}

#[tokio::test]
async fn a_prefix_is_deleted_in_order_and_a_failure_ends_that_soon() {
    let server = Server::in_memory(&[]);
    let client = Client::new(format!("{}/v1/stream", server.url)).unwrap();
    let names: Vec<_> = (0..400).map(|number| format!("s/{number:03}")).collect();
    for name in &names {
        client.stream(name).create().await.unwrap();
    }
    let proxy = Proxy::start(&server.url);
    proxy.set(|head| head.contains("/s/200").then_some(("403 Forbidden", "text/html", "")));
    let output = command(&proxy.origin, &["delete", "--prefix", "s/", "--yes"]).output().unwrap();
    let said = text(&output.stderr);
    assert!(!output.status.success() && said.contains("Nothing more was changed"), "{said}");
    let list = server.does(&["list"]);
    let left: Vec<_> = list.lines().collect();
    assert_eq!((left[0], left[left.len() - 1]), ("s/200", "s/399"));
    let gone: Vec<_> = names.iter().filter(|name| !left.contains(&name.as_str())).collect();
    assert_eq!(reported(&said, "deleted: "), gone);
}

#[test]
fn erasing_many_messages_takes_no_request_for_each_unless_they_may_have_several_lines() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    let numbers: Vec<_> = (0..COUNT).map(|number| format!("message:{number}")).collect();
    let values: String = (0..COUNT).map(|number| format!("{{\"n\":{number}}}\n")).collect();
    server.takes(&["append", "values", "--json"], values.as_bytes());
    succeeded(command(&proxy.origin, &["erase", "values"]).args(&numbers));
    assert!(proxy.heads().len() < COUNT / 4, "{:?}", proxy.heads());
    assert!(!server.does(&["read", "values"]).contains("\"n\""));

    server.does(&["create", "lines", "--content-type", "text/plain"]);
    for number in 0..COUNT {
        server.does(&["append", "lines", if number == COUNT - 1 { "two\nlines" } else { "one" }]);
    }
    let before = server.does(&["read", "lines"]);
    let refused = server.command(&["erase", "lines"]).args(&numbers).output().expect("it runs");
    assert!(text(&refused.stderr).contains("message:39: the lines"), "{refused:?}");
    assert_eq!(server.does(&["read", "lines"]), before);
}

#[test]
fn the_checks_of_an_erasure_wait_for_a_rate_limit_in_turn() {
    let server = Server::in_memory(&["--max-request-rate=10"]);
    server.does(&["create", "lines"]);
    server.takes(&["append", "lines", "--batch", "1"], "line\n".repeat(COUNT).as_bytes());
    let numbers = (0..COUNT).map(|number| format!("message:{number}"));
    succeeded(server.command(&["erase", "lines", "--retry-for", "2s"]).args(numbers));
    assert_eq!(server.does(&["read", "lines"]), "    \n".repeat(COUNT));
}

/// Sends a signal to a command while the proxy refuses a request. Returns its messages.
fn stopped_at(proxy: &Proxy, held: &'static str, mut command: Command, signal: Signal) -> String {
    let (refusals, refused) = mpsc::channel();
    proxy.set(move |head| {
        head.starts_with(held).then(|| refusals.send(())).map(|_| ("503 Later", "text/plain", ""))
    });
    let command = command.args(["--retry-for", "1h"]).stderr(Stdio::piped());
    let mut started = Started(command.spawn().expect("it starts"));
    refused.recv().expect("a refusal");
    rig::signal(started.0.id(), signal).expect("it runs");
    let said = std::io::read_to_string(started.0.stderr.take().expect("its messages"));
    let said = said.expect("text");
    assert_eq!(started.0.wait().expect("it ends").code(), Some(130), "{said}");
    said
}

#[test]
fn an_interrupted_import_names_the_stream_that_is_not_whole() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, export()).expect("it is written");
    for signal in [Signal::INT, Signal::TERM] {
        let server = Server::in_memory(&[]);
        let proxy = Proxy::start(&server.url);
        let mut import = command(&proxy.origin, &["log", "import"]);
        import.arg(file.path()).arg(&proxy.origin);
        let said = stopped_at(&proxy, "POST /v1/stream/s/07", import, signal);
        assert!(said.contains("`s/07` may not be whole"), "{said}");
    }
}

#[test]
fn an_interrupted_replacement_calls_no_unchanged_stream_incomplete() {
    let export = export();
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, &export).expect("it is written");
    let server = Server::in_memory(&[]);
    assert!(import(&server.url, &export, &[]).status.success());
    let proxy = Proxy::start(&server.url);
    let mut import = command(&proxy.origin, &["log", "import", "--replace"]);
    import.arg(file.path()).arg(&proxy.origin);
    let said = stopped_at(&proxy, "PUT /v1/stream/s/07", import, Signal::INT);
    assert!(!said.contains("whole") && said.contains("`s/07` may be"), "{said}");
    assert!(server.does(&["log", "export", &server.url]) == export);
}

#[test]
fn an_import_continues_after_a_lost_response_only_in_the_stream_that_it_has_created() {
    let export = export();
    for has_other_data in [false, true] {
        let server = Server::in_memory(&[]);
        let proxy = Proxy::start(&server.url);
        let mut create = server.command(&["create", "s/07", "--content-type", "text/plain"]);
        create.args(has_other_data.then_some("--data=other"));
        let mut create = Some(create);
        proxy.set(move |head| {
            succeeded(&mut create.take_if(|_| head.starts_with("PUT /v1/stream/s/07"))?);
            Some(("502 Bad Gateway", "text/plain", ""))
        });
        let imported = import(&proxy.origin, &export, &[]);
        assert_eq!(imported.status.success(), !has_other_data, "{imported:?}");
        let expected = if has_other_data { "other\n" } else { "s/07\n" };
        assert_eq!(server.does(&["read", "s/07"]), expected);
    }
}

/// The names in the lines with this beginning.
fn reported<'a>(said: &'a str, beginning: &str) -> Vec<&'a str> {
    let lines = said.lines().filter(|line| line.starts_with(beginning));
    lines.filter_map(|line| line.split("/v1/stream/").nth(1)).collect()
}

#[test]
fn an_interrupted_deletion_names_every_stream_that_may_be_gone() {
    let export = export();
    let by_prefix = ["--prefix", "s/", "--yes"].map(String::from).to_vec();
    for (which, signal) in [(names(), Signal::INT), (by_prefix, Signal::TERM)] {
        let server = Server::in_memory(&[]);
        assert!(import(&server.url, &export, &[]).status.success());
        let proxy = Proxy::start(&server.url);
        let mut delete = command(&proxy.origin, &["delete"]);
        delete.args(which);
        let said = stopped_at(&proxy, "DELETE /v1/stream/s/07", delete, signal);
        let deleted = reported(&said, "deleted: ");
        let doubtful = reported(&said, "may be deleted: ");
        assert!(doubtful.contains(&"s/07"), "{said}");
        let left = server.does(&["list"]);
        for name in names().iter().filter(|name| !doubtful.contains(&name.as_str())) {
            assert_eq!(deleted.contains(&name.as_str()), !left.contains(name), "{name}: {said}");
        }
    }
}

#[test]
fn a_failed_deletion_names_each_outcome_before_its_cause() {
    let server = Server::in_memory(&[]);
    assert!(import(&server.url, &export(), &[]).status.success());
    let proxy = Proxy::start(&server.url);
    proxy.set(|head| match head.strip_prefix("DELETE /v1/stream/")?.split(' ').next()? {
        "s/00" => Some(("403 Forbidden", "text/html", "")),
        "s/02" | "s/03" => Some(("502 Bad Gateway", "text/html", "")),
        _ => None,
    });
    let mut delete = command(&proxy.origin, &["delete", "--retry-for", "0s"]);
    let output = delete.args(names()).output().expect("it runs");
    let said = text(&output.stderr);
    assert_eq!(reported(&said, "not deleted: "), ["s/00"], "{said}");
    assert_eq!(reported(&said, "may be deleted: "), ["s/02", "s/03"], "{said}");
    assert!(said.contains("the last 8 of the names were not tried"), "{said}");
    assert!(said.lines().last().is_some_and(|line| line.contains("403")), "{said}");
    assert_eq!(output.status.code(), Some(5));
}

#[test]
fn a_refusal_after_a_lost_response_leaves_the_outcome_in_doubt() {
    let server = Server::in_memory(&[]);
    for name in ["a", "b"] {
        server.does(&["create", name]);
    }
    let proxy = Proxy::start(&server.url);
    for refusal in ["400 Bad", "401 Unauthorized", "403 Forbidden", "429 Too Many Requests"] {
        let mut statuses = ["502 Bad Gateway"].into_iter().chain(std::iter::repeat(refusal));
        proxy.set(move |head| match head.strip_prefix("DELETE /v1/stream/")?.as_bytes()[0] {
            b'a' => Some((statuses.next()?, "text/plain", "")),
            _ => Some((refusal, "text/plain", "")),
        });
        let mut delete = command(&proxy.origin, &["delete", "a", "b", "--retry-for", "2s"]);
        let said = text(&delete.output().expect("it runs").stderr);
        assert_eq!(reported(&said, "may be deleted: "), ["a"], "{said}");
        assert_eq!(reported(&said, "not deleted: "), ["b"], "{said}");
        assert!(said.contains("It is not known whether"), "{said}");
    }
}

#[test]
fn a_later_signal_ends_an_import_that_cannot_delete_its_trial_copies() {
    let export = export();
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, &export).expect("it is written");
    let server = Server::in_memory(&[]);
    assert!(import(&server.url, &export, &[]).status.success());
    let proxy = Proxy::start(&server.url);
    proxy.set(|head| head.contains("import.tmp").then_some(("503 Later", "text/plain", "")));
    let mut import = command(&proxy.origin, &["log", "import", "--replace", "--retry-for", "1h"]);
    let import = import.arg(file.path()).arg(&proxy.origin).stderr(Stdio::piped());
    let mut import = Started(import.spawn().expect("it starts"));
    eventually("a trial copy", || proxy.heads().iter().any(|head| head.contains("import.tmp")));
    eventually("the import ends", || {
        rig::signal(import.0.id(), Signal::TERM).expect("it has not been awaited");
        import.0.try_wait().expect("its status").is_some()
    });
    let said = std::io::read_to_string(import.0.stderr.take().expect("its messages"));
    assert!(said.expect("text").contains("deleting the trial copies"));
}

/// Starts a follower, and returns it when its output is a full pipe.
fn blocked_follower(server: &Server) -> (Started, ChildStdout) {
    server.does(&["create", "long"]);
    server.takes(&["append", "long"], "a long line\n".repeat(50_000).as_bytes());
    let mut follow = server.command(&["read", "long", "--follow"]);
    let follow = follow.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut follow = Started(follow.spawn().expect("it starts"));
    let mut output = follow.0.stdout.take().expect("its output");
    // The rest of the page does not fit into the pipe.
    output.read_exact(&mut [0]).expect("the first byte");
    (follow, output)
}

#[test]
fn ctrl_c_ends_a_blocked_follower_after_its_page() {
    let server = Server::in_memory(&[]);
    let (mut follow, mut output) = blocked_follower(&server);
    // `timeout` sends its signal twice.
    for _ in 0..2 {
        rig::signal(follow.0.id(), Signal::INT).expect("it runs");
    }
    std::io::copy(&mut output, &mut std::io::sink()).expect("the rest");
    let said = std::io::read_to_string(follow.0.stderr.take().expect("its messages"));
    assert!(said.expect("text").contains("next offset: "));
    assert_eq!(follow.0.wait().expect("it ends").code(), Some(130));
}

#[test]
fn a_later_ctrl_c_ends_a_follower_whose_output_nobody_reads() {
    let server = Server::in_memory(&[]);
    let (mut follow, _output) = blocked_follower(&server);
    eventually("the follower ends", || {
        rig::signal(follow.0.id(), Signal::INT).expect("it has not been awaited");
        follow.0.try_wait().expect("its status").is_some()
    });
    assert_eq!(follow.0.wait().expect("it ends").code(), Some(130));
}

#[test]
fn a_failed_import_names_every_stream_that_is_not_whole() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    let fails = |head: &str| {
        ["07", "09"].iter().any(|it| head.starts_with(&format!("POST /v1/stream/s/{it}")))
    };
    proxy.set(move |head| fails(head).then_some(("403 Forbidden", "text/plain", "")));
    let failed = import(&proxy.origin, &export(), &[]);
    let said = text(&failed.stderr);
    let named: Vec<_> = said.lines().filter(|line| line.ends_with("is not whole")).collect();
    assert_eq!(named, ["`s/07` is not whole", "`s/09` is not whole"], "{said}");
    let whole = server.does(&["list"]).lines().count() - named.len();
    assert!(said.contains(&format!("imported before: {whole} streams")), "{said}");
    assert_eq!(failed.status.code(), Some(5));
}
