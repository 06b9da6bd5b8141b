//! A node starts only on NATS servers that sync each write, unless its operator waives the check.

use std::io;
use std::time::Duration;

use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage, NatsOptions};
use streamkeeper_testkit::rig;
use streamkeeper_testkit::{Connection, DEADLINE, NatsServers, Request, Server, until};
use tokio::task::block_in_place;
use tokio::time::sleep;

use crate::cluster::kit::{Cluster, LONG_LEASE, Node};
use crate::cluster::moves::run;
use crate::cluster::operators::cluster_command;

const SYNCS: &str = "sync_interval: always";
const DEFAULT: &str = "sync_interval: 2m";

/// Starts a single server with these flags beside those that any server on JetStream needs.
fn start(nats: &NatsServers, flags: &[&str]) -> io::Result<Server> {
    let urls = nats.urls().join(",");
    let jetstream = ["--storage", "jetstream", "--nats", &urls, "--nats-replicas", "1"];
    Server::start(&[&jetstream, flags].concat())
}

fn refusal(nats: &NatsServers, flags: &[&str]) -> String {
    start(nats, flags).expect_err("the server refuses to start").to_string()
}

fn reconfigure(nats: &mut NatsServers, at: usize, from: &str, to: &str) {
    block_in_place(|| {
        nats.kill(at).unwrap();
        nats.configure(at, from, to).unwrap();
        nats.restart(at).unwrap();
        nats.wait(at).unwrap();
    });
}

/// Waits until `/readyz` is 200, and has this warning about syncs, or none.
async fn until_warning(node: &Node, expected: Option<&str>) {
    let is_reported = async || {
        sleep(Duration::from_millis(200)).await;
        let mut connection = Connection::open(node.address()).await;
        let report = connection.send(&Request::new("GET", "/readyz")).await;
        let text = report.text();
        let is_expected = text.contains("storage_unsynced") == expected.is_some()
            && expected.is_none_or(|warning| text.contains(warning));
        (report.status == 200 && is_expected).then_some(())
    };
    until(2 * DEADLINE, &format!("the warning {expected:?}"), is_reported).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_default_settings_neither_a_server_nor_an_application_starts() {
    let Some(Cluster { nats, .. }) = Cluster::with_servers(1, LONG_LEASE) else { return };
    let said = refusal(&nats, &[]);
    assert!(said.contains("--nats-monitor") && said.contains("--nats-skip-sync-check"), "{said}");

    let servers = NatsOptions { servers: nats.urls(), ..NatsOptions::default() };
    let options = JetStreamOptions { nats: servers, replicas: 1, ..JetStreamOptions::default() };
    let Err(error) = JetStreamStorage::connect(options).await else { panic!("it connects") };
    assert!(error.to_string().contains("sync_check"), "{error}");

    let nobody = format!("http://{}", rig::address());
    let said = refusal(&nats, &["--nats-monitor", &nobody]);
    assert!(said.contains("no monitoring URL answers") && said.contains(&nobody), "{said}");
    let with_password = nats.monitors()[0].replace("://", "://user:hush@");
    let said = refusal(&nats, &["--nats-monitor", &with_password]);
    assert!(said.contains("without a password") && !said.contains("hush"), "{said}");
    assert_eq!(nats.monitor(0, "/jsz").unwrap()["streams"], 0, "a refusal creates nothing");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_does_not_sync_needs_the_waiver_except_for_backups() {
    let Some(mut cluster) = Cluster::with_servers(1, LONG_LEASE) else { return };
    reconfigure(&mut cluster.nats, 0, SYNCS, DEFAULT);
    let said = cluster.try_node("n1").unwrap_err().to_string();
    assert!(said.contains("n0 does not sync") && said.contains(SYNCS), "{said}");

    let _server = start(&cluster.nats, &["--nats-skip-sync-check"]).unwrap();
    let dir = tempfile::tempdir().unwrap();
    run(&cluster, dir.path(), "backup NATS copy").unwrap();
    run(&cluster, dir.path(), "log export NATS -o all.jsonl").unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_monitoring_url_of_another_server_with_the_same_name_is_refused() {
    let Some(Cluster { nats, .. }) = Cluster::with_servers(1, LONG_LEASE) else { return };
    let other = NatsServers::start(1).unwrap();
    let said = refusal(&nats, &["--nats-monitor", &other.monitors()[0]]);
    assert!(said.contains("belong to another cluster"), "{said}");
    start(&nats, &["--nats-monitor", &nats.monitors()[0]]).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_is_down_only_warns_and_is_checked_later() {
    let Some(mut cluster) = Cluster::with_servers(3, LONG_LEASE) else { return };
    let urls = cluster.nats.urls().join(",");
    let monitors = cluster.nats.monitors();
    let partial = ["--storage", "jetstream", "--nats", &urls, "--nats-monitor", &monitors[0]];
    let said = Server::start(&partial).unwrap_err().to_string();
    assert!(said.contains("cover 1 of the 3 NATS servers"), "{said}");

    drop(JetStreamStorage::connect(cluster.options()).await.unwrap());
    cluster.nats.stop(2).unwrap();
    let node = block_in_place(|| cluster.node("n1"));
    until_warning(&node, Some(&monitors[2])).await;

    reconfigure(&mut cluster.nats, 2, SYNCS, DEFAULT);
    until_warning(&node, Some("n2 does not sync")).await;
    let said = String::from_utf8(cluster_command(&cluster, &["doctor"]).stdout).unwrap();
    assert!(said.contains("n1: the NATS server n2 does not sync"), "{said}");
    let said = cluster.try_node("n2").unwrap_err().to_string();
    assert!(said.contains("n2 does not sync"), "{said}");

    reconfigure(&mut cluster.nats, 2, DEFAULT, SYNCS);
    until_warning(&node, None).await;
}
