//! Verbs for extensions of the protocol: deletion of the oldest messages, filters, tables, and many
//! streams on one connection.

use std::io::{BufRead, BufReader};
use std::process::{ChildStdout, Stdio};

use crate::kit::Server;
use crate::kit::client::{Recorder, Started, command, text};

/// The headers of a server that ignores parameters it does not know.
const PLAIN_SERVER: &str = "200 OK\r\nContent-Type: application/json\r\nStream-Next-Offset: 7\r\n\
                            Stream-Up-To-Date: true";

fn refused(server: &Server, arguments: &[&str], code: i32, said: &str) {
    let output = server.run(arguments);
    let message = text(&output.stderr);
    assert_eq!(output.status.code(), Some(code), "{arguments:?}: {message}");
    assert!(message.contains(said), "{arguments:?}: {message}");
}

/// Starts a verb that follows streams.
fn start(server: &Server, arguments: &[&str]) -> (Started, BufReader<ChildStdout>) {
    let mut verb = server.command(arguments);
    let mut verb = Started(verb.stdout(Stdio::piped()).spawn().expect("it starts"));
    let out = BufReader::new(verb.0.stdout.take().expect("its output"));
    (verb, out)
}

fn line(out: &mut BufReader<ChildStdout>) -> String {
    let mut line = String::new();
    out.read_line(&mut line).expect("a line");
    line
}

/// The offset of the message in a line of `--output json`.
fn offset(line: &str) -> &str {
    line.split('"').nth(3).expect("an offset")
}

#[test]
fn the_oldest_messages_are_deleted() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "orders", "--json", "--data", "[1,2,3,4,5]"]);
    let trimmed = server.run(&["trim", "orders", "--before", "now-3"]);
    let said = text(&trimmed.stderr);
    assert!(said.starts_with("deleted: 2 messages (4 B) of http://"), "{said}");
    assert_eq!(server.does(&["read", "orders"]), "3\n4\n5\n");
    let objects = server.does(&["read", "orders", "--output", "json"]);
    let first = offset(objects.lines().next().expect("three lines"));
    let json = server.does(&["trim", "orders", "--before", first, "--output", "json"]);
    assert!(json.contains(r#""messages":1"#) && json.contains(first), "{json}");
    assert_eq!(server.does(&["read", "orders"]), "4\n5\n");

    let again = server.run(&["trim", "orders", "--before", first]);
    assert!(text(&again.stderr).starts_with("nothing to delete: http://"), "{again:?}");

    // A line of a text stream is a message here, too. The server deletes whole appends.
    server.does(&["create", "text", "--data", "one"]);
    server.does(&["append", "text", "two\nthree"]);
    server.does(&["trim", "text", "--before", "now-1"]);
    assert_eq!(server.does(&["read", "text"]), "two\nthree\n");
    server.does(&["trim", "text", "--before", "now"]);
    assert_eq!(server.does(&["read", "text"]), "");

    refused(&server, &["trim", "order", "--before", "now"], 3, "Did you mean orders?");
    let expected = "--before soon: expected an offset";
    refused(&server, &["trim", "orders", "--before", "soon"], 2, expected);
    refused(&server, &["trim", "orders"], 2, "tip: --before now-50 keeps the last 50 messages");
    let other = Recorder::start("405 Method Not Allowed", "");
    let refused = command(&other.url, &["trim", "x", "--before", "now"]).output().expect("it runs");
    let said = text(&refused.stderr);
    assert!(said.contains("Nothing was deleted") && said.contains("streamkeeper delete"), "{said}");
    assert_eq!(refused.status.code(), Some(1));
}

#[test]
fn messages_are_selected_by_their_members() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "log", "--json"]);
    let mut lines = vec![r#"{"level":"error","n":0}"#.to_owned()];
    lines.extend((1..300).map(|n| format!(r#"{{"level":"info","n":{n}}}"#)));
    lines.push(r#"{"level":"error","n":300}"#.to_owned());
    server.takes(&["append", "log"], lines.join("\n").as_bytes());
    let first = format!("{}\n", lines[0]);
    let last = format!("{}\n", lines[300]);
    let both = format!("{first}{last}");
    let of_errors = ["--where", "level=error"];
    let does = |arguments: &[&str]| server.does(&[arguments, &of_errors].concat());
    assert_eq!(does(&["read", "log"]), both);
    assert_eq!(does(&["read", "log", "-n", "1"]), first);
    // The last ones, however far back they are.
    assert_eq!(does(&["tail", "log", "-n", "1"]), last);
    assert_eq!(does(&["tail", "log", "-n", "2"]), both);
    assert_eq!(does(&["tail", "log"]), both);

    // The offset of a message is where a read without a filter continues, too.
    let objects = does(&["read", "log", "--output", "json"]);
    let offsets: Vec<&str> = objects.lines().map(offset).collect();
    let next = server.does(&["read", "log", "--from", offsets[0], "-n", "1"]);
    assert_eq!(next, format!("{}\n", lines[1]));
    assert_eq!(does(&["read", "log", "--until", offsets[0]]), first);
    assert_eq!(does(&["read", "log", "--from", offsets[0]]), last);
    assert_eq!(does(&["tail", "log", "--output", "json"]), objects);
    let one = server.run(&["read", "log", "-n", "1", "--where", "level=error"]);
    assert_eq!(text(&one.stderr), format!("next offset: {}\n", offsets[0]));

    let (_tail, mut out) = start(&server, &["tail", "log", "-f", "-n", "1", "--where", "n>=300"]);
    assert_eq!(line(&mut out), last);
    server.does(&["append", "log", r#"{"n":1}"#]);
    server.does(&["append", "log", r#"{"n":301}"#]);
    assert_eq!(line(&mut out), "{\"n\":301}\n");
}

#[test]
fn a_table_is_read_without_changes_that_were_replaced() {
    let server = Server::in_memory(&[]);
    let change = |key: &str, total: u32| {
        let value = format!("\"value\":{{\"total\":{total}}}");
        format!(r#"{{"type":"order","key":"{key}",{value},"headers":{{"operation":"upsert"}}}}"#)
    };
    let changes = [change("1", 10), change("2", 20), change("1", 30)];
    server.does(&["create", "orders", "--json"]);
    server.takes(&["append", "orders"], changes.join("\n").as_bytes());
    let totals = |arguments: &[&str]| {
        let lines = server.does(&[&["read", "orders"], arguments].concat());
        let total = |line: &str| line.split("total\":").nth(1)?.split('}').next()?.parse().ok();
        lines.lines().filter_map(total).collect::<Vec<u32>>()
    };
    assert_eq!(totals(&[]), [10, 20, 30]);
    assert_eq!(totals(&["--fold"]), [20, 30]);
    assert_eq!(totals(&["--fold", "--output", "json"]), [20, 30]);
    assert_eq!(totals(&["--fold", "--where", "key=1"]), [30]);
    // A change is needed again if the later one is not printed.
    let objects = server.does(&["read", "orders", "--output", "json"]);
    let second = offset(objects.lines().nth(1).expect("two lines"));
    assert_eq!(totals(&["--fold", "--until", second]), [10, 20]);
    let (_read, mut out) = start(&server, &["read", "orders", "--fold", "--follow"]);
    assert!(line(&mut out).contains(":20") && line(&mut out).contains(":30"));
    server.does(&["append", "orders", &change("2", 40)]);
    assert!(line(&mut out).contains(":40"));
}

#[test]
fn selections_that_are_not_possible_are_refused() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "text"]);
    let json = "needs a stream of application/json";
    refused(&server, &["read", "text", "--where", "a=1"], 2, json);
    refused(&server, &["tail", "text", "--where", "a=1"], 2, json);
    refused(&server, &["read", "text", "--fold"], 2, json);
    refused(&server, &["read", "text", "--where", "error"], 2, "tip: put the conditions in quotes");
    refused(&server, &["tail", "text", "--where", "a > 1"], 2, "write no spaces");

    let other = Recorder::start(PLAIN_SERVER, r#"[{"a":1},{"a":2}]"#);
    let read = |flags: &[&str]| {
        let arguments = [&["read", "x"], flags].concat();
        command(&other.url, &arguments).output().expect("it runs")
    };
    assert_eq!(text(&read(&["--where", "a>1"]).stdout), "{\"a\":2}\n");
    let folded = read(&["--fold"]);
    assert_eq!(text(&folded.stdout), "");
    assert!(text(&folded.stderr).contains("does not support --fold"), "{folded:?}");
}

#[test]
fn many_streams_are_printed_with_their_names() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "chat/1", "--json", "--data", r#"[{"say":"one","n":1.0},[2]]"#]);
    server.does(&["create", "chat/2", "--data", "a\nb", "--no-newline"]);
    server.does(&["create", "other", "--data", "other"]);
    let sorted = |text: String| {
        let mut lines: Vec<_> = text.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let chat = ["chat/1: [2]", "chat/1: {\"say\":\"one\",\"n\":1.0}", "chat/2: a", "chat/2: b"];
    assert_eq!(sorted(server.does(&["tail", "--prefix", "chat/"])), chat);
    assert_eq!(sorted(server.does(&["tail", "chat/1", "chat/2"])), chat);
    let both = server.does(&["tail", "other", "--prefix", "chat/", "-n", "1"]);
    assert_eq!(sorted(both), ["chat/1: [2]", "chat/2: b", "other: other"]);
    let formatted = ["tail", "--prefix", "chat/", "--format", "{stream}|{data}", "--where", "n=1"];
    assert_eq!(server.does(&formatted), "chat/1|{\"say\":\"one\",\"n\":1.0}\n");
    refused(&server, &["tail"], 2, "STREAM");
    refused(&server, &["tail", "chat/"], 3, "--prefix chat/ prints all streams below it");
    refused(&server, &["tail", "-f", "chat/*"], 3, "--prefix chat/ prints all streams below it");
    refused(&server, &["tail", "-f", "later"], 3, "tail -f --prefix later` waits for it");

    let missing = server.run(&["tail", "chat/2", "chat/9"]);
    let said = "chat/9: the stream does not exist.";
    assert!(text(&missing.stderr).contains(said), "{missing:?}");

    // The offset of each message is one of its stream.
    let objects = server.does(&["tail", "other", "chat/1", "--output", "json"]);
    let first = objects.lines().find(|line| line.contains("one")).expect("the first message");
    assert!(first.starts_with(r#"{"stream":"chat/1","offset":"#), "{first}");
    let offset = first.split('"').nth(7).expect("an offset");
    assert_eq!(server.does(&["read", "chat/1", "--from", offset]), "[2]\n");
}

#[test]
fn many_streams_are_followed_with_those_that_are_created_later() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "chat/1"]);
    let (mut tail, mut out) = start(&server, &["tail", "-f", "--prefix", "chat/", "-n", "1"]);
    server.does(&["append", "chat/1", "one"]);
    assert_eq!(line(&mut out), "chat/1: one\n");
    server.does(&["create", "chat/2", "--data", "two"]);
    assert_eq!(line(&mut out), "chat/2: two\n");
    drop(out);
    // The reader of the output has closed it.
    assert_eq!(tail.0.wait().expect("it ends").code(), Some(1));

    let (mut tail, mut out) = start(&server, &["tail", "-f", "chat/1", "chat/2", "-n", "1"]);
    let mut first = [line(&mut out), line(&mut out)];
    first.sort();
    assert_eq!(first, ["chat/1: one\n", "chat/2: two\n"]);
    server.does(&["close", "chat/1"]);
    server.does(&["append", "chat/2", "three", "--close"]);
    assert_eq!(line(&mut out), "chat/2: three\n");
    assert!(tail.0.wait().expect("it ends").success());
}

#[test]
fn messages_are_erased_by_position_and_by_conditions() {
    let server = Server::in_memory(&[]);
    let data = r#"[{"user":"ada"},{"user":"bob"},{"user":"ada"},{"user":"eve"}]"#;
    server.does(&["create", "chat", "--json", "--data", data]);
    let offsets = || {
        let objects = server.does(&["read", "chat", "--output", "json"]);
        objects.lines().map(|line| offset(line).to_owned()).collect::<Vec<_>>()
    };
    let before = offsets();
    let erased = server.run(&["erase", "chat", "--where", "user=ada"]);
    let said = text(&erased.stderr);
    assert!(said.starts_with("erased: 2 messages (30 B) of http://"), "{said}");
    let erased = server.does(&["erase", "chat", "message:3", "--output", "json"]);
    assert!(erased.contains(r#""messages":1"#), "{erased}");
    assert_eq!(server.does(&["read", "chat"]), "null\n{\"user\":\"bob\"}\nnull\nnull\n");
    assert_eq!(offsets(), before);

    refused(&server, &["erase", "chat"], 2, "--where");
    refused(&server, &["erase", "chat", &before[1]], 2, "OFFSET-1 erases the one before it");
    refused(&server, &["trim", "chat", "--before", "message:9"], 2, "Nothing was deleted");
    refused(&server, &["erase", "chat", "1"], 2, "Name messages as OFFSET-1");
    refused(&server, &["erase", "chat", "message:4"], 2, "there is no message at this position");
}

#[test]
fn a_deleted_stream_is_erased_once_no_fork_reads_it() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "chat", "--data", "secret"]);
    server.does(&["fork", "chat", "copy"]);
    server.does(&["delete", "chat"]);
    refused(&server, &["erase", "chat", "--deleted", "--all"], 2, "--all");
    refused(&server, &["erase", "chat", "--deleted"], 1, "fork \"copy\"");
    server.does(&["delete", "copy"]);
    let said = text(&server.run(&["erase", "chat", "--deleted"]).stderr);
    assert!(said.starts_with("erased: all that was deleted of http://"), "{said}");
}

#[test]
fn all_that_is_deleted_below_a_prefix_is_erased() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", dir.path().to_str().unwrap()]);
    server.does(&["create", "ada/chat", "--data", "secret"]);
    server.does(&["fork", "ada/chat", "copy"]);
    server.does(&["delete", "--prefix", "ada/", "--yes"]);
    refused(&server, &["erase", "--prefix", "ada/"], 2, "--deleted");
    refused(&server, &["erase", "--deleted", "--prefix", ""], 2, "--all-streams");
    refused(&server, &["erase", "--deleted", "--prefix", "*/chat/"], 2, "`*`");
    refused(&server, &["erase", "--deleted", "--prefix", "ada/"], 1, "fork \"copy\"");
    server.does(&["delete", "copy"]);
    for names in ["--prefix=ada/", "--all-streams"] {
        let said = text(&server.run(&["erase", "--deleted", names]).stderr);
        assert!(said.starts_with("erased: all that was deleted below http://"), "{said}");
    }
}

#[test]
fn the_name_of_a_folder_erases_all_that_is_deleted_in_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", dir.path().to_str().unwrap()]);
    // The fork keeps the data, so only an erasure that covers the stream fails.
    server.does(&["create", "users/ada/chat", "--data", "secret"]);
    server.does(&["fork", "users/ada/chat", "copy"]);
    server.does(&["delete", "users/ada/chat"]);
    for folder in ["users/ada/", "users/", &format!("{}/v1/stream/users/ada/", server.url)] {
        refused(&server, &["erase", "--deleted", folder], 1, "fork \"copy\"");
    }
    for pattern in ["users/ada/*", "users/a*", "users/*/", "users/*/chat", "*"] {
        refused(&server, &["erase", "--deleted", pattern], 2, "Nothing was erased");
    }
    server.does(&["erase", "--deleted", "users/ad/"]);
    server.does(&["delete", "copy"]);
    for (folder, encoded) in [("users/ada/", "users/ada/"), ("users/a%2E/", "users/a%252E/")] {
        let said = server.takes(&["erase", "--deleted", folder], b"");
        assert!(said.starts_with("erased: all that was deleted below http://"), "{said}");
        assert!(said.trim_end().ends_with(&format!("/v1/stream/{encoded}")), "{said}");
    }
}

#[test]
fn lines_that_were_appended_together_are_erased_only_on_request() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "log", "--data", "a\nb"]);
    server.does(&["append", "log", "c"]);
    for messages in ["message:0", "now-2", "now-2..now"] {
        refused(&server, &["erase", "log", messages], 2, "--all-lines");
    }
    server.does(&["erase", "log", "now-1"]);
    assert_eq!(server.does(&["read", "log"]), "a\nb\n \n");
    server.does(&["erase", "log", "message:0", "--all-lines"]);
    assert_eq!(server.does(&["read", "log"]), "   \n \n");
}

#[test]
fn a_folded_table_is_printed_without_replaced_changes() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "table", "--fold"]);
    let change = |n| {
        format!(
            r#"{{"type":"t","key":"k","value":{{"n":{n}}},"headers":{{"operation":"upsert"}}}}"#
        )
    };
    for n in 0..3 {
        server.does(&["append", "table", &change(n)]);
    }
    for arguments in [&["read", "table"][..], &["tail", "table"], &["read", "table", "-n", "2"]] {
        let printed = server.does(arguments);
        assert!(printed.lines().count() == 1 && printed.contains(r#""n":2"#), "{printed}");
    }
    assert!(server.does(&["head", "table", "--output", "json"]).contains(r#""fold":"key""#));
    refused(&server, &["create", "other", "--fold", "--keep-messages", "5"], 2, "--keep-messages");
}
