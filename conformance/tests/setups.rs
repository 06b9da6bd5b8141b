//! The official suite and the official client against further set-ups, one test for each.

mod kit;

use std::process::Command;

use streamkeeper_conformance::Balancer;
use streamkeeper_conformance::signing_proxy::SigningProxy;
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{NatsServers, Server, binary};

use kit::{COMMON, LOG, MEMORY, Tests, official_client, official_suite, run};

const SMALL_PAGE: &[&str] = &["--page-size", "4KiB"];
/// Streams are passivated between any two requests.
const DROWSY: &[&str] = &["--dormant-after", "20ms", "--max-awake-streams", "1"];

#[test]
fn suite_memory_default_page() {
    official_suite("suite-memory-default-page", MEMORY);
}

#[test]
fn suite_log_4_kib_page_drowsy() {
    official_suite("suite-log-4-kib-page-drowsy", &[LOG, SMALL_PAGE, DROWSY].concat());
}

/// With an API key, over TLS. The suite sends no credential, so a proxy adds it.
#[test]
fn suite_memory_4_kib_page_over_tls_with_a_key() {
    let title = "suite-memory-4-kib-page-over-tls-with-a-key";
    if !rig::require(Tool::Program("nginx")) {
        return;
    }
    let files = tempfile::tempdir().expect("a directory");
    let keys = files.path().join("keys.json").display().to_string();
    let mut create = Command::new(binary::path().expect("the binary"));
    let created = create.args(["key", "create", "--grant", "*:*", "--keys", &keys]).output();
    let key = String::from_utf8(created.expect("a key").stdout).expect("text");
    let address = rig::address();
    let url = format!("http://{address}");
    let args = ["--keys", &keys, "--tls-self-signed", "--public-url", &url];
    let through = |server: &Server| {
        let proxy = SigningProxy::start(files.path(), address, server.authority(), key.trim())?;
        Ok((url.clone(), proxy))
    };
    run(title, Tests::Suite, &[MEMORY, SMALL_PAGE, &args].concat(), through);
}

/// On one NATS server, with streams that are passivated between any two requests.
#[test]
fn suite_jetstream_drowsy() {
    let title = "suite-jetstream-drowsy";
    let Some(nats) = start_nats() else { return };
    let urls = nats.urls().join(",");
    let monitor = format!("--nats-monitor={}", nats.monitors().join(","));
    let jetstream = ["--storage", "jetstream", "--nats", &urls, &monitor, "--nats-replicas", "1"];
    official_suite(title, &[&jetstream, DROWSY].concat());
}

/// Requests rotate among three nodes. Most streams, sources of forks and subscriptions are on
/// another node than the one that gets the request.
#[test]
fn suite_cluster_of_three() {
    let title = "suite-cluster-of-three";
    let Some(nats) = start_nats() else { return };
    let urls = nats.urls().join(",");
    let monitor = format!("--nats-monitor={}", nats.monitors().join(","));
    let jetstream = ["--storage", "jetstream", "--nats", &urls, &monitor, "--nats-replicas", "1"];
    let node = |name| [&jetstream[..], &["--shards", "6", "--node-name", name]].concat();
    let others = ["n1", "n2"].map(|name| {
        let started = Server::start(&[&node(name)[..], COMMON].concat());
        started.unwrap_or_else(|error| panic!("{title}: {error}"))
    });
    let [first, second] = others.each_ref().map(Server::authority);
    let balanced = |third: &Server| {
        let balancer = Balancer::start(&[first, second, third.authority()])?;
        Ok((balancer.url(), balancer))
    };
    run(title, Tests::Suite, &node("n3"), balanced);
}

/// Starts a NATS server; `None` if NATS is unavailable here.
fn start_nats() -> Option<NatsServers> {
    if !rig::require(Tool::Nats) {
        return None;
    }
    Some(NatsServers::start(1).expect("NATS starts"))
}

#[test]
fn client_log_4_kib_page() {
    official_client("client-log-4-kib-page", &[LOG, SMALL_PAGE].concat());
}
