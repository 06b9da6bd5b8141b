//! Without any flag, a command neither removes nor reveals more than it was asked to.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use futures::StreamExt;
use streamkeeper_client::Client;

use crate::kit::Server;
use crate::kit::client::{command, succeeded, text};
use crate::kit::proxy::Proxy;

fn with_streams(names: &[&str]) -> Server {
    let server = Server::in_memory(&[]);
    for name in names {
        server.does(&["create", name, "--json", "--data", r#"[{"n":10},{"n":20}]"#]);
    }
    server
}

#[test]
fn a_prefix_that_removes_data_ends_at_a_boundary() {
    let server = with_streams(&["users/1/a", "users/12/a", "users/2/a"]);
    let url = format!("{}/v1/stream/users/1", server.url);
    let all = format!("{}/v1/stream/", server.url);
    for (prefix, cause) in
        [("users/1", "`/` or `*`"), (&url, "`/` or `*`"), ("*", "all names"), (&all, "all names")]
    {
        for verb in [["delete", "--yes"], ["erase", "--deleted"]] {
            let refused = server.run(&[&verb[..], &["--prefix", prefix]].concat());
            let said = text(&refused.stderr);
            assert!(refused.status.code() == Some(2) && said.contains(cause), "{prefix}: {said}");
        }
    }
    for (prefix, left) in [("users/1/", "users/12/a\nusers/2/a\n"), ("users/1*", "users/2/a\n")] {
        server.does(&["delete", "--yes", "--prefix", prefix]);
        server.does(&["erase", "--deleted", "--prefix", prefix]);
        assert_eq!(server.does(&["list"]), left);
    }
}

#[test]
fn the_prefix_of_an_export_ends_at_a_boundary() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().to_str().unwrap();
    let server = Server::start(&["--data-dir", data]);
    for name in ["users/ada/a", "users/adam/a", "users/bob/a"] {
        server.does(&["create", name]);
    }
    let check = |source: &str| {
        let export = |prefix| command("", &["log", "export", source, "--prefix", prefix]);
        for (prefix, cause) in [
            ("users/ada", "`/` or `*`"),
            ("users/*/", "no wildcard"),
            ("", "all names"),
            ("*", "all names"),
            ("/", "all names"),
        ] {
            let refused = export(prefix).output().unwrap();
            assert_eq!((refused.status.code(), &*refused.stdout), (Some(2), &b""[..]), "{prefix}");
            assert!(text(&refused.stderr).contains(cause), "{prefix}: {refused:?}");
        }
        for (prefix, expected) in [
            ("users/ada/", [true, false, false]),
            ("/users/ada/", [true, false, false]),
            ("users/ada*", [true, true, false]),
        ] {
            let lines = succeeded(&mut export(prefix));
            assert_eq!(["/ada/", "/adam/", "/bob/"].map(|user| lines.contains(user)), expected);
        }
    };
    check(&server.url);
    drop(server);
    check(data);
}

#[test]
fn a_proxy_that_drops_parameters_widens_no_command() {
    let server = with_streams(&["a", "users/one/", "users/one/a", "users/two/a"]);
    server.does(&["sub", "create", "other", "--pattern", "x/*", "--wake-stream", "a"]);
    let proxy = Proxy::start(&server.url);
    proxy.keep_only(&["offset", "live", "cursor"]);
    for line in [
        "delete --prefix users/one/ --yes",
        "delete --prefix users/o* --yes",
        "erase a --where n=10",
        "list users/one/",
        "list URL/v1/stream/users/one/",
        "tail --prefix URL/v1/stream/users/one/",
        "list --after users/one/a",
        "sub list mine",
        "tail --prefix users/one/",
        "tail users/one/a users/two/a",
        "log export URL --prefix users/one/",
    ] {
        let line = line.replace("URL", &proxy.origin);
        let output = command(&proxy.origin, &line.split(' ').collect::<Vec<_>>()).output().unwrap();
        assert!(!output.status.success() && output.stdout.is_empty(), "{line}: {output:?}");
    }
    assert_eq!(server.does(&["list"]), "a\nusers/one/\nusers/one/a\nusers/two/a\n");
    assert_eq!(server.does(&["read", "a"]), "{\"n\":10}\n{\"n\":20}\n");
}

#[test]
fn a_time_can_start_a_read_but_cannot_end_data() {
    let server = with_streams(&["a"]);
    for line in [&["read", "a", "--until"][..], &["fork", "a", "b", "--at"]] {
        let refused = server.run(&[line, &["@2100-01-01T00:00:00Z"]].concat());
        assert_eq!((refused.status.code(), &*refused.stdout), (Some(2), &b""[..]), "{refused:?}");
        assert!(text(&refused.stderr).contains("message:N"), "{refused:?}");
    }
    assert_eq!(server.does(&["list"]), "a\n");
    let first = ["read", "a", "--from", "@2001-01-01T00:00:00Z", "--until", "message:1"];
    assert_eq!(server.does(&first), "{\"n\":10}\n");
}

#[test]
fn a_follower_behind_a_proxy_that_drops_the_query_repeats_nothing() {
    let server = Server::in_memory(&[]);
    server.does(&["create", "log", "--data", "once"]);
    let proxy = Proxy::start(&server.url);
    proxy.keep_only(&[]);
    let output = command(&proxy.origin, &["read", "-f", "log"]).output().unwrap();
    assert_eq!(text(&output.stdout), "once\n");
    assert!(text(&output.stderr).contains("dropped the query"), "{output:?}");
}

#[test]
fn only_the_owner_can_read_a_file_with_messages() {
    let server = with_streams(&["a"]);
    let home = tempfile::tempdir().unwrap();
    fs::write(home.path().join("replaced"), "").unwrap();
    for (file, line) in [
        ("export", &["log", "export", &server.url, "-o"][..]),
        ("replaced", &["log", "export", &server.url, "--force", "-o"]),
        ("read", &["read", "a", "-o"]),
    ] {
        succeeded(server.command(line).arg(file).current_dir(home.path()));
        let mode = fs::metadata(home.path().join(file)).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{file}");
    }
}

#[test]
fn tail_from_a_position_fails_if_messages_after_it_were_trimmed() {
    let server = with_streams(&["a", "b"]);
    let (of_one, of_many) = tokio::runtime::Runtime::new().unwrap().block_on(async {
        let client = Client::new(format!("{}/v1/stream", server.url)).unwrap();
        let mut both = client.follow_many("now").stream("a").stream("b");
        let of_many = both.next().await.unwrap().unwrap().next_offset;
        (client.stream("a").head().await.unwrap().next_offset.to_string(), of_many.to_string())
    });
    server.takes(&["append", "a"], b"30\n40\n");
    server.does(&["trim", "a", "--before", "now-1"]);
    for line in [&["tail", "a", "--from", &of_one][..], &["tail", "a", "b", "--from", &of_many]] {
        let refused = server.run(line);
        assert_eq!((refused.status.code(), &*refused.stdout), (Some(3), &b""[..]), "{refused:?}");
        assert!(text(&refused.stderr).contains("--skip-ahead"), "{refused:?}");
        assert!(server.does(&[line, &["--skip-ahead"]].concat()).ends_with("40\n"));
    }
    assert_eq!(server.does(&["tail", "a", "--from", "-1"]), "40\n");
}

#[test]
fn the_export_of_a_prefix_contains_no_source_outside_it() {
    let home = tempfile::tempdir().unwrap();
    let data = home.path().join("data").display().to_string();
    let file = home.path().join("ada.jsonl").display().to_string();
    let server = Server::start(&["--data-dir", &data]);
    server.does(&["create", "bob/chat", "--data", "shared"]);
    server.does(&["fork", "bob/chat", "bob/draft"]);
    server.does(&["fork", "bob/draft", "ada/copy"]);
    server.does(&["append", "bob/chat", "secret"]);
    server.does(&["delete", "bob/chat"]);
    let export = |source: &str, prefix, more: &[&str]| {
        let mut export = command("", &["log", "export", source, "--prefix", prefix]);
        export.args(more);
        export
    };
    let of_url = succeeded(&mut export(&server.url, "ada/", &[]));
    assert!(of_url.contains("ada/copy") && !of_url.contains("bob/"), "{of_url}");
    let needless = export(&server.url, "ada/", &["--with-sources"]).output().unwrap();
    assert_eq!(needless.status.code(), Some(2));
    drop(server);

    for output in ["-", &file] {
        let refused = export(&data, "ada/", &["-o", output]).output().unwrap();
        let said = text(&refused.stderr);
        assert_eq!((refused.status.code(), &*refused.stdout), (Some(1), &b""[..]), "{said}");
        for expected in ["`bob/chat`", "--with-sources", "from the URL"] {
            assert!(said.contains(expected), "{said}");
        }
        assert_eq!(fs::read_dir(home.path()).unwrap().count(), 1);
    }
    assert!(succeeded(&mut export(&data, "ada/", &["--with-sources"])).contains("bob/chat"));
    assert!(succeeded(&mut export(&data, "bob/", &[])).contains("bob/draft"));
}

#[test]
fn sub_create_says_when_from_has_had_no_effect() {
    let server = with_streams(&["in/a"]);
    let create = ["sub", "create", "s", "--pattern", "in/*"];
    let from = |start| server.takes(&[&create[..], &["--from", start]].concat(), b"");
    assert_eq!(from("now"), "");
    assert!(from("-1").contains("--from -1 has had no effect"));
    assert_eq!(server.takes(&create, b""), "");
}

#[test]
fn sub_create_refuses_from_on_a_server_without_holds() {
    let server = Server::in_memory(&[]);
    let proxy = Proxy::start(&server.url);
    let create = |id| {
        command(&proxy.origin, &["sub", "create", id, "--pattern", "in/*", "--wake-stream", "w"])
    };
    let assert_refused = || {
        let refused = create("s").args(["--from", "-1"]).output().unwrap();
        let said = text(&refused.stderr);
        assert!(refused.status.code() == Some(1) && said.contains("omit --from"), "{said}");
    };
    // The response of the protocol's reference server.
    let missing = r#"{"error":{"code":"SUBSCRIPTION_NOT_FOUND"}}"#;
    let missing = ("404 Not Found", "application/json", missing);
    proxy.set(move |head| head.starts_with("GET").then_some(missing));
    assert_refused();
    proxy.set(|_| None);
    proxy.drop_header("stream-extensions");
    assert_refused();
    assert_eq!(server.run(&["sub", "show", "s"]).status.code(), Some(3));
    assert_eq!(server.does(&["list"]), "");
    succeeded(&mut create("s"));
    assert_refused();

    // A gateway that answers preflights itself hides nothing.
    proxy.set(|head| head.starts_with("OPTIONS").then_some(("200 OK", "text/plain", "")));
    succeeded(create("t").args(["--from", "-1"]));
}
