//! Tests every flag with all kinds of values: empty, zero, minimum, maximum, too large, and
//! invalid. Errors must name the flag, the value and the accepted forms. Accepted values must give
//! a consistent configuration.

use clap::{Arg, Args, Command, FromArgMatches};
use streamkeeper_server::ServerConfig;
use streamkeeper_server::config::file::{flags, is_switch};

/// A flag, its valid values, and its invalid values.
type Row = (&'static str, &'static [&'static str], &'static [&'static str]);

const HUGE: &str = "18446744073709551615";
const HUGE_TIME: &str = "18446744073709551615s";

/// Values for times that must not be zero.
const TIME: (&[&str], &[&str]) = (
    &["10ms", "1s", "2m 30s", "3650d"],
    &["", "0", "0s", "1", "9ms", "-1s", "soon", "3651d", HUGE_TIME],
);

/// Times of which zero has a meaning.
const TIME_OR_NONE: (&[&str], &[&str]) =
    (&["0s", "1ms", "3650d"], &["", "1", "-1s", "bedtime", "3651d", HUGE_TIME]);

/// The bounds and forms of flags. A flag without a row is only tested with [`PROBES`].
const ROWS: &[Row] = &[
    (
        "--listen",
        &["127.0.0.1:0", "[::1]:1", "localhost:4437", ":4437", "0.0.0.0:65535"],
        &["", "0", "1", "127.0.0.1", "127.0.0.1:65536", "localhost", "::1:80", "nonsense", ":x"],
    ),
    ("--listen-unix", &["/run/streamkeeper/socket", "0"], &[""]),
    ("--redirect-listen", &["127.0.0.1:0", ":80"], &["", "0", "127.0.0.1", "nonsense"]),
    ("--admin-listen", &["127.0.0.1:0", ":4438"], &["", "0", "127.0.0.1", "nonsense"]),
    ("--keys", &["keys.json", "/etc/streamkeeper/keys.json", "0"], &[""]),
    (
        "--anonymous",
        &["read:public/", "read,list:*", "read:a list:b", "*:*"],
        &["", "0", "read", "read:", ":a", "fly:a"],
    ),
    (
        "--jwt-grant",
        &["read:users/{sub}/", "read:a list:b", "read:{o.id}/"],
        &["", "0", "read:{sub}*", "read:{org}-{sub}/"],
    ),
    ("--jwt-issuer", &["https://issuer.example", "0"], &[""]),
    ("--jwt-audience", &["streams", "0"], &[""]),
    ("--jwks", &["https://issuer.example/jwks.json", "jwks.json"], &[""]),
    ("--max-append-rate", &["1KiB", "32GiB"], &["", "0", "1023", "33GiB", HUGE, "-1", "some"]),
    ("--max-live-readers", &["0", "10000000"], &["", "10000001", HUGE, "-1", "some"]),
    ("--max-stream-readers", &["0", "10000000"], &["", "10000001", HUGE, "-1", "some"]),
    ("--max-stream-bytes", &["0", "1", "1EiB"], &["", "2EiB", HUGE, "-1", "some"]),
    (
        "--quota",
        &["", "streams=1:a/", "bytes=1GiB:*", "streams=1,bytes=1:a  streams=2:b "],
        &["0", "a/", "streams=1", "streams=1:", "streams=-1:a", "rows=1:a"],
    ),
    (
        "--restart-policy",
        &["", "restarts=0", "then=stop:*", "restarts=1000000,period=1ms:a  quarantine=3650d:b "],
        &["0", "a/", "restarts=1000001", "restarts=1:", "period=0s", "then=retry", "retries=1"],
    ),
    (
        "--retention-rule",
        &["", "max-age=1ms:*", "max-messages=1,max-bytes=1:a/  delete-after=100y:b* "],
        &[
            "0",
            "a/",
            "max-age=1d",
            "max-age=1d:/",
            "max-age=1d:a",
            "max-age=101y:a/",
            "max-bytes=0:a/",
            "rows=1:a",
        ],
    ),
    ("--max-request-rate", &["1", "10000000"], &["", "0", "10000001", HUGE, "-1", "some"]),
    (
        "--max-connections-per-address",
        &["1", "10000000"],
        &["", "0", "10000001", HUGE, "-1", "one"],
    ),
    ("--max-connection-rate", &["1", "10000000"], &["", "0", "10000001", HUGE, "-1", "some"]),
    ("--config", &["streamkeeper.toml", "0"], &[""]),
    ("--tls-cert", &["cert.pem", "0"], &[""]),
    ("--tls-key", &["key.pem", "0"], &[""]),
    ("--tls-client-ca", &["ca.pem", "0"], &[""]),
    #[cfg(feature = "acme")]
    (
        "--acme-domain",
        &["streams.example", "a.example,b.example", "localhost"],
        &["", "*.example", "a..b", "a b", "127.0.0.1", "[::1]", "a.example:443", "https://a"],
    ),
    #[cfg(feature = "acme")]
    (
        "--acme-contact",
        &["ops@streams.example", "mailto:a@b,c@d"],
        &["", "0", "ops", "@streams.example", "ops@"],
    ),
    #[cfg(feature = "acme")]
    (
        "--acme-directory",
        &["https://127.0.0.1:14000/dir"],
        &["", "0", "letsencrypt", "http://127.0.0.1/dir", "ftp://a"],
    ),
    ("--max-connections", &["1", "10000000"], &["", "0", "10000001", HUGE, "-1", "all"]),
    ("--header-timeout", TIME.0, TIME.1),
    ("--keep-alive", TIME.0, TIME.1),
    ("--write-timeout", TIME.0, TIME.1),
    ("--min-rate", &["0", "1", "1KiB", "1GiB"], &["", "2GiB", HUGE, "-1", "fast"]),
    ("--max-head", &["8KiB", "16MiB"], &["", "0", "1", "8191", "17MiB", HUGE, "-1", "long"]),
    ("--http2-max-streams", &["2", "65536"], &["", "0", "1", "65537", HUGE, "-1", "many"]),
    ("--http2-ping-interval", TIME.0, TIME.1),
    ("--nats", &["nats://a:4222, nats://b:4222"], &[""]),
    ("--nats-credentials", &["nats.creds"], &[""]),
    ("--nats-ca", &["ca.pem"], &[""]),
    ("--nats-cert", &["nats.pem"], &[""]),
    ("--nats-key", &["nats.key"], &[""]),
    ("--cluster-ca", &["ca.pem"], &[""]),
    ("--nats-replicas", &["1", "5"], &["", "0", "6", HUGE, "-1", "all"]),
    ("--cluster-name", &["streamkeeper", "0"], &["", "a.b", "a b"]),
    (
        "--cluster-lease",
        &["1s", "3650d"],
        &["3651d", HUGE_TIME, "", "0s", "1", "999ms", "-1s", "soon"],
    ),
    ("--shards", &["1", "1024"], &["", "0", "1025", HUGE, "-1", "many"]),
    ("--node-name", &["n1"], &["", "n.1", "n 1"]),
    ("--advertise", &["http://10.0.0.1:4437"], &["", "0", "10.0.0.1:4437", "ftp://a"]),
    (
        "--archive",
        &["s3://bucket/a", "gs://bucket", "az://container/a/b", "file:///backup"],
        &["", "0", "bucket", "/backup", "http://bucket"],
    ),
    ("--archive-interval", &["100ms", "3650d"], &["", "0s", "99ms", "-1s", "soon"]),
    ("--archive-backlog", &["1MiB", "1EiB"], &["", "0", "1023KiB", "2EiB", HUGE, "-1", "some"]),
    ("--archive-replay", &["1MiB", "1EiB"], &["", "0", "1023KiB", "2EiB", HUGE, "-1", "some"]),
    ("--archive-history", &["1s", "3650d"], &["", "0s", "999ms", "-1s", "soon"]),
    ("--local-bytes", &["1MiB", "50GB"], &["", "0", "1023KiB", "2EiB", HUGE, "-1", "some"]),
    ("--archive-cache", &["8MiB", "1GiB"], &["", "0", "7MiB", "2EiB", HUGE, "-1", "some"]),
    ("--archive-reads", &["1", "256"], &["", "0", "257", HUGE, "-1", "many"]),
    ("--archive-max-lag", TIME_OR_NONE.0, TIME_OR_NONE.1),
    ("--storage", &["memory", "log", "jetstream"], &["", "0", "1", "paper"]),
    ("--data-dir", &["/tmp/x", "0", "1"], &[""]),
    (
        "--journal-segment-size",
        &["4KiB", "16GiB"],
        &["", "0", "1", "4095", "17GiB", HUGE, "-1", "large"],
    ),
    ("--journal-ahead", &["0", "1", "1GiB"], &["", "2GiB", HUGE, "-1", "far"]),
    ("--max-journal", &["4KiB", "1EiB"], &["", "0", "1", "2EiB", HUGE, "-1", "much"]),
    ("--read-cache", &["0", "1", "1EiB"], &["", "2EiB", HUGE, "-1", "some"]),
    ("--memory-limit", &["1KiB", "1EiB"], &["", "0", "1", "2EiB", HUGE, "-1", "lots"]),
    ("--page-size", &["1KiB", "1GiB"], &["", "2GiB", "0", "1", "1023", HUGE, "-1", "1 parsec"]),
    ("--max-compressed-page", &["0", "1", "1EiB"], &["", "2EiB", HUGE, "-1", "half"]),
    ("--long-poll-timeout", TIME.0, TIME.1),
    ("--sse-lifetime", TIME.0, TIME.1),
    ("--sse-keep-alive", TIME_OR_NONE.0, TIME_OR_NONE.1),
    (
        "--allow-host",
        &["streams.example", "*.example", "*", "0", "1", "a,b"],
        &["", "a:80", "http://a", "a b", "[::1]"],
    ),
    (
        "--cors-origin",
        &["*", "https://app.example", "http://localhost:3000,https://b"],
        &["", "0", "1", "app.example", "https://a/b", "https://a/", "javascript://x", "null"],
    ),
    ("--cache", &["public", "private"], &["", "0", "1", "shared"]),
    ("--max-body", &["1", "4294967295"], &["", "0", "4GiB", HUGE, "-1", "x"]),
    ("--body-timeout", TIME.0, TIME.1),
    ("--max-body-time", TIME.0, TIME.1),
    ("--max-pending", &["1025", "4294967295"], &["", "0", "1", "1024", "4GiB", HUGE, "-1", "?"]),
    (
        "--max-pending-per-stream",
        &["1025", "4294967295"],
        &["", "0", "1", "1024", "4GiB", HUGE, "-1", "1e9"],
    ),
    ("--memory", &["128MiB", "1EiB"], &["", "0", "127MiB", "2EiB", HUGE, "-1", "all"]),
    (
        "--max-outgoing",
        &["1048576", "4294967295"],
        &["", "0", "1", "1048575", "4GiB", HUGE, "-1", "much"],
    ),
    ("--tail-cache", &["0", "1", "4294967295"], &["", "4GiB", HUGE, "-1", "little"]),
    ("--live-append-idle", TIME_OR_NONE.0, TIME_OR_NONE.1),
    ("--max-live-appends", &["0", "1", "10000000"], &["", "10000001", HUGE, "-1", "all"]),
    ("--dormant-after", TIME_OR_NONE.0, TIME_OR_NONE.1),
    ("--max-awake-streams", &["1", "1000000000"], &["", "0", "1000000001", HUGE, "-1", "all"]),
    ("--retention-interval", TIME.0, TIME.1),
    ("--compaction-workers", &["1", "1024"], &["", "0", "1025", HUGE, "-1", "few"]),
    ("--shutdown-timeout", TIME_OR_NONE.0, TIME_OR_NONE.1),
    ("--shutdown-grace", TIME_OR_NONE.0, TIME_OR_NONE.1),
    ("--drain-delay", TIME_OR_NONE.0, TIME_OR_NONE.1),
    (
        "--base-path",
        &["/v1/stream", "/streams/,/v1/stream", "/"],
        &["", "0", "1", "streams", "/a b", "/a?b", "/healthz"],
    ),
    (
        "--public-url",
        &["https://streams.example", "http://localhost:80/deep/"],
        &["", "0", "1", "streams.example", "javascript://x", "https://a?b", "https://a b"],
    ),
    (
        "--webhook-key-lifetime",
        &["1h", "90d", "3650d"],
        &["3651d", HUGE_TIME, "", "0", "0s", "1", "59m", "-1s", "for ever"],
    ),
    ("--log-format", &["text", "json"], &["", "0", "1", "xml"]),
    (
        "--log-level",
        &["off", "info", "warn,streamkeeper=debug", "'debug'"],
        &["", "0", "loud", "=== nonsense", "info,loud"],
    ),
];

/// Values that every flag is given. It may accept or refuse them.
const PROBES: &[&str] = &["", "0", "1", "-1", "1s", "1KiB", HUGE, HUGE_TIME, "nonsense"];

fn command() -> Command {
    let command = ServerConfig::augment_args(Command::new("streamkeeper").no_binary_name(true));
    command.mut_args(|flag| flag.env(None::<&'static str>))
}

fn parse(flag: &str, value: &str) -> Result<ServerConfig, String> {
    let matches = command().try_get_matches_from([format!("{flag}={value}")]);
    let config = matches.and_then(|matches| ServerConfig::from_arg_matches(&matches));
    config.map_err(|error| error.to_string())
}

/// Whether an error names the flag, the value and the accepted forms.
fn explains(error: &str, flag: &str, value: &str) -> bool {
    let has_forms =
        ["expected", "possible values", "must end with"].iter().any(|it| error.contains(it));
    error.contains(flag) && error.contains(value) && has_forms
}

/// The names of the flags that meet a condition.
fn names(is_wanted: fn(&Arg) -> bool) -> Vec<String> {
    let command = command();
    let wanted = flags(&command).filter(|flag| is_wanted(flag));
    let names: Vec<_> = wanted.filter_map(|flag| Some(format!("--{}", flag.get_long()?))).collect();
    assert!(names.len() > 10, "only {names:?} were found");
    names
}

#[test]
fn every_flag_takes_what_it_can_and_refuses_the_rest_by_name() {
    let mut wrong = Vec::new();
    for (flag, taken, refused) in ROWS {
        for value in *taken {
            if let Err(error) = parse(flag, value) {
                wrong.push(format!("{flag}={value} is refused: {error}"));
            }
        }
        for value in *refused {
            match parse(flag, value) {
                Ok(_) => wrong.push(format!("{flag}={value} is taken")),
                Err(error) if explains(&error, flag, value) => {}
                Err(error) => {
                    wrong.push(format!("{flag}={value} is refused without a reason: {error}"))
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_flag_explains_its_refusals() {
    for flag in names(|flag| !is_switch(flag)) {
        for value in PROBES {
            if let Err(error) = parse(&flag, value) {
                assert!(explains(&error, &flag, value), "{flag}={value}: {error}");
            }
        }
    }
}

#[test]
fn a_switch_takes_no_value() {
    for flag in names(is_switch) {
        assert!(parse(&flag, "true").is_err());
        assert!(command().try_get_matches_from([flag]).is_ok());
    }
}
