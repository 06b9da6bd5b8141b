//! The alert rules and the dashboard: Prometheus accepts them, and a new server has their metrics.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::thread::sleep;
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper_client::{Client, SubscriptionSpec};
use streamkeeper_testkit::Server;
use streamkeeper_testkit::rig::{self, Tool};

use super::{root, run};

pub(super) const ALERTS: &str = include_str!("../../../deploy/alerts.yaml");
const DASHBOARD: &str = include_str!("../../../deploy/grafana.json");

fn metrics_in(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_lowercase() && letter != '_');
    words.filter(|word| word.starts_with("streamkeeper_")).collect()
}

/// The lines of `/metrics` that have values.
pub(super) fn scrape(server: &Server) -> String {
    let address = (0..1500).find_map(|_| {
        sleep(Duration::from_millis(10));
        let log = server.log();
        Some(log.split_once("operators at http://")?.1.split_once('/')?.0.to_owned())
    });
    let mut socket = TcpStream::connect(address.expect("the admin address is printed")).unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    socket.write_all(request).unwrap();
    let mut response = String::new();
    socket.read_to_string(&mut response).unwrap();
    response.lines().filter(|line| !line.starts_with('#')).collect::<Vec<_>>().join("\n")
}

#[test]
fn a_new_server_has_the_metrics_of_the_rules() {
    let data = tempfile::tempdir().unwrap();
    let flags = ["--admin-listen", "127.0.0.1:0", "--data-dir", data.path().to_str().unwrap()];
    let scraped = scrape(&Server::start(&flags).unwrap());
    let present = metrics_in(&scraped);
    let is_optional =
        |name: &str| ["_archive_", "_cluster_", "_warnings"].iter().any(|part| name.contains(part));
    let needed = metrics_in(ALERTS).into_iter().filter(|name| !is_optional(name));
    let missing: Vec<_> = needed.filter(|name| !present.contains(name)).collect();
    assert!(missing.is_empty(), "a new server lacks {missing:?}");
}

#[test]
fn every_metric_that_the_documents_call_an_alert_has_a_rule() {
    let page = fs::read_to_string(root().join("docs/reference/metrics.md")).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with("Alerts")).unwrap();
    let named = metrics_in(section);
    assert!(named.len() > 5, "only {named:?} were found");
    let missing: Vec<_> = named.difference(&metrics_in(ALERTS)).copied().collect();
    assert!(missing.is_empty(), "deploy/alerts.yaml has no rule for {missing:?}");
}

#[test]
fn each_rule_fires_for_its_condition_and_none_for_a_healthy_server() {
    if !rig::require(Tool::Program("promtool")) {
        return;
    }
    run("promtool", &["check", "rules", "deploy/alerts.yaml"]).unwrap();
    run("promtool", &["test", "rules", "tests/integrations/deploy/alerts.test.yaml"]).unwrap();
    for rule in ALERTS.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        let is_tested = include_str!("alerts.test.yaml").contains(&format!("\"{rule}\""));
        assert!(is_tested, "alerts.test.yaml lacks {rule}");
    }
}

#[test]
fn prometheus_accepts_the_queries_of_the_dashboard() {
    if !rig::require(Tool::Program("promtool")) {
        return;
    }
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter();
    let queries = panels.filter_map(|panel| panel["targets"].as_array()).flatten();
    let queries =
        queries.map(|query| query["expr"].as_str().unwrap().replace("$__rate_interval", "1m"));
    let rules =
        queries.enumerate().map(|(n, expr)| json!({ "record": format!("q{n}"), "expr": expr }));
    let rules: Vec<Value> = rules.collect();
    assert!(rules.len() > 20, "only {rules:?} were found");
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, json!({ "groups": [{ "name": "dashboard", "rules": rules }] }).to_string())
        .unwrap();
    run("promtool", &["check", "rules", file.path().to_str().unwrap()]).unwrap();
}

#[tokio::test]
async fn waiting_work_has_only_the_labels_that_the_operator_has_named() {
    let flags = ["--admin-listen=127.0.0.1:0", "--storage=memory", "--metrics-subscription=mail"];
    let server = Server::start(&flags).unwrap();
    let client = Client::new(format!("http://{}/v1/stream", server.authority())).unwrap();
    for id in ["mail", "chosen-by-a-client", "another"] {
        let spec = SubscriptionSpec::workers().pattern("in/*");
        client.subscription(id).create(&spec).await.unwrap();
    }
    client.stream("in/a").create().data("12345").await.unwrap();
    let value = |name: &str, label: &str| -> f64 {
        let series = format!("streamkeeper_backlog_{name}{{subscription=\"{label}\"}} ");
        scrape(&server)
            .lines()
            .find_map(|line| line.strip_prefix(&series))
            .unwrap()
            .parse()
            .unwrap()
    };
    assert_eq!([value("streams", "mail"), value("bytes", "mail")], [1.0, 5.0]);
    assert_eq!([value("streams", ""), value("bytes", "")], [2.0, 10.0]);
    assert!(value("oldest_seconds", "") > 0.0);
    assert!(!scrape(&server).contains("chosen-by-a-client"));
    client.subscription("mail").delete().await.unwrap();
    assert_eq!([value("streams", "mail"), value("oldest_seconds", "mail")], [0.0, 0.0]);
}
