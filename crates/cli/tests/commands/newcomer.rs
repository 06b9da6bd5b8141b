//! The first minutes of a new user: names from similar tools, lines, offsets, and typing errors.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::kit::client::{Recorder, Started, command, succeeded, text};
use crate::kit::{BINARY, Server};

#[test]
fn commands_have_the_names_of_similar_tools() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "room"]);
    server.does(&["pub", "room", "hello"]);
    assert_eq!(server.does(&["cat", "room"]), "hello\n");
    assert_eq!(server.does(&["ls"]), "room\n");
    assert!(server.does(&["info", "room"]).contains("text/plain"));
    server.does(&["rm", "room"]);
    assert_eq!(server.does(&["ls"]), "");
    for (arguments, said) in [
        (&["help"][..], "streamkeeper serve --help"),
        (&["help", "append"], "--no-newline"),
        (&["help", "context", "select"], "Make a server the current one"),
        (&["serve", "--help"], "--tail-cache"),
    ] {
        let help = succeeded(&mut command("", arguments));
        assert!(help.contains(said), "{arguments:?}: {help}");
    }
}

#[test]
fn each_text_is_a_line_for_followers_at_once() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "room", "--data", "begin"]);
    for verb in ["tail", "read"] {
        let mut follow = server.command(&[verb, "room", "-f"]);
        let mut follow = Started(follow.stdout(Stdio::piped()).spawn().expect("it starts"));
        let mut seen = BufReader::new(follow.0.stdout.take().expect("its output"));
        let mut line = String::new();
        while line != "begin\n" {
            line.clear();
            seen.read_line(&mut line).expect("a line");
        }
        for word in ["hello", "world"] {
            server.does(&["append", "room", word]);
            line.clear();
            seen.read_line(&mut line).expect("a line");
            while line != format!("{word}\n") {
                line.clear();
                seen.read_line(&mut line).expect("a line");
            }
        }
        // A part of a line is shown at once, too.
        let mut part = [0; 5];
        server.does(&["append", "room", "token", "--no-newline"]);
        seen.read_exact(&mut part).expect("a part of a line");
        assert_eq!(&part, b"token", "{verb}");
        server.does(&["append", "room", "begin"]);
        server.does(&["append", "room", "begin"]);
    }
}

#[test]
fn retention_counts_the_lines_that_append_writes() {
    let server = Server::in_memory(&["--retention-interval", "50ms", "--page-size", "1KiB"]);
    server.does(&["create", "ring", "--keep-messages", "10"]);
    let lines: String = (0..100).map(|number| format!("{number}\n")).collect();
    let said = server.takes(&["append", "ring"], lines.as_bytes());
    assert!(said.contains("100 of 100 lines"), "{said}");
    let messages = server.does(&["read", "ring", "--from", "now-3"]);
    assert_eq!(messages, "97\n98\n99\n");
}

/// The offsets and the data of all messages.
fn records(server: &Server, arguments: &[&str]) -> Vec<(String, String)> {
    let read = server.does(&[&["read"], arguments, &["--format", "{offset} {data}"]].concat());
    let split = |line: &str| line.split_once(' ').map(|(a, b)| (a.to_owned(), b.to_owned()));
    read.lines().map(|line| split(line).expect("an offset and data")).collect()
}

#[test]
fn a_read_continues_at_the_offset_of_each_message() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "orders", "--json"]);
    server.does(&["create", "log"]);
    for name in ["orders", "log"] {
        server.takes(&["append", name], b"1\n{\"headers\":{\"operation\":\"insert\"}}\n");
        server.takes(&["append", name], b"3\n\"\xc3\xbc\"\n5\n");
        let all = records(&server, &[name]);
        assert_eq!(all.len(), 5, "{all:?}");
        for (index, (offset, _)) in all.iter().enumerate() {
            assert_eq!(records(&server, &[name, "--from", offset]), all[index + 1..], "{name}");
            assert_eq!(records(&server, &[name, "--until", offset]), all[..=index], "{name}");
        }
        assert_eq!(records(&server, &[name, "--from", "now-4"]), all[1..], "{name}");
        // Page by page, as a script reads.
        let mut from = "-1".to_owned();
        for page in all[2..].chunks(2) {
            from = if from == "-1" { all[1].0.clone() } else { from };
            let read = server.run(&["read", name, "--from", &from, "-n", "2"]);
            let lines: String = page.iter().map(|(_, data)| format!("{data}\n")).collect();
            assert_eq!(text(&read.stdout), lines, "{name}");
            let said = text(&read.stderr);
            from = said.trim().strip_prefix("next offset: ").expect("an offset").to_owned();
        }
        assert_eq!(from, all[4].0);
    }
    let last = records(&server, &["log"])[4].0.clone();
    assert_eq!(server.does(&["tail", "log", "-n1", "--format", "{offset}"]), format!("{last}\n"));
    let json = server.does(&["read", "log", "-n", "1", "--output", "json"]);
    let offset = &records(&server, &["log"])[0].0;
    assert_eq!(json, format!("{{\"offset\":\"{offset}\",\"data\":\"1\"}}\n"));
    server.does(&["create", "image", "-t", "image/png"]);
    server.takes(&["append", "image", "--whole"], b"\x89PNG\n\n");
    let json = server.does(&["read", "image", "--output", "json"]);
    assert!(json.contains("\"base64\":\"iVBORwoK\""), "{json}");
    let wrong = server.run(&["read", "log", "--format", "{key}"]);
    assert_eq!(wrong.status.code(), Some(2));
    assert!(text(&wrong.stderr).contains("{offset} or {data}"), "{}", text(&wrong.stderr));
}

#[test]
fn errors_name_the_cause_and_the_next_step() {
    let server = Server::in_memory(&["--quota", "streams=1:small/"]);
    server.does(&["create", "orders"]);
    server.does(&["create", "full", "--max-bytes", "10"]);
    server.does(&["create", "ended", "--closed"]);
    server.does(&["create", "small/1"]);
    for (arguments, code, parts) in [
        (&["read", "order"][..], 3, &["does not exist", "Did you mean orders?"][..]),
        (&["fork", "order", "copy"], 3, &["/order: the stream does not exist", "orders?"]),
        (&["create", "a", "--expires-at", "2020-01-01T00:00:00Z"], 2, &["the time has passed"]),
        (&["append", "oders", "x"], 3, &["Nothing was changed", "Did you mean orders?"]),
        (&["append", "invoices", "x"], 3, &["Nothing was changed", "streamkeeper create"]),
        (
            &["append", "full", "much too long"],
            6,
            &["full: ", "Nothing was changed", "--max-bytes"],
        ),
        (&["append", "ended", "x"], 4, &["not written: the stream is closed"]),
        (&["create", "small/2"], 6, &["full: ", "Nothing was changed", "quota"]),
        (&["append", "orders", "1", "--json"], 4, &["text/plain, not JSON", "Leave --json out"]),
        (&["create", "a", "--expires-at", "tomorrow"], 2, &["expected a time such as 2030"]),
        (&["create", "a", "-t", "json"], 2, &["type/subtype", "Nothing was changed"]),
        (&["create", "a", "--json", "--data", "{"], 1, &["invalid JSON", "Nothing was changed"]),
        (&["create", "../x"], 2, &["../x is not a valid stream name", "`..`"]),
        (&["create", "__ds/x"], 2, &["not a valid stream name", "the protocol reserves"]),
        (&["create", "a\tb"], 2, &["control character", "Nothing was changed"]),
        (
            &["read", "orders", "--format", "{data}", "--output", "json"],
            2,
            &["--format and --output json exclude each other"],
        ),
        (&["sub", "create", "x"], 2, &["--pattern", "--stream"]),
        (&["sub", "show", "x"], 3, &["the subscription does not exist", "sub list"]),
    ] {
        let failed = server.run(arguments);
        let said = text(&failed.stderr);
        assert_eq!(failed.status.code(), Some(code), "{arguments:?}: {said}");
        assert!(parts.iter().all(|part| said.contains(part)), "{arguments:?}: {said}");
        assert!(!said.contains("os error") && !said.contains(" error: "), "{arguments:?}: {said}");
    }
}

#[test]
fn a_dash_is_standard_input() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "room"]);
    let said = server.takes(&["append", "room", "-"], b"hello\n");
    assert_eq!(said, "acknowledged: 1 of 1 lines\n");
    server.does(&["append", "room", "-", "x"]);
    assert_eq!(server.does(&["read", "room"]), "hello\n- x\n");
}

#[test]
fn the_usage_shows_no_flag_whose_variable_is_set() {
    let said = text(&command("localhost:1", &["sub", "delete"]).output().expect("it runs").stderr);
    assert!(said.contains("Usage: streamkeeper sub delete <ID>"), "{said}");
}

#[test]
fn a_url_without_streams_is_not_blamed_on_the_stream() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "room"]);
    let url = format!("{}/v1/streams", server.url);
    for verb in [
        &["append", "room", "hello"][..],
        &["read", "room"],
        &["head", "room"],
        &["sub", "show", "room"],
    ] {
        let failed = server.run(&[verb, &["--url", &url]].concat());
        let said = text(&failed.stderr);
        assert_eq!(failed.status.code(), Some(3), "{verb:?}: {said}");
        let hint = format!(
            "--url is wrong: the server lists no streams at {url}. The default path is /v1/stream."
        );
        assert!(said.contains(&hint), "{verb:?}: {said}");
    }
    let missing = text(&server.run(&["read", "nothing"]).stderr);
    assert!(!missing.contains("--url"), "{missing}");
}

#[test]
fn a_token_that_may_only_append_can_append() {
    let home = tempfile::tempdir().expect("a directory");
    let keys = home.path().join("keys.json");
    let keys = keys.to_str().expect("a path of UTF-8");
    let key = |grant| {
        let create = ["key", "create", "--keys", keys, "--grant", grant];
        succeeded(&mut command("", &create)).trim().to_owned()
    };
    let all = key("*:*");
    let appends = key("append:orders/");
    let server = Server::in_memory(&["--keys", keys]);
    let run = |token: &str, arguments: &[&str]| {
        server.command(arguments).env("STREAM_AUTH", token).output().expect("it runs")
    };
    for (name, flag, kind, shown) in [
        ("orders/text", None, "text/plain", "1\n"),
        ("orders/json", Some("--json"), "application/json", "1\n"),
    ] {
        run(&all, &["create", name, "-t", kind]);
        let append: Vec<&str> = ["append", name, "1"].into_iter().chain(flag).collect();
        let appended = run(&appends, &append);
        assert!(appended.status.success(), "{}", text(&appended.stderr));
        assert_eq!(text(&run(&all, &["read", name]).stdout), shown);
    }
    let live = run(&appends, &["append", "orders/text", "--live"]);
    assert_eq!(live.status.code(), Some(5));
    assert!(text(&live.stderr).contains("the token may not read"), "{}", text(&live.stderr));
}

#[test]
fn a_command_says_what_it_waits_for() {
    let free = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", free.local_addr().expect("an address"));
    // At first no server responds, and then none listens.
    for (listener, cause) in [(Some(free), "to answer"), (None, "(Connection refused)")] {
        let mut list = command(&url, &["list", "--retry-for", "3s"]);
        let mut list = Started(list.stderr(Stdio::piped()).spawn().expect("it starts"));
        let mut seen = BufReader::new(list.0.stderr.take().expect("its messages"));
        let mut line = String::new();
        seen.read_line(&mut line).expect("a line");
        assert!(line.starts_with(&format!("waiting for {url} ")) && line.contains(cause), "{line}");
        drop(listener);
    }
}

#[test]
fn exports_and_backups_get_no_token_of_another_server() {
    let prod = Recorder::start("404 Not Found", "");
    let other = Recorder::start("404 Not Found", "");
    let home = tempfile::tempdir().expect("a directory");
    let target = home.path().join("copy");
    let target = target.to_str().expect("a path of UTF-8");
    let elsewhere = other.url.replace("127.0.0.1", "localhost");
    for arguments in [
        &["log", "export", other.url.as_str(), "--retry-for", "0s"][..],
        &["backup", elsewhere.as_str(), target],
        // Another port of the same host.
        &["backup", other.url.as_str(), target],
    ] {
        let mut verb = command(&prod.url, arguments);
        let said = text(&verb.env("STREAM_AUTH", "SECRET").output().expect("it runs").stderr);
        assert!(said.contains("STREAM_AUTH is not sent"), "{said}");
        let seen = other.seen();
        assert!(seen.starts_with("GET ") && !seen.contains("SECRET"), "{seen}");
    }
    let mut backup = command(&other.url, &["backup", &format!("{}/observer/", other.url), target]);
    // Requests to this machine use no proxy.
    backup.env("http_proxy", &prod.url).env_remove("no_proxy").env_remove("NO_PROXY");
    let said = text(&backup.env("STREAM_AUTH", "SECRET").output().expect("it runs").stderr);
    assert!(said.contains("--admin-listen"), "{said}");
    let seen = other.seen();
    assert!(seen.starts_with("GET /v1/admin/backup ") && seen.contains("SECRET"), "{seen}");
    assert_eq!(fs::read_dir(home.path()).expect("a directory").count(), 0);
}

/// A server with streams, and the completions of a shell in a file.
fn completing(shell: &str) -> (Server, tempfile::TempDir, PathBuf) {
    let server = Server::in_memory(&[]);
    for name in ["logs/app", "logs/my app", "orders"] {
        server.does(&["create", name]);
    }
    let home = tempfile::tempdir().expect("a directory");
    let script = home.path().join("completions");
    fs::write(&script, server.does(&["completions", shell])).expect("it is written");
    (server, home, script)
}

/// The output of a script, or `None` on a machine without this shell.
fn by_shell(shell: &str, test: &str, server: &Server, script: &Path) -> Option<String> {
    let mut run = Command::new(shell);
    run.args(["-c", test]).env("SCRIPT", script).env("BINARY", BINARY);
    let output = run.env("STREAM_URL", &server.url).output().ok()?;
    assert!(output.status.success(), "{shell}: {}", text(&output.stderr));
    Some(text(&output.stdout))
}

#[test]
fn zsh_and_fish_complete_the_names_of_streams() {
    // The helpers of a terminal are replaced by ones that print.
    let zsh = r#"
        compdef() { : }
        streamkeeper() { $BINARY "$@" }
        compadd() { local array=$@[-1]; print -l -- ${(P)array} }
        source $SCRIPT
        PREFIX=lo
        _streamkeeper_streams"#;
    let fish = r#"
        function streamkeeper; $BINARY $argv; end
        source $SCRIPT
        complete -C "streamkeeper read lo""#;
    for (shell, test) in [("zsh", zsh), ("fish", fish)] {
        let (server, _home, script) = completing(shell);
        if let Some(names) = by_shell(shell, test, &server, &script) {
            assert_eq!(names, "logs/app\nlogs/my app\n", "{shell}");
        }
        let script = fs::read_to_string(&script).expect("the script");
        assert!(script.contains("streamkeeper_streams"), "{shell}");
    }
}

#[test]
fn bash_completes_the_names_of_streams() {
    let (server, _home, script) = completing("bash");
    let complete = |words: &str| {
        let test = format!(
            r#"source "$1"
            streamkeeper() {{ "$0" "$@"; }}
            COMP_WORDS=(streamkeeper {words})
            COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
            _streamkeeper_streams streamkeeper "${{COMP_WORDS[COMP_CWORD]}}"
            printf '%s\n' "${{COMPREPLY[@]}}""#
        );
        let mut bash = Command::new("bash");
        bash.args(["-c", &test, BINARY]).arg(&script).env("STREAM_URL", &server.url);
        succeeded(&mut bash)
    };
    assert_eq!(complete("read lo"), "logs/app\nlogs/my\\ app\n");
    assert_eq!(complete("ca"), "cat\n");
    assert!(complete("read --fo").contains("--format"));
}
