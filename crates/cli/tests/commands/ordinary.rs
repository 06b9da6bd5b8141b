//! Input, paths and positions in the forms in which people save and type them.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::kit::client::{Started, succeeded, text};
use crate::kit::{BINARY, Server};

/// A text as Windows PowerShell saves it.
fn utf16(text: &str) -> Vec<u8> {
    format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
}

#[test]
fn lines_of_json_are_messages_however_they_were_saved() {
    let server = Server::in_memory(&[]);
    let lines = "{\"n\":1}\n\n  \t\n{\"n\":\"ü\"}\n";
    let windows = lines.replace('\n', "\r\n");
    let forms = [
        lines.as_bytes().to_vec(),
        windows.clone().into_bytes(),
        format!("\u{feff}{windows}").into_bytes(),
        lines.trim_end().as_bytes().to_vec(),
        lines.replace('\n', "\r").into_bytes(),
        utf16(&windows),
    ];
    for (number, form) in forms.iter().enumerate() {
        for flags in [&[][..], &["--json"]] {
            let name = format!("{number}{}", flags.len());
            server.does(&["create", &name, "--json"]);
            let said = server.takes(&[&["append", &name], flags].concat(), form);
            assert!(said.contains("acknowledged: 2 of 2 messages"), "{name}: {said}");
            assert_eq!(server.does(&["read", &name]), "{\"n\":1}\n{\"n\":\"ü\"}\n", "{name}");
        }
    }
    let whole = server.fed(&["append", "00", "--whole"], "\u{feff}{\r\n\"n\": 3\r\n}".as_bytes());
    assert!(whole.status.success(), "{}", text(&whole.stderr));
    assert_eq!(server.does(&["tail", "00", "-n1"]), "{\"n\":3}\n");
    server.does(&["create", "marked", "--json", "--data", "\u{feff}[1,2]"]);
    assert_eq!(server.does(&["read", "marked"]), "1\n2\n");
}

#[test]
fn text_keeps_its_bytes_and_lines() {
    let server = Server::in_memory(&[]);
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("a file");
    let path = file.to_str().expect("a path of UTF-8");
    let texts = ["one\n\ntwo\n", "one\r\n\r\ntwo", ".\0./a\0./b\0", "1\x002\x003\x004\0"];
    for (number, saved) in texts.iter().enumerate() {
        let append = |kind: &str, flags: &[&str]| {
            let name = format!("{kind}{number}");
            server.does(&["create", &name]);
            server.takes(&[&["append", &name], flags].concat(), saved.as_bytes());
            server.does(&["read", &name])
        };
        assert_eq!(append("typed", &[]), format!("{}\n", saved.trim_end_matches('\n')));
        assert_eq!(append("exact", &["--no-newline"]), *saved);
        assert_eq!(append("whole", &["--whole"]), *saved);
        fs::write(&file, saved).expect("it is written");
        assert_eq!(append("file", &["--input", path]), *saved);
    }
    // Half of a character is no line end, although it has the same byte. Nor are the halves of two.
    server.does(&["create", "utf-16"]);
    let text = "\u{10a} one\r\n\u{a0a}\u{4e00}\r\n";
    let said = server.takes(&["append", "utf-16"], &utf16(text));
    assert!(said.contains("2 of 2 lines"), "{said}");
    assert_eq!(server.does(&["read", "utf-16"]), text);
    // Such text is not converted, because its charset is not known.
    server.does(&["create", "latin"]);
    let said = server.takes(&["append", "latin"], b"one\ncaf\xe9\nna\xefve\n");
    assert!(said.contains("line 2: not UTF-8") && said.contains("charset=windows-1252"), "{said}");
    assert_eq!(said.matches("not UTF-8").count(), 1, "{said}");
    let read = server.run(&["read", "latin"]);
    assert_eq!(read.stdout, b"one\ncaf\xe9\nna\xefve\n");
    server.does(&["create", "declared", "-t", "text/plain; charset=windows-1252"]);
    let said = server.takes(&["append", "declared"], b"caf\xe9\n");
    assert!(!said.contains("UTF-8"), "{said}");
}

#[test]
fn only_a_byte_order_mark_selects_an_encoding() {
    let server = Server::in_memory(&[]);
    let lines = "only 5 € left\r\n中ગ\r\n你好……你好……";
    let marked = format!("\u{feff}{lines}");
    let big_endian: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let unmarked = &utf16("one\r\n")[2..];
    for (name, flags, input, stored) in [
        ("utf-8", &[][..], marked.as_bytes(), lines.as_bytes()),
        ("little-endian", &[], &utf16(lines), lines.as_bytes()),
        ("big-endian", &[], &big_endian, lines.as_bytes()),
        ("empty", &[], &utf16(""), b""),
        ("unmarked", &[], unmarked, unmarked),
        ("live", &["--live"], &big_endian, &big_endian),
    ] {
        server.does(&["create", name]);
        server.takes(&[&["append", name, "--no-newline"], flags].concat(), input);
        assert_eq!(server.run(&["read", name]).stdout, stored, "{name}");
    }
    for (input, cause) in [
        (&utf16("{}\n")[2..], "iconv -f UTF-16LE"),
        ("{}\n\u{feff}{}\n".as_bytes(), "Remove the byte order mark"),
    ] {
        let refused = server.fed(&["append", "json", "--json"], input);
        let said = text(&refused.stderr);
        assert!(refused.status.code() == Some(1) && said.contains(cause), "{said}");
    }
}

#[test]
fn files_share_a_line_only_outside_ndjson() {
    let server = Server::in_memory(&[]);
    let home = tempfile::tempdir().expect("a directory");
    let file = home.path().join("a file");
    let path = file.to_str().expect("a path of UTF-8");
    let ndjson = "application/x-ndjson";
    let cases = [
        (ndjson, &[][..], b"{}".to_vec(), "{}\n{}\n"),
        (ndjson, &[], b"{}\r\n".to_vec(), "{}\r\n{}\r\n"),
        (ndjson, &[], utf16("{}"), "{}\n{}\n"),
        (ndjson, &["--whole"], b"{}".to_vec(), "{}\n{}\n"),
        (ndjson, &["--live"], b"{}".to_vec(), "{}\n{}\n"),
        (ndjson, &["--live"], b"{}\n".to_vec(), "{}\n{}\n"),
        (ndjson, &["--no-newline"], b"{}".to_vec(), "{}{}"),
        ("text/plain", &[], b"{}".to_vec(), "{}{}"),
        ("text/plain", &["--live"], b"{}".to_vec(), "{}{}"),
        ("application/octet-stream", &[], b"{}".to_vec(), "{}{}"),
    ];
    for (number, (content_type, flags, saved, stored)) in cases.into_iter().enumerate() {
        let name = number.to_string();
        fs::write(&file, saved).expect("it is written");
        server.does(&["create", &name, "-t", content_type]);
        for _ in 0..2 {
            server.does(&[&["append", &name, "--input", path], flags].concat());
        }
        assert_eq!(server.does(&["read", &name]), stored, "{content_type} {flags:?}");
    }
}

/// A terminal or a slow program gives a file a byte at a time.
#[test]
fn a_slow_pipe_is_read_like_a_file() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a", "--json"]);
    let mut append = server.command(&["append", "a"]);
    let mut append = Started(append.stdin(Stdio::piped()).spawn().expect("it starts"));
    let mut input = append.0.stdin.take().expect("its input");
    let mut follow = server.command(&["read", "a", "-f"]);
    let mut follow = Started(follow.stdout(Stdio::piped()).spawn().expect("it starts"));
    let mut seen = BufReader::new(follow.0.stdout.take().expect("its output"));
    for number in 1..4 {
        let line = if number == 1 { "\u{feff}1\n".to_owned() } else { format!("{number}\n") };
        for byte in line.as_bytes() {
            input.write_all(&[*byte]).expect("it is read");
            input.flush().expect("it is read");
        }
        let mut line = String::new();
        seen.read_line(&mut line).expect("a line");
        assert_eq!(line, format!("{number}\n"));
    }
}

#[test]
fn a_first_line_of_one_character_is_stored_at_once() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a"]);
    let mut append = server.command(&["append", "a"]);
    let mut append = Started(append.stdin(Stdio::piped()).spawn().expect("it starts"));
    let mut input = append.0.stdin.take().expect("its input");
    input.write_all(b"1\n").expect("it is read");
    let mut follow = server.command(&["read", "a", "-f"]);
    let mut follow = Started(follow.stdout(Stdio::piped()).spawn().expect("it starts"));
    let mut line = String::new();
    BufReader::new(follow.0.stdout.take().expect("its output"))
        .read_line(&mut line)
        .expect("a line");
    assert_eq!(line, "1\n");
}

#[test]
fn input_that_is_refused_is_refused_with_its_line_and_the_cause() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a", "--json"]);
    for (input, causes) in [
        (&b"{\n  \"n\": 1\n}\n"[..], ["line 1:", "--whole", "Nothing was written."]),
        (b"[\n1,\n2]\n", ["line 1:", "jq", "Nothing was written."]),
        (b"1\n{\"n\":1},\n", ["line 2:", "not JSON", "The message before it is written, the rest"]),
        (b"1\n\"caf\xe9\"\n", ["line 2:", "not UTF-8", "is written"]),
        (b"1\n\n2 x\n", ["line 3:", "not JSON", "is written"]),
        (
            b"1\n2\nx\n3\n",
            ["line 3:", "not JSON", "The 2 messages before it are written, the rest"],
        ),
    ] {
        let refused = server.fed(&["append", "a"], input);
        let said = text(&refused.stderr);
        assert_eq!(refused.status.code(), Some(1), "{said}");
        assert!(causes.iter().all(|cause| said.contains(cause)), "{causes:?}: {said}");
        // A count on its own line would look like success.
        assert!(!said.contains("acknowledged"), "{said}");
    }
    for (input, cause) in [
        ("{n: 1}", "have double quotes"),
        ("{\"n\": 1", "a bracket missing?"),
        ("{\"n\": NaN}", "no NaN"),
        ("[1, -Infinity]", "no NaN"),
        ("{\"n\": 1} // one", "no comments"),
        ("# one", "no comments"),
        ("```json", "code fence"),
        ("name,age", "CSV"),
        ("1,\"Ada\"", "CSV"),
        ("{\"NaN\": '#'}", "have double quotes"),
    ] {
        let said = text(&server.run(&["append", "a", input]).stderr);
        assert!(said.contains("not JSON") && said.contains(cause), "{said}");
    }
    assert_eq!(server.does(&["read", "a"]), "1\n1\n1\n1\n2\n");
}

#[test]
fn a_read_ends_at_the_offset_that_was_asked_for() {
    let server = Server::in_memory(&["--page-size", "4KiB"]);
    for (name, kind) in [("text", "text/plain"), ("json", "application/json")] {
        server.does(&["create", name, "-t", kind]);
        let offset = || {
            let head = server.does(&["head", name]);
            let line = head.lines().find_map(|line| line.strip_prefix("nextOffset: "));
            line.expect("an offset").to_owned()
        };
        let mut ends = vec![offset()];
        for number in 0..60 {
            let message = match kind {
                "text/plain" => format!("{number}{}\n", "x".repeat(number * 5)),
                _ => format!("[{number}, {{\"headers\":{{\"operation\":\"insert\"}}}}]"),
            };
            server.does(&["append", name, &message]);
            ends.push(offset());
        }
        let all = server.does(&["read", name]);
        let lines: Vec<&str> = all.split_inclusive('\n').collect();
        for (from, until) in [(0, 1), (0, 60), (3, 3), (7, 9), (20, 59), (59, 60), (30, 10)] {
            let read = server.run(&["read", name, "--from", &ends[from], "--until", &ends[until]]);
            let expected = lines[from..until.max(from)].concat();
            assert_eq!(text(&read.stdout), expected, "{name}: {from} to {until}");
            if from <= until {
                let said = text(&read.stderr);
                assert!(said.contains(&format!("next offset: {}", ends[until])), "{said}");
            }
        }
        assert_eq!(server.does(&["read", name, "--until", "now"]), all);
        assert_eq!(server.does(&["read", name, "--until", "-1"]), "");
        assert_eq!(server.does(&["read", name, "--until", "now-2"]), lines[..58].concat());
        assert_eq!(server.does(&["read", name, "--until", "message:7"]), lines[..7].concat());
        // The offset of another server.
        let plain = format!("{}_{}", "0".repeat(16), ends[2].split('_').nth(1).expect("a half"));
        assert!(!server.run(&["read", name, "--until", &plain]).status.success());
        let wrong = server.run(&["read", name, "--until", "noon"]);
        assert_eq!(wrong.status.code(), Some(2), "{}", text(&wrong.stderr));
        assert!(text(&wrong.stderr).contains("--until noon: expected"), "{}", text(&wrong.stderr));
        // New data is cut as well.
        let mut follow = server.command(&["read", name, "-f", "--until", "now"]);
        assert_eq!(succeeded(&mut follow), all);
    }
}

#[test]
fn a_fork_leaves_its_source_at_any_position() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a", "--data", "one"]);
    server.does(&["append", "a", "two"]);
    for (number, (at, data)) in
        [("-1", ""), ("now", "one\ntwo\n"), ("now-1", "one\n"), ("message:1", "one\n")]
            .iter()
            .enumerate()
    {
        let name = format!("fork{number}");
        server.does(&["fork", "a", &name, "--at", at]);
        assert_eq!(server.does(&["read", &name]), *data, "{at}");
    }
    let wrong = server.run(&["fork", "a", "b", "--at", "noon"]);
    assert!(text(&wrong.stderr).contains("--at noon: expected"), "{}", text(&wrong.stderr));
}

#[test]
fn live_output_has_the_bytes_that_are_stored() {
    let server = Server::in_memory(&[]);
    for (number, verb) in [&["read"][..], &["tail"]].iter().enumerate() {
        let name = number.to_string();
        server.does(&["create", &name, "--data", "begin\n"]);
        let mut follow = server.command(&[verb, &[name.as_str(), "-f"][..]].concat());
        let mut follow = Started(follow.stdout(Stdio::piped()).spawn().expect("it starts"));
        let mut seen = BufReader::new(follow.0.stdout.take().expect("its output"));
        let mut line = Vec::new();
        seen.read_until(b'\n', &mut line).expect("a line");
        for input in [&b"caf\xe9\r\n"[..], b"\rone\r\r\n"] {
            server.takes(&["append", &name], input);
            line.clear();
            seen.read_until(b'\n', &mut line).expect("a line");
            assert_eq!(line, input, "{verb:?}");
        }
    }
}

/// `tail -f log | grep -m1 ready`: the follower has nothing more to write, so no write fails.
#[test]
fn a_follower_ends_with_the_reader_of_its_output() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a", "--data", "ready\n"]);
    for verb in [&["read", "a", "-f"][..], &["tail", "a", "-f"]] {
        let mut follow = server.command(verb);
        let follow = follow.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut follow = Started(follow.spawn().expect("it starts"));
        let mut seen = BufReader::new(follow.0.stdout.take().expect("its output"));
        let mut line = String::new();
        seen.read_line(&mut line).expect("a line");
        drop(seen);
        assert_eq!(follow.0.wait().expect("it ends").code(), Some(1), "{verb:?}");
    }
}

#[test]
fn the_hint_of_a_list_can_be_pasted() {
    let server = Server::in_memory(&[]);
    let names = ["a$(echo b)", "a`id`", "a'b\"c", "-n", "bu\u{308} x", "z"];
    names.iter().for_each(|name| drop(server.does(&["create", "--", name])));
    let mut rest = server.does(&["list"]);
    for _ in 1..names.len() {
        let (name, behind) = rest.split_once('\n').expect("a name");
        let page = server.run(&["list", "--page-size", "1", "--no-auto-paginate", "--after", name]);
        let said = text(&page.stderr);
        if let Some((_, hint)) = said.split_once("continue with ") {
            let script = format!("\"$0\" list {hint}");
            let mut pasted = Command::new("sh");
            pasted.args(["-c", &script, BINARY]).env("STREAM_URL", &server.url);
            let (_, further) = behind.split_once('\n').expect("a name");
            assert_eq!(succeeded(&mut pasted), further, "{hint}");
        }
        rest = behind.to_owned();
    }
}

#[test]
fn data_of_a_stream_that_exists_is_not_dropped_in_silence() {
    let server = Server::in_memory(&[]);
    let create = ["create", "a", "--data", "one"];
    assert!(!server.takes(&create, b"").contains("not written"));
    for (flags, code) in [(&[][..], 4), (&["--output", "json"], 4), (&["--ensure"], 0)] {
        let again = server.run(&[&create, flags].concat());
        assert_eq!((again.status.code(), &*again.stdout), (Some(code), &b""[..]), "{again:?}");
        let said = text(&again.stderr);
        assert!(said.contains("--data was not written") && said.contains("append"), "{said}");
    }
    server.does(&["create", "a"]);
    assert_eq!(server.does(&["read", "a"]), "one\n");
    let said = text(&server.run(&["create", "logs/app/"]).stderr);
    assert!(said.contains("a different stream from logs/app"), "{said}");
}

#[test]
fn a_short_ttl_is_rounded_up() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a", "--ttl", "1500ms", "--keep-for", "100us"]);
    let head = server.does(&["head", "a"]);
    assert!(head.contains("ttlSeconds: 2\n") && head.contains("keepForSeconds: 0.001\n"), "{head}");
}

#[test]
fn paths_of_files_are_those_that_their_writers_mean() {
    let home = tempfile::tempdir().expect("a directory");
    let elsewhere = tempfile::tempdir().expect("a directory");
    let server = Server::in_memory(&[]);
    server.does(&["create", "a", "--data", "one"]);
    let read = |out: &str| {
        let mut read = server.command(&["read", "a", "-o", out]);
        read.env("HOME", home.path()).current_dir(elsewhere.path()).output().expect("it runs")
    };
    let absolute = format!("\"{}/quoted\"", home.path().display());
    for (written, name) in [("~/tilde", "tilde"), ("$HOME/home", "home"), (&*absolute, "quoted")] {
        assert!(read(written).status.success(), "{written}");
        let found = fs::read_to_string(home.path().join(name));
        assert_eq!(found.expect("the file"), "one\n", "{written}");
    }
    let said = text(&read("$DATA/x").stderr);
    assert!(said.contains("--out") && said.contains("write the full path"), "{said}");
    assert_eq!(fs::read_dir(elsewhere.path()).expect("a directory").count(), 0);
}

#[test]
fn the_data_directory_of_an_env_file_is_the_one_that_is_meant() {
    let home = tempfile::tempdir().expect("a directory");
    let elsewhere = tempfile::tempdir().expect("a directory");
    let start = |data_dir: &str| {
        let mut server = Command::new(BINARY);
        server.args(["--listen", "127.0.0.1:0", "--log-level", "warn"]).stdout(Stdio::piped());
        server.env("STREAMKEEPER_DATA_DIR", data_dir).env("HOME", home.path());
        let mut server = Started(server.current_dir(elsewhere.path()).spawn().expect("it starts"));
        let mut out = BufReader::new(server.0.stdout.take().expect("its output"));
        let mut line = String::new();
        out.read_line(&mut line).expect("a line");
        line
    };
    let quoted = format!("\"{}/quoted\"\r", home.path().display());
    for (written, name) in [(&*quoted, "quoted"), ("~/tilde", "tilde")] {
        let said = start(written);
        let dir = home.path().join(name);
        assert!(said.contains(&format!("log in {})", dir.display())), "{said}");
        assert!(Path::new(&dir).join("FORMAT").exists());
    }
    assert_eq!(fs::read_dir(elsewhere.path()).expect("a directory").count(), 0);
}

#[test]
fn a_value_that_is_refused_is_refused_with_the_accepted_form() {
    let server = Server::in_memory(&[]);
    for (arguments, said) in [
        (&["read", "a", "-b", "x"][..], "--bytes <SIZE>': expected a size, such as"),
        (&["create", "a", "--max-bytes", "1.5XB"], "--max-bytes <SIZE>': expected a size, such as"),
        (&["create", "a", "--ttl", "10"], "--ttl <TIME>': expected a time, such as"),
        (&["read", "a", "-o", ""], "--out <FILE>': expected a path"),
    ] {
        let refused = server.run(arguments);
        assert_eq!(refused.status.code(), Some(2), "{arguments:?}");
        assert!(text(&refused.stderr).contains(said), "{}", text(&refused.stderr));
    }
    server.does(&["create", "a", "--ttl", "\"90s\""]);
    assert!(server.does(&["head", "a"]).contains("ttlSeconds: 90\n"));
}

#[test]
fn a_long_list_has_size_messages_and_creation() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "a b", "-t", "text/plain", "--data", "hello"]);
    let listed = server.does(&["ls", "-l"]);
    let words: Vec<&str> = listed.split_whitespace().collect();
    let [_, "B", "1", created, "a", "b"] = words[..] else { panic!("{listed}") };
    assert!(created.ends_with('Z'), "{listed}");
}
