//! Each warning of `/readyz` raises an alert, and a healthy server raises none.

use std::fs;

use serde_json::{Value, json};
use streamkeeper_testkit::rig::{self, Signal, Tool};
use streamkeeper_testkit::{DEADLINE, Server, eventually};

use super::monitoring::{ALERTS, scrape};
use super::{root, run};

/// Warnings that a more specific alert reports, with the values that accompany them. Every other
/// warning must raise an alert by itself.
const MEASURED: &[(&str, &str)] = &[
    ("archive_behind", "streamkeeper_archive_lag_seconds 61"),
    ("archive_damaged", "streamkeeper_archive_damaged_objects 1"),
    ("archive_stalled", "streamkeeper_archive_stalled_jobs 1"),
    ("disk_nearly_full", "streamkeeper_disk_free_bytes 9\nstreamkeeper_disk_size_bytes 100"),
    ("quarantined", "streamkeeper_streams_quarantined 1"),
    ("shards_without_owner", "streamkeeper_cluster_shards_without_owner 1"),
    ("storage_stalled", "streamkeeper_storage_problems 1"),
    ("storage_stopped", "streamkeeper_storage_problems 1"),
    ("storage_unsynced", "streamkeeper_storage_problems 1"),
];

/// A test for promtool: this many alerts fire if the lines of `/metrics` remain as they are.
fn case(name: &str, metrics: &str, alerts: usize) -> Value {
    let lines = metrics.lines().filter(|line| line.starts_with("streamkeeper_"));
    let series = lines.filter_map(|line| line.rsplit_once(' '));
    let series =
        series.map(|(series, value)| json!({"series": series, "values": format!("{value}+0x60")}));
    let count = json!({
        "expr": "count(ALERTS{alertstate='firing'}) or vector(0)",
        "eval_time": "40m",
        "exp_samples": [{"labels": "{}", "value": alerts}],
    });
    let series: Vec<Value> = series.collect();
    json!({"name": name, "interval": "1m", "input_series": series, "promql_expr_test": [count]})
}

fn check(cases: &[Value]) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let tests = json!({"rule_files": [root().join("deploy/alerts.yaml")], "tests": cases});
    fs::write(&file, tests.to_string()).unwrap();
    run("promtool", &["test", "rules", file.path().to_str().unwrap()]).unwrap();
}

#[test]
fn each_warning_raises_one_alert_and_so_would_a_new_one() {
    if !rig::require(Tool::Program("promtool")) {
        return;
    }
    let page = fs::read_to_string(root().join("docs/operations/operations.md")).unwrap();
    let rows = page.lines().skip_while(|line| !line.contains("code in `warnings`")).skip(2);
    let cells = rows.map_while(|row| row.split('|').nth(1));
    let mut codes: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    assert!(codes.len() > 15, "only {codes:?} were found");
    codes.push("not_invented_yet");
    // Also the exceptions of the general rule, in case the manual lacks one.
    let exceptions = ALERTS.split("code!~\"").skip(1).filter_map(|rest| rest.split('"').next());
    codes.extend(exceptions.flat_map(|list| list.split('|')));
    let with_warning = |code: &str| {
        let values = MEASURED.iter().find(|(known, _)| *known == code).map_or("", |found| found.1);
        case(code, &format!("streamkeeper_warnings{{code=\"{code}\"}} 1\n{values}"), 1)
    };
    check(&codes.into_iter().map(with_warning).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_real_server_raises_an_alert_only_while_it_warns() {
    if !rig::require(Tool::Program("promtool")) {
        return;
    }
    const RULE: &str = "retention-rule = ['own-limits=replace:cases/']";
    let home = tempfile::tempdir().unwrap();
    let [config, data] =
        ["config.toml", "data"].map(|name| format!("{}/{name}", home.path().display()));
    let flags = ["--admin-listen=127.0.0.1:0", "--config", &config, "--data-dir", &data];
    // The disk of this machine may really be full.
    let metrics = |server: &Server| scrape(server).replace("_disk_free_", "_ignored_");
    fs::write(&config, RULE).unwrap();
    let server = Server::start(&flags).unwrap();
    let mut cases = vec![case("new", &metrics(&server), 0)];
    assert!(server.terminate(DEADLINE).unwrap().success());
    let server = Server::start(&flags).unwrap();
    cases.push(case("restarted", &metrics(&server), 0));
    for (code, accident) in [("retention_rule_lost", ""), ("reload_failed", "mistyped = 1")] {
        for (content, alerts) in [(accident, 1), (RULE, 0)] {
            fs::write(&config, content).unwrap();
            rig::signal(server.pid(), Signal::HUP).unwrap();
            let line = format!("streamkeeper_warnings{{code=\"{code}\"}} {alerts}");
            eventually(&line, async || metrics(&server).contains(&line)).await;
            cases.push(case(&line, &metrics(&server), alerts));
        }
    }
    check(&cases);
}
