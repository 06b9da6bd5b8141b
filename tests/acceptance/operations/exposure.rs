//! A server refuses to start if a missing, empty or removed setting would leave it unprotected.

use std::fs;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use streamkeeper_testkit::shared::start;
use streamkeeper_testkit::{Request, Stream, binary};

/// Runs the binary in a folder, until it ends by itself.
fn run(folder: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(binary::path().unwrap());
    command.current_dir(folder).args(arguments).envs(variables.iter().copied());
    command.stdin(Stdio::null()).output().unwrap()
}

/// The message with which `config check` and the server refuse these settings. Neither writes data.
fn refusal(arguments: &[&str], variables: &[(&str, &str)]) -> String {
    let folder = tempfile::tempdir().unwrap();
    // First, because a server that accepted the settings would not end.
    let checked = run(folder.path(), &[&["config", "check"], arguments].concat(), variables);
    assert!(!checked.status.success(), "{arguments:?} {variables:?} are accepted");
    let served = run(folder.path(), arguments, variables);
    assert_eq!(served.status.code(), checked.status.code());
    assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    String::from_utf8(served.stderr).unwrap()
}

#[test]
fn a_reachable_server_is_refused_and_both_printed_ways_out_work() {
    for flags in [
        ["--listen", ":0"],
        ["--listen", "0.0.0.0:0"],
        ["--public-url", "https://streams.example"],
        ["--allow-host", "*"],
        ["--admin-listen", ":0"],
    ] {
        let message = refusal(&flags, &[]);
        let commands = message.lines().filter_map(|line| line.trim().strip_prefix("streamkeeper "));
        let commands: Vec<&str> = commands.collect();
        assert_eq!(commands.len(), 3, "{message}");
        let folder = tempfile::tempdir().unwrap();
        for command in commands {
            let words: Vec<&str> = command.split(' ').map(|word| word.trim_matches('\'')).collect();
            let check = if words[0] == "key" { &[][..] } else { &["config", "check"] };
            assert!(words[0] == "key" || words.starts_with(&flags), "{command}");
            let output = run(folder.path(), &[check, &words].concat(), &[]);
            assert!(output.status.success(), "{command}: {output:?}");
        }
    }
}

#[test]
fn an_anonymous_grant_opens_only_its_own_listener() {
    let message = refusal(&["--admin-listen", ":0", "--anonymous", "*:*"], &[]);
    assert!(message.contains("--anonymous 'admin:*'"), "{message}");
    let message = refusal(&["--listen", ":0", "--anonymous", "admin:*"], &[]);
    assert!(message.contains("--anonymous '*:*'"), "{message}");
}

#[test]
fn the_socket_of_a_service_manager_counts_instead_of_listen() {
    let listener = TcpListener::bind("0.0.0.0:0").unwrap();
    let line = "exec 3<&0 0</dev/null; LISTEN_FDS=1 LISTEN_PID=$$ exec \"$@\"";
    let mut command = Command::new("bash");
    command.args(["-c", line, "bash"]).arg(binary::path().unwrap());
    // A server that accepted the socket would fail at this certificate.
    command.args(["--storage=memory", "--tls-cert=/missing", "--tls-key=/missing"]);
    let output = command.stdin(OwnedFd::from(listener)).output().unwrap();
    let message = String::from_utf8(output.stderr).unwrap();
    assert!(message.contains("the socket unit's address 0.0.0.0"), "{message}");
}

/// A proxy with its own login forwards the header that it has checked.
#[tokio::test]
async fn a_server_without_credentials_ignores_those_of_a_request() {
    for flags in [&[][..], &["--anonymous", "*:*"], &["--max-request-rate", "1000"]] {
        let server = start(flags);
        let stream = Stream::create(server.address(), "text/plain").await;
        stream
            .send(&stream.post("x").header("Authorization", "Bearer of-the-proxy"))
            .await
            .expect(204);
    }
    let server = start(&["--anonymous", "read:*"]);
    let stream = Stream::fresh(server.address(), "text/plain");
    let put = Request::new("PUT", &stream.path).header("Authorization", "Bearer of-the-proxy");
    assert_eq!(stream.send(&put).await.status, 401);
}

#[test]
fn empty_credentials_are_refused_in_every_source() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.toml");
    for (name, variable) in [("keys", "STREAMKEEPER_KEYS"), ("jwks", "STREAMKEEPER_JWKS")] {
        fs::write(&file, format!("{name} = ''")).unwrap();
        assert!(refusal(&["--config", file.to_str().unwrap()], &[]).contains(name));
        assert!(refusal(&[&format!("--{name}=")], &[]).contains(name));
        for empty in ["", " ", "''"] {
            let message = refusal(&[], &[(variable, empty)]);
            assert!(message.to_lowercase().contains(name), "{message}");
        }
    }
}

#[test]
fn tokens_need_a_source_of_grants() {
    let message = refusal(&["--jwt-issuer=a", "--jwt-audience=b", "--jwks=jwks.json"], &[]);
    assert!(
        message.contains("--jwt-grant ") && message.contains("--jwt-token-grants"),
        "{message}"
    );
    assert!(refusal(&["--jwt-token-grants"], &[]).contains("needs --jwt-issuer"));
}

#[test]
fn a_removed_setting_is_refused_with_its_step_in_every_source() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("server.toml");
    for (name, step) in [("jwt-grant-only", "--jwt-token-grants"), ("no-batch", "--confined")] {
        let key = name.replace('-', "_");
        let variable = format!("STREAMKEEPER_{}", key.to_uppercase());
        fs::write(&file, format!("{key} = true")).unwrap();
        for message in [
            refusal(&[&format!("--{name}")], &[]),
            refusal(&[&format!("--{name}=true")], &[]),
            refusal(&["--config", file.to_str().unwrap()], &[]),
            refusal(&[], &[(&variable, "true")]),
        ] {
            assert!(message.contains("was removed") && message.contains(step), "{message}");
        }
        // The variable does not concern other commands.
        let create = ["key", "create", "--grant", "read:*"];
        assert!(run(folder.path(), &create, &[(&variable, "true")]).status.success());
    }
}
