//! Tests of retention rules through the binary, and of the reload of rules, policies and quotas.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

use std::process::Command;

use serde_json::json;
use tempfile::NamedTempFile;

use crate::kit::BINARY;
use crate::operators::ask;
use crate::supervision::{OperatedServer, assert_fails, eventually};

/// A server with a configuration file, which is empty at first.
struct Configured {
    operated: OperatedServer,
    file: NamedTempFile,
}

impl Configured {
    fn start(streams: &[&str]) -> Self {
        let file = NamedTempFile::new().unwrap();
        let flags = ["--admin-actions", "--config", file.path().to_str().unwrap()];
        Self { operated: OperatedServer::start(&flags, streams), file }
    }

    /// Replaces the configuration, and returns the response to the reload.
    fn reload(&self, configuration: &str) -> String {
        std::fs::write(self.file.path(), configuration).unwrap();
        ask(&self.operated.admin, "POST /v1/admin/reload", "").1
    }

    fn ask(&self, method: &str, stream: &str, body: &str) -> (u16, String) {
        ask(&self.operated.server.url, &format!("{method} /v1/stream/{stream}"), body)
    }
}

#[test]
fn an_operator_previews_a_rule_reloads_it_and_sees_its_limits() {
    let server = Configured::start(&["logs/a", "other"]);
    let operated = &server.operated;
    assert_eq!(server.ask("POST", "logs/a", "second").0, 204);
    assert_eq!(
        operated.does(&["retention", "preview", "max-messages=1:logs/"]),
        "EFFECT  MESSAGES  SIZE  STREAM\n\
         trim    1         6 B   logs/a\n\
         max-messages=1:logs/ applies to 1 stream with 12 B\n\
         it would trim 1 and delete 0 of them, and remove 1 message with 6 B\n"
    );
    assert_eq!(
        operated.json(&["retention", "preview", "delete-after=1ms:*"])["deleted_streams"],
        2
    );

    let report = server.reload(r#"retention-rule = ["max-messages=1,max-age=720h:logs/"]"#);
    assert!(report.contains(r#"{"reloaded":["retention-rule"],"failed":[]"#), "{report}");
    assert_eq!(ask(&operated.admin, "POST /v1/admin/retention", "").0, 204);
    assert!(server.ask("GET", "logs/a", "").1.ends_with("\r\n\r\nsecond"));
    // The check that the reload has started may be the one that trims, and counts afterwards.
    eventually("the trim is counted", || {
        ask(&operated.admin, "GET /metrics", "")
            .1
            .contains("\nstreamkeeper_trimmed_bytes_total 6\n")
    });
    let head = server.ask("HEAD", "logs/a", "").1;
    assert!(head.contains("stream-retention-rule: max-age=30d,max-messages=1\r\n"), "{head}");
    assert!(!server.ask("HEAD", "other", "").1.contains("stream-retention-rule:"));
    assert_eq!(
        operated.does(&["retention", "show", "logs/a"]),
        "rule: max-age=30d,max-messages=1:logs/\n\
         LIMIT         VALUE  FROM\n\
         max-age       30d    rule\n\
         max-messages  1      rule\n"
    );
    assert_fails(&operated.run(&["retention", "show", "logs/b"]), 3, "logs/b");

    for wrong in [
        r#"["max-age=1s:other/", "max-age=1"]"#,
        r#""max-age=1s:a/ max-bytes=1:a/""#,
        r#""max-age=1s:log""#,
    ] {
        let report = server.reload(&format!("retention-rule = {wrong}"));
        assert!(report.contains(r#"{"reloaded":[]"#) && report.contains("--retention-rule"));
    }
    let rules = json!({ "rules": ["max-age=30d,max-messages=1:logs/"] });
    assert_eq!(operated.json(&["retention", "rules"]), rules, "a wrong value changes nothing");
    server.reload("retention-rule = []");
    assert_eq!(operated.does(&["retention", "rules"]), "");
}

#[test]
fn a_rule_without_a_prefix_is_refused_at_the_start() {
    let mut command = Command::new(BINARY);
    command.env_clear().env("STREAMKEEPER_RETENTION_RULE", "max-age=1d").args(["config", "check"]);
    let output = command.output().unwrap();
    assert_fails(&output, 2, "--retention-rule");
    assert_fails(&output, 2, ":* for all streams");
}

#[test]
fn a_reload_adds_raises_and_removes_a_quota() {
    let server = Configured::start(&["acme/1"]);
    assert!(server.reload(r#"quota = "streams=1:acme/""#).contains(r#""reloaded":["quota"]"#));
    assert_eq!(server.ask("PUT", "acme/2", "").0, 507);
    server.reload(r#"quota = "streams=2:acme/""#);
    assert_eq!(server.ask("PUT", "acme/2", "").0, 201);
    assert_eq!(server.ask("PUT", "acme/3", "").0, 507);
    server.reload("");
    assert_eq!(server.ask("PUT", "acme/3", "").0, 201);
}

#[test]
fn a_reloaded_restart_policy_applies_to_a_running_actor() {
    let server = Configured::start(&["strict/1"]);
    let report = server.reload(r#"restart-policy = "restarts=0,quarantine=0s:strict/""#);
    assert!(report.contains(r#""reloaded":["restart-policy"]"#), "{report}");
    server.operated.does(&["kill", "strict/1"]);
    eventually("the stream is quarantined until it is released", || {
        server.operated.does(&["ps", "--quarantined"]).contains("strict/1  released")
    });
}
