//! The verbs by the real binary, against a real server.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};

use streamkeeper_testkit::rig::{self, Signal};

use crate::kit::client::{Started, command, read_head, text};
use crate::kit::{BINARY, Server};

fn serve(arguments: &[&str]) -> Server {
    Server::in_memory(arguments)
}

#[test]
fn streams_are_listed_page_by_page() {
    let server = serve(&[]);
    for name in ["a/1", "a/2", "a/3", "b"] {
        server.does(&["create", name]);
    }
    assert_eq!(server.does(&["list", "--page-size", "2"]), "a/1\na/2\na/3\nb\n");
    assert_eq!(server.does(&["list", "a/", "--after", "a/1"]), "a/2\na/3\n");
    assert_eq!(server.does(&["list", "nothing"]), "");
    let json = server.does(&["list", "a/", "--page-size", "2", "--output", "json"]);
    let first = r#"{"next":"a/2","streams":[{"name":"a/1"},{"name":"a/2"}]}"#;
    let second = r#"{"streams":[{"name":"a/3"}]}"#;
    assert_eq!(json, format!("{first}\n{second}\n"));
    let one = server.run(&["list", "--page-size", "2", "--no-auto-paginate"]);
    assert_eq!(text(&one.stdout), "a/1\na/2\n");
    assert!(text(&one.stderr).contains("--after a/2"), "{}", text(&one.stderr));

    let silent = serve(&["--no-listing"]).run(&["list"]);
    assert_eq!(silent.status.code(), Some(1));
    assert!(text(&silent.stderr).contains("does not list"), "{}", text(&silent.stderr));
    let silent = serve(&["--no-listing"]).run(&["sub", "list"]);
    assert_eq!(silent.status.code(), Some(1));
    assert!(text(&silent.stderr).contains("does not list"), "{}", text(&silent.stderr));
}

/// A message may hold many lines, as the first here, or be one line.
#[test]
fn the_last_lines_are_found_in_messages_of_any_length() {
    let server = serve(&[]);
    let mut lines: Vec<String> = (0..40).map(|number| format!("{number}\n")).collect();
    server.does(&["create", "text", "--data", &lines[..30].concat()]);
    for line in &lines[30..] {
        server.does(&["append", "text", line]);
    }
    for count in [0, 1, 3, 10, 11, 39, 40, 41] {
        let expected = lines[40_usize.saturating_sub(count)..].concat();
        assert_eq!(server.does(&["tail", "text", "-n", &count.to_string()]), expected, "{count}");
    }
    lines.retain(|line| line.len() == 3);
    server.does(&["create", "numbers", "--json", "--data", &format!("[{}]", lines.join(","))]);
    assert_eq!(server.does(&["tail", "numbers", "-n", "2"]), "38\n39\n");
}

/// Creates one stream of each kind.
fn write_streams(server: &Server) {
    server.does(&["create", "text", "--data", "one\ntwo\n", "--ttl", "1h"]);
    server.does(&["append", "orders", "--json", r#"{"id":12345678901234567890}"#]);
    server.does(&["append", "orders", r#"["an array",{"is":1}]"#]);
    server.does(&["close", "orders"]);
    server.does(&["create", "kept", "--keep-messages", "5", "--keep-for", "1500ms"]);
    server.does(&["fork", "text", "forks/text"]);
    server.does(&["append", "forks/text", "three\n"]);
}

const NAMES: [&str; 4] = ["text", "orders", "kept", "forks/text"];

/// The content and metadata of a stream, without its URL and its incarnation.
fn seen(server: &Server, name: &str) -> String {
    let head = server.does(&["head", name]);
    // A fork has no number of messages, but its copy has one.
    let own = ["url:", "nextOffset:", "createdAt:", "messages:", "nextMessage:"];
    let is_same = |line: &&str| !own.iter().any(|name| line.starts_with(name));
    let head = head.lines().filter(is_same).collect::<Vec<_>>().join("\n");
    format!("{head}\n{}", server.does(&["read", name]))
}

#[test]
fn streams_are_exported_from_one_server_and_imported_into_another() {
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("all.jsonl");
    let file = file.to_str().expect("a path of UTF-8");
    let server = serve(&[]);
    write_streams(&server);
    let exported = server.run(&["log", "export", &server.url, "-o", file]);
    assert!(exported.status.success(), "{}", text(&exported.stderr));
    assert!(text(&exported.stderr).contains("exported 4 streams"), "{}", text(&exported.stderr));

    let other = serve(&[]);
    other.does(&["log", "import", file, &other.url]);
    for name in NAMES {
        assert_eq!(seen(&other, name), seen(&server, name));
    }
    // An existing stream is not changed without `--replace`.
    other.does(&["append", "kept", "mine"]);
    let refused = other.run(&["log", "import", file, &other.url]);
    assert_eq!(refused.status.code(), Some(4), "{}", text(&refused.stderr));
    assert!(text(&refused.stderr).contains("--replace"), "{}", text(&refused.stderr));
    assert_eq!(other.does(&["read", "kept"]), "mine\n");
    other.does(&["log", "import", file, &other.url, "--replace"]);
    assert_eq!(other.does(&["read", "kept"]), "");
    assert_eq!(
        server.does(&["log", "export", &other.url]),
        fs::read_to_string(file).expect("the file")
    );
    let prefixed = server.does(&["log", "export", &server.url, "--prefix", "forks/"]);
    assert_eq!(prefixed.lines().filter(|line| line.contains("\"stream\"")).count(), 1);

    // Nothing is written of a file that was cut.
    let whole = fs::read_to_string(file).expect("the file");
    let cut: Vec<_> = whole.split_inclusive('\n').take(4).collect();
    fs::write(file, cut.concat()).expect("it is written");
    let empty = serve(&[]);
    let refused = empty.run(&["log", "import", file, &empty.url]);
    assert_eq!(refused.status.code(), Some(1));
    assert!(text(&refused.stderr).contains("the file was cut"), "{}", text(&refused.stderr));
    assert_eq!(empty.does(&["list"]), "");
    let directory = home.path().join("data");
    let directory = directory.to_str().expect("a path of UTF-8");
    fs::write(file, &whole).expect("it is written");
    let refused = empty.run(&["log", "import", file, directory]);
    assert!(text(&refused.stderr).contains("import into its URL"), "{}", text(&refused.stderr));
}

#[test]
fn the_export_of_a_log_is_written_to_a_server() {
    let home = tempfile::tempdir().expect("a directory");
    let data = home.path().join("data");
    let data = data.to_str().expect("a path of UTF-8");
    let log = ["--storage", "log", "--data-dir", data];
    let mut server = Command::new(BINARY);
    server.args(["--listen", "127.0.0.1:0", "--log-level", "warn"]).args(log);
    let mut server = Started(server.stdout(Stdio::piped()).spawn().expect("it starts"));
    let mut line = String::new();
    let mut out = BufReader::new(server.0.stdout.take().expect("its output"));
    out.read_line(&mut line).expect("a line");
    let address = line.split("http://").nth(1).and_then(|rest| rest.split(' ').next());
    let url = format!("http://{}", address.expect("an address"));
    let run = |arguments: &[&str]| {
        let output = command(&url, arguments).output().expect("the verb runs");
        assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
    };
    run(&["append", "orders", "--json", "[1,2]"]);
    run(&["create", "text", "--data", "hello", "--closed"]);
    rig::signal(server.0.id(), Signal::TERM).expect("it runs");
    assert!(server.0.wait().expect("it ends").success());

    let other = serve(&[]);
    let mut export = other.command(&["log", "export", data]);
    let mut export = Started(export.stdout(Stdio::piped()).spawn().expect("it starts"));
    let lines = export.0.stdout.take().expect("its output");
    let mut import = other.command(&["log", "import", "-", &other.url]);
    let import = import.stdin(Stdio::from(lines)).output().expect("the tool runs");
    assert!(import.status.success(), "{}", text(&import.stderr));
    assert!(export.0.wait().expect("it ends").success());
    assert_eq!(other.does(&["read", "orders"]), "[1,2]\n");
    assert_eq!(other.does(&["read", "text"]), "hello\n");
    assert!(other.does(&["head", "text"]).contains("closed: true"));
}

#[test]
fn shells_and_manuals_know_every_command() {
    let none = "http://127.0.0.1:9";
    let done = |arguments: &[&str]| {
        let output = command(none, arguments).output().expect("it runs");
        assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
        text(&output.stdout)
    };
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = done(&["completions", shell]);
        for word in ["append", "log", "no-auto-paginate"] {
            assert!(script.contains(word), "{shell} lacks {word}");
        }
    }
    let manual = done(&["man"]);
    assert!(manual.contains(".TH streamkeeper 1") && manual.contains("append"), "{manual}");
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().to_str().expect("a path of UTF-8");
    done(&["man", "--dir", dir]);
    for page in ["streamkeeper.1", "streamkeeper-append.1", "streamkeeper-log-export.1"] {
        assert!(home.path().join(page).exists(), "{page}");
    }
    let missing = command(none, &["man", "--dir", "/nonexistent"]).output().expect("it runs");
    assert!(text(&missing.stderr).contains("/nonexistent"), "{}", text(&missing.stderr));
}

#[test]
fn no_color_is_obeyed() {
    let help = |no_color: &str| {
        let mut help = command("http://127.0.0.1:9", &["append", "--help"]);
        help.env("CLICOLOR_FORCE", "1").env("NO_COLOR", no_color);
        let output = help.output().expect("it runs");
        text(&output.stdout).contains('\u{1b}')
    };
    assert!(help("") && !help("1"));
}

#[test]
fn errors_say_what_to_do_next() {
    let nowhere = "http://127.0.0.1:1";
    for (arguments, code, said) in [
        (
            &["--url", nowhere, "list"][..],
            2,
            "put this flag after a command: streamkeeper create --url",
        ),
        (&["head", "x", "--url", "ftp://a"], 2, "expected a URL such as http://localhost:4437"),
    ] {
        let output = command(nowhere, arguments).output().expect("it runs");
        let message = text(&output.stderr);
        assert!(message.contains(said), "{arguments:?}: {message}");
        assert_eq!(output.status.code(), Some(code), "{arguments:?}: {message}");
    }
    let server = serve(&[]);
    server.does(&["create", "a", "--json"]);
    let other = server.run(&["create", "a", "--content-type", "text/plain"]);
    assert!(text(&other.stderr).contains("its content type differs"), "{other:?}");
    let missing = server.run(&["read", "b"]);
    assert!(text(&missing.stderr).contains("`streamkeeper list` shows which do"), "{missing:?}");
}

#[test]
fn a_broken_pipe_ends_a_verb_without_a_word() {
    let server = serve(&[]);
    server.does(&["create", "a", "--data", &"x\n".repeat(100)]);
    for arguments in
        [&["read", "a"][..], &["tail", "a"], &["head", "a"], &["list"], &["completions", "bash"]]
    {
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        let mut verb = server.command(arguments);
        let ended = verb.stdout(writer).stderr(Stdio::piped()).output().expect("the verb runs");
        assert_eq!(text(&ended.stderr), "", "{arguments:?}");
        assert_eq!(ended.status.code(), Some(1), "{arguments:?}");
    }
    // Standard error may be closed, too.
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let created = server.command(&["create", "b"]).stderr(writer).status().expect("it runs");
    assert!(created.success());
}

fn interrupt(child: &Child) {
    send(child, Signal::INT);
}

fn send(child: &Child, signal: Signal) {
    rig::signal(child.id(), signal).expect("it runs");
}

fn rest_of(child: &mut Child) -> String {
    let mut rest = String::new();
    let mut errors = child.stderr.take().expect("its messages");
    errors.read_to_string(&mut rest).expect("text");
    rest
}

#[test]
fn ctrl_c_sends_what_was_read_and_says_what_was_acknowledged() {
    let server = serve(&[]);
    server.does(&["create", "a"]);
    // Nothing would be sent for an hour.
    let mut append = server.command(&["append", "a", "--linger", "1h"]);
    append.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut append = Started(append.spawn().expect("it starts"));
    let mut input = append.0.stdin.take().expect("its input");
    let mut follow = server.command(&["read", "a", "--follow"]);
    let mut follow = Started(follow.stdout(Stdio::piped()).spawn().expect("it starts"));
    let mut seen = BufReader::new(follow.0.stdout.take().expect("its output"));
    // A full batch is sent at once; when it is seen, the verb has read all of it.
    let lines: String = (0..1000).map(|number| format!("{number}\n")).collect();
    input.write_all(lines.as_bytes()).expect("it is read");
    let mut line = String::new();
    for number in 0..1000 {
        line.clear();
        seen.read_line(&mut line).expect("a line");
        assert_eq!(line, format!("{number}\n"));
    }
    interrupt(&append.0);
    let said = rest_of(&mut append.0);
    assert_eq!(append.0.wait().expect("it ends").code(), Some(130), "{said}");
    assert!(said.contains("acknowledged: 1000 of 1000 lines"), "{said}");
    assert_eq!(server.does(&["read", "a"]), lines);
}

#[test]
fn a_second_ctrl_c_stops_at_once_and_says_what_is_in_doubt() {
    // A server that takes requests and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let url = format!("http://{}", silent.local_addr().expect("an address"));
    let mut append = command(&url, &["append", "a", "--linger", "0ms"]);
    append.stdin(Stdio::piped()).stderr(Stdio::piped());
    let mut append = Started(append.spawn().expect("it starts"));
    let mut input = append.0.stdin.take().expect("its input");
    input.write_all(b"hello\n").expect("it is read");
    // The metadata is asked for first.
    let (mut head, _) = silent.accept().expect("a connection");
    read_head(&mut head);
    let answer = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nStream-Next-Offset: 0\r\n\
                  Content-Length: 0\r\nConnection: close\r\n\r\n";
    head.write_all(answer.as_bytes()).expect("it is sent");
    drop(head);
    let (mut post, _) = silent.accept().expect("a connection");
    read_head(&mut post);
    let mut errors = BufReader::new(append.0.stderr.take().expect("its messages"));
    interrupt(&append.0);
    let mut said = String::new();
    errors.read_line(&mut said).expect("a line");
    assert!(said.contains("Ctrl-C again"), "{said}");
    interrupt(&append.0);
    errors.read_to_string(&mut said).expect("text");
    assert_eq!(append.0.wait().expect("it ends").code(), Some(130), "{said}");
    assert!(said.contains("acknowledged: 0 of 1 lines"), "{said}");
    assert!(said.contains("stopped before all was acknowledged"), "{said}");
    assert!(said.contains("may or may not have been written"), "{said}");
}

#[test]
fn a_reader_of_a_server_that_dies_is_told_where_to_go_on() {
    let mut server = serve(&[]);
    let create = ["create", "a", "--data", "one\ntwo", "--no-newline"];
    server.does(&create);
    for verb in [&["read", "a", "--follow"][..], &["tail", "a", "-f"]] {
        let mut reader = server.command(&[verb, &["--retry-for", "0s"]].concat());
        reader.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut reader = Started(reader.spawn().expect("it starts"));
        let mut seen = BufReader::new(reader.0.stdout.take().expect("its output"));
        let mut line = String::new();
        seen.read_line(&mut line).expect("a line");
        assert_eq!(line, "one\n");
        server.process.kill().expect("it is killed");
        server.process.wait().expect("it ends");
        let mut rest = String::new();
        seen.read_to_string(&mut rest).expect("text");
        assert_eq!(rest, "two", "{verb:?}");
        let said = rest_of(&mut reader.0);
        assert!(said.contains("next offset: "), "{said}");
        assert!(said.contains("Is the server running?"), "{said}");
        assert_eq!(reader.0.wait().expect("it ends").code(), Some(6), "{said}");
        server = serve(&[]);
        server.does(&create);
    }
}

#[test]
fn a_worker_gives_its_work_back_when_it_stops() {
    let server = serve(&[]);
    server.does(&["sub", "create", "s", "--pattern", "in/*", "--wake-stream", "wakes"]);
    let wakes = server.does(&["head", "wakes", "--output", "json"]);
    assert!(wakes.contains(r#""keepMessages":1000"#), "{wakes}");
    for (wakes, outcome) in [("wakes", "Nothing was"), ("new", "wake stream new was created")] {
        let prefix = server.run(&["sub", "create", "p", "--pattern=in/", "--wake-stream", wakes]);
        let said = text(&prefix.stderr);
        assert!(said.contains("a pattern is no prefix") && said.contains(outcome), "{said}");
        assert_eq!(said.contains("Nothing was"), wakes == "wakes", "{said}");
    }
    server.does(&["close", "new"]);
    let closed = server.run(&["sub", "create", "c", "--pattern=in/*", "--wake-stream=new"]);
    assert!(text(&closed.stderr).contains("the wake stream new is closed"), "{closed:?}");
    server.does(&["append", "in/1", "--json", "1"]);
    let table = server.does(&["sub", "list"]);
    let cells: Vec<&str> = table.lines().nth(1).expect("a row").split_whitespace().collect();
    // The waiting time between these cells varies.
    assert_eq!(cells[..6], ["s", "pull-wake", "active", "1", "2", "B"], "{table}");
    assert!(cells.ends_with(&["0", "0", "0", "in/*"]) && table.lines().count() == 2, "{table}");
    assert_eq!(server.does(&["sub", "ls", "t"]), "");
    let json = server.does(&["sub", "list", "--output", "json"]);
    let backlog = r#"{"backlog":{"bytes":2,"failing":0,"full":false,"oldestMs":"#;
    let listed = r#""id":"s","pattern":"in/*","status":"active","type":"pull-wake"}"#;
    let (waited, rest) = json.trim_start_matches(backlog).split_once(',').expect("members");
    assert!(waited.parse::<u64>().is_ok(), "{json}");
    assert_eq!(
        rest,
        format!("\"runnable\":1,\"running\":0,\"streams\":1,\"workers\":0}},{listed}\n")
    );
    // A command that cannot be started is the fault of the caller.
    let unknown = server.run(&["sub", "work", "s", "--", "/nonexistent/program"]);
    assert_eq!(unknown.status.code(), Some(2), "{}", text(&unknown.stderr));
    assert!(text(&unknown.stderr).contains("cannot start"), "{}", text(&unknown.stderr));
    let work = |script: &str, signal: Signal| {
        let mut work = server.command(&["sub", "work", "s", "--", "sh", "-c", script]);
        work.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut work = Started(work.spawn().expect("it starts"));
        let mut seen = BufReader::new(work.0.stdout.take().expect("its output"));
        let mut line = String::new();
        seen.read_line(&mut line).expect("a line");
        assert_eq!(line, "in/1 [1]\n");
        send(&work.0, signal);
        let said = rest_of(&mut work.0);
        assert!(work.0.wait().expect("it ends").success(), "{said}");
    };
    // Each finds the work at once, although a lease lasts for 30 s.
    let command = "echo \"$STREAM_PATH $(cat)\"; exec sleep 60";
    for signal in [Signal::INT, Signal::TERM, Signal::INT] {
        work(command, signal);
    }
    let gone = server.run(&["sub", "work", "nothing", "--", "true"]);
    assert_eq!(gone.status.code(), Some(3), "{}", text(&gone.stderr));
    let other = server.run(&["sub", "create", "s", "--pattern", "x", "--wake-stream", "wakes"]);
    assert_eq!(other.status.code(), Some(4));
    assert!(text(&other.stderr).contains("sub delete"), "{}", text(&other.stderr));
}

#[test]
fn a_command_that_fails_gets_the_same_data_again() {
    let server = serve(&[]);
    server.does(&["sub", "create", "s", "--stream", "in", "--wake-stream", "wakes"]);
    server.does(&["append", "in", "--json", "1"]);
    let home = tempfile::tempdir().expect("a directory");
    let script = "echo \"$STREAM_PATH $STREAM_NEXT_OFFSET $(cat)\"; test -e tried || { touch tried; exit 3; }";
    // `--` may be left out.
    let mut work = server.command(&["sub", "work", "s", "sh", "-c", script]);
    work.current_dir(home.path()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut work = Started(work.spawn().expect("it starts"));
    let mut seen = BufReader::new(work.0.stdout.take().expect("its output"));
    let end = server.does(&["head", "in"]);
    let end = end.lines().find_map(|line| line.strip_prefix("nextOffset: ")).expect("an offset");
    for _ in 0..2 {
        let mut line = String::new();
        seen.read_line(&mut line).expect("a line");
        assert_eq!(line, format!("in {end} [1]\n"));
    }
    interrupt(&work.0);
    let said = rest_of(&mut work.0);
    assert!(said.starts_with("in: `sh` ended with exit status: 3; it runs again"), "{said}");
    assert_eq!(said.lines().count(), 1, "{said}");
}

#[test]
fn a_subscription_that_does_not_exist_is_not_reported_as_deleted() {
    let server = serve(&[]);
    server.does(&["sub", "create", "s", "--stream", "in", "--wake-stream", "wakes"]);
    let delete = || {
        let deleted = server.run(&["sub", "delete", "s"]);
        assert!(deleted.status.success());
        text(&deleted.stderr)
    };
    assert_eq!(delete(), "deleted: s\n");
    assert!(delete().contains("nothing to delete: the subscription s does not exist"));
}
