//! The configuration file: flags override variables, which override the file, which overrides the
//! defaults. Errors are reported with the file and the key.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use clap::{Args, FromArgMatches};
use streamkeeper_server::ServerConfig;
use streamkeeper_server::config::file::load;
use tempfile::TempDir;

fn run(args: &[&str], variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_streamkeeper"));
    command.env_clear().args(args).envs(variables.iter().copied()).output().unwrap()
}

fn file(text: &str) -> (TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("streamkeeper.toml");
    fs::write(&path, text).unwrap();
    let path = path.to_str().unwrap().to_owned();
    (dir, path)
}

fn shown(args: &[&str], variables: &[(&str, &str)]) -> String {
    let output = run(&[&["config", "show"], args].concat(), variables);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

fn refused(text: &str) -> String {
    let (_dir, path) = file(text);
    let output = run(&["config", "check", "--config", &path], &[]);
    assert!(!output.status.success(), "{text} is taken");
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains(&path), "{error} does not name the file");
    error
}

#[test]
fn flags_come_before_variables_before_the_file_before_defaults() {
    let (_dir, path) = file(
        "page-size = \"2MiB\"\nlong-poll-timeout = \"7s\"\nmax_body = \"3MiB\"\nconceal = true\nanonymous = [\"read:a/\", \"list:*\"]\n",
    );
    let variables = [("STREAMKEEPER_LONG_POLL_TIMEOUT", "8s"), ("STREAMKEEPER_MAX_BODY", "4MiB")];
    let text = shown(&["--config", &path, "--max-body", "5MiB"], &variables);
    for line in [
        "page-size = \"2MiB\" # file",
        "long-poll-timeout = \"8s\" # STREAMKEEPER_LONG_POLL_TIMEOUT",
        "max-body = \"5MiB\" # --max-body",
        "conceal = true # file",
        "no-listing = false # default",
        "anonymous = [\"read:a/\", \"list:*\"] # file",
        "sse-lifetime = \"60s\" # default",
        "# keys is not set",
    ] {
        assert!(text.lines().any(|shown| shown == line), "{line} is not in\n{text}");
    }
    // The file may be named by its variable, and what is shown is a file again.
    let text = shown(&[], &[("STREAMKEEPER_CONFIG", &path)]);
    assert!(text.contains("page-size = \"2MiB\" # file"), "{text}");
    let (_dir, path) = file(&text);
    assert!(shown(&["--config", &path], &[]).contains("page-size = \"2MiB\" # file"));
}

#[test]
fn a_server_starts_with_the_file() {
    let (_dir, path) = file("listen = \"127.0.0.1:1\"\nstorage = \"paper\"\n");
    for args in [&["--config", &path][..], &["serve", "--config", &path]] {
        let output = run(args, &[]);
        let error = String::from_utf8(output.stderr).unwrap();
        assert!(
            !output.status.success() && error.contains("paper") && error.contains(&path),
            "{error}"
        );
    }
}

#[test]
fn errors_name_the_file_and_the_key() {
    assert!(refused("page-sise = 1").contains("did you mean `page-size`?"));
    assert!(refused("config = \"a\"").contains("`config` is no key"));
    for (key, meant) in [
        ("port", "listen"),
        ("PORT", "listen"),
        ("STREAMKEEPER_MAX_BODY", "max-body"),
        ("key", "keys"),
        ("cors", "cors-origin"),
        ("tls.cert", "tls-cert"),
    ] {
        let error = refused(&format!("{key} = 1"));
        assert!(error.contains(&format!("did you mean `{meant}`?")), "{error}");
    }
    for key in ["something-else", "a", "size2"] {
        let error = refused(&format!("{key} = 1"));
        assert!(!error.contains("did you mean") && error.contains("serve --help"), "{error}");
    }
    let error = refused("page-size = \"1 parsec\"");
    assert!(error.contains("--page-size") && error.contains("1 parsec"), "{error}");
    assert!(refused("conceal = \"yes\"").contains("true or false"));
    assert!(refused("page-size = 1.5").contains("`page-size`"));
    assert!(refused("[limits]\npage-size = 1").contains("`limits` is no key"));
    assert!(refused("page-size = ").contains("line 1"));
    let missing = run(&["--config", "/nonexistent/streamkeeper.toml"], &[]);
    assert!(String::from_utf8(missing.stderr).unwrap().contains("/nonexistent/streamkeeper.toml"));
    // Contradictions are found too.
    let (_dir, path) = file("tls-cert = \"a.pem\"\n");
    let output = run(&["config", "check", "--config", &path], &[]);
    assert!(String::from_utf8(output.stderr).unwrap().contains("--tls-key"));
}

#[test]
fn the_example_has_every_key_and_is_valid() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../deploy/streamkeeper.toml");
    let text = fs::read_to_string(&path).unwrap();
    let output = run(&["config", "check", "--config", path.to_str().unwrap()], &[]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    // With what stands in comments it is valid as well, key by key.
    let all = shown(&[], &[]);
    let keys =
        all.lines().filter_map(|line| line.trim_start_matches("# ").split([' ', '=']).next());
    for key in keys.filter(|key| *key != "config") {
        let line = text
            .lines()
            .find(|line| line.trim_start_matches("# ").starts_with(&format!("{key} = ")));
        let line = line.unwrap_or_else(|| panic!("deploy/streamkeeper.toml lacks {key}"));
        let (_dir, single) = file(line.trim_start_matches("# "));
        // Its files need not be there.
        let output = run(&["config", "show", "--config", &single], &[]);
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        // Some belong together, which is no error of the value.
        assert!(
            output.status.success() || error.contains("belong together") || error.contains("needs"),
            "{line}: {error}"
        );
    }
}

#[test]
fn a_shown_configuration_can_be_read_whatever_characters_it_has() {
    let line =
        |text: &str| text.lines().find(|line| line.starts_with("data-dir")).unwrap().to_owned();
    let text = shown(&["--data-dir", "a\u{301}\u{200b}\u{1b}\u{7f}\"\\z"], &[]);
    let (_dir, path) = file(&line(&text));
    let again = shown(&["--config", &path], &[]);
    assert_eq!(line(&again), line(&text).replace("# --data-dir", "# file"));
}

#[test]
fn a_file_that_is_not_there_is_told_with_its_flag() {
    let output = run(&["--config", "/no/such/file"], &[]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2), "{error}");
    assert!(error.contains("--config /no/such/file"), "{error}");
}

#[test]
fn a_configuration_with_which_no_server_starts_is_not_valid() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name).to_str().unwrap().to_owned();
    let empty = path("empty");
    fs::write(&empty, "").unwrap();
    let missing = path("missing/file");
    let data = path("data");
    for (args, said) in [
        (&["--tls-cert", &missing, "--tls-key", &missing][..], "--tls-"),
        (&["--tls-cert", &empty, "--tls-key", &empty], "--tls-"),
        (&["--keys", &missing], "--keys"),
        (&["--keys", &empty], "--keys"),
        (
            &["--jwks", &missing, "--jwt-issuer", "a", "--jwt-audience", "b", "--jwt-token-grants"],
            "--jwks",
        ),
        (&["--data-dir", &empty], "--data-dir"),
        (&["--listen-unix", &missing], "--listen-unix"),
        (&["--listen", "nowhere.invalid:4437"], "--listen"),
        (&["--storage", "jetstream", "--nats-skip-sync-check", "--nats-ca", &missing], "--nats-ca"),
    ] {
        let args = [&["config", "check", "--data-dir", &data], args].concat();
        let args: Vec<&str> = match args.iter().filter(|arg| **arg == "--data-dir").count() {
            1 => args,
            _ => [&args[..2], &args[4..]].concat(),
        };
        let output = run(&args, &[]);
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{args:?}: {error}");
        assert!(error.contains(said), "{args:?}: {error}");
    }
    // It is not made by a check, and a port that is in use may be that of the server that runs.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap().to_string();
    let output = run(&["config", "check", "--data-dir", &data, "--listen", &address], &[]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(!Path::new(&data).exists());
}

/// Whether `config check` accepts some flags, and what it says.
fn check(flags: &str, variables: &[(&str, &str)]) -> (bool, String) {
    let args: Vec<&str> = ["config", "check"].into_iter().chain(flags.split_whitespace()).collect();
    let output = run(&args, variables);
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn a_setting_of_the_cluster_is_refused_with_another_storage() {
    let (_dir, path) = file("nats = 'nats://127.0.0.1:4222'");
    for (flags, variables) in [
        ("--nats nats://127.0.0.1:4222", &[][..]),
        (&format!("--config {path}"), &[]),
        ("", &[("STREAMKEEPER_NATS", "nats://secret@localhost")]),
        ("--nats-monitor http://localhost:8222 --storage memory", &[]),
        ("--nats-credentials nats.creds", &[]),
        ("--nats-skip-sync-check", &[]),
        ("--advertise http://localhost:1", &[]),
        ("--cluster-redirect", &[]),
    ] {
        let (is_valid, said) = check(flags, variables);
        assert!(!is_valid && said.contains("needs --storage jetstream"), "{flags}: {said}");
        assert!(!said.contains("secret"), "{said}");
    }
    let node = "--storage jetstream --nats localhost --nats-skip-sync-check --node-name n1";
    assert_eq!(check(node, &[("STREAMKEEPER_DATA_DIR", "/data")]), (true, String::new()));
}

#[test]
fn a_setting_that_others_leave_without_effect_causes_a_warning() {
    let jetstream = "--storage jetstream --nats-skip-sync-check";
    for (setting, useless, useful) in [
        ("--data-dir here", "--storage memory", ""),
        ("--max-journal 1GiB", jetstream, ""),
        ("--read-cache 1MiB", "--storage memory", jetstream),
        ("--memory-limit 1MiB", "", "--storage memory"),
        ("--cluster-name other", "", jetstream),
        ("--cluster-lease 5s", jetstream, &format!("{jetstream} --node-name n1")),
        ("--archive-history 7d", "", "--archive file:///archive"),
        ("--acme-contact ops@streams.example", "", "--acme-domain streams.example"),
        ("--admin-actions", "", "--admin-listen 127.0.0.1:0"),
        ("--trust-forwarded --anonymous *:*", "--public-url https://streams.example", ""),
    ] {
        let warning = format!("{} has no effect", setting.split(' ').next().unwrap());
        let (is_valid, said) = check(&format!("{setting} {useless}"), &[]);
        assert!(is_valid && said.contains(&warning), "{setting}: {said}");
        let (is_valid, said) = check(&format!("{setting} {useful}"), &[]);
        assert!(is_valid && !said.contains("no effect"), "{setting}: {said}");
    }
    let (_dir, defaults) = file(&shown(&[], &[]));
    assert_eq!(check(&format!("--config {defaults}"), &[]), (true, String::new()));
}

#[test]
fn an_unknown_variable_causes_a_warning() {
    let output =
        run(&["config", "check", "--storage", "memory"], &[("STREAMKEEPER_DATADIR", "/data")]);
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{said}");
    let warning = "STREAMKEEPER_DATADIR has no effect; did you mean STREAMKEEPER_DATA_DIR?";
    assert!(said.contains(warning), "{said}");
}

#[test]
fn a_variable_that_overrides_another_value_in_the_file_causes_one_warning_without_values() {
    for (key, in_file, in_variable, warnings) in [
        ("admin-listen", r#"":4438""#, "127.0.0.1:4438", 1),
        ("nats", r#""nats://old-secret@localhost""#, "nats://new-secret@localhost", 1),
        ("data-dir", r#""here""#, "there", 1),
        ("access-log", "true", "false", 1),
        ("access-log", "true", "true", 0),
        ("max-body", "1000", " '1000' ", 0),
        ("max-body", "1000", "", 0),
    ] {
        let (_dir, path) = file(&format!("{key} = {in_file}"));
        let variable = format!("STREAMKEEPER_{}", key.replace('-', "_").to_uppercase());
        let args = ["config", "check", "--storage", "memory", "--config", &path];
        let said = String::from_utf8(run(&args, &[(&variable, in_variable)]).stderr).unwrap();
        let warning = format!("`{key}` in the configuration file");
        assert_eq!(said.matches(&warning).count(), warnings, "{key}: {said}");
        assert_eq!(said.contains(&variable), warnings == 1, "{key}: {said}");
        assert!(!said.contains("-secret"), "{said}");
    }
}

#[test]
fn a_file_is_read_however_it_was_saved() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("streamkeeper.toml");
    let text = "\u{feff}max-body = \"2MiB\"\r\ndata-dir = \"~/streams\"\r\n";
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        fs::write(&path, bytes).unwrap();
        let text = shown(&["--config", path.to_str().unwrap()], &[("HOME", "/home/ann")]);
        assert!(text.contains("max-body = \"2MiB\" # file"), "{text}");
    }
    fs::write(&path, b"# caf\xe9\n").unwrap();
    let output = run(&["config", "check", "--config", path.to_str().unwrap()], &[]);
    let error = String::from_utf8(output.stderr).unwrap();
    assert!(error.contains("save it as UTF-8"), "{error}");
}

#[test]
fn quotas_that_would_limit_nothing_are_refused() {
    for text in ["streams=2:acme/,streams=1:b/", "streams=2:acme/;streams=1:b/"] {
        assert!(refused(&format!("quota = {text:?}")).contains("a space separates two quotas"));
    }
}

/// The configuration with which a server would run.
fn in_effect(path: &str) -> ServerConfig {
    let command = ServerConfig::augment_args(clap::Command::new("streamkeeper"));
    let command = command.mut_args(|flag| flag.env(None::<&str>));
    let loaded = load(command, ["streamkeeper", "--config", path].map(Into::into)).unwrap();
    ServerConfig::from_arg_matches(&loaded.matches).unwrap()
}

#[test]
fn a_server_on_the_shown_configuration_equals_the_original() {
    let sample = include_str!("../../../../deploy/streamkeeper.toml").lines();
    let sample = sample.filter_map(|line| line.strip_prefix("# ")?.split_once(" = "));
    let sample: Vec<_> = sample.filter(|(key, _)| !key.contains(' ')).collect();
    assert!(sample.len() > 100, "only {sample:?} were found");
    // Some settings exclude each other, so it takes two servers to use them all.
    let all_but = |excluded: &[&str]| {
        let used = sample.iter().filter(|(key, _)| !excluded.contains(key));
        used.map(|(key, value)| format!("{key} = {value}\n")).collect::<Vec<_>>().concat()
    };
    let node = all_but(&["archive", "local-bytes", "acme-domain", "acme-contact"]);
    let mut excluded = vec!["tls-cert", "tls-key", "tls-client-ca"];
    excluded.extend(["node-name", "advertise", "cluster-ca"]);
    excluded.extend(sample.iter().map(|(key, _)| *key).filter(|key| key.starts_with("nats")));
    for original in [
        "",
        &all_but(&excluded),
        &node.replace("\"log\"", "\"jetstream\"").replace("\"http://", "\"https://"),
        "memory = '128MiB'\nconceal = true\nbase-path = []\narchive = 'file:///home/ann@work/a'",
    ] {
        let (_dir, path) = file(original);
        let expected = format!("{:#?}", in_effect(&path));
        fs::write(&path, shown(&["--config", &path], &[])).unwrap();
        let found = format!("{:#?}", in_effect(&path));
        expected
            .lines()
            .zip(found.lines())
            .for_each(|(expected, found)| assert_eq!(found, expected));
    }
}
