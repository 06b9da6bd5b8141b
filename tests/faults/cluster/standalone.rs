//! An embedded server that uses JetStream without a cluster.

use streamkeeper_server::config::StorageKind;
use streamkeeper_server::{Server, ServerConfig};
use streamkeeper_testkit::eventually;

use crate::cluster::kit::{Cluster, LONG_LEASE};

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_server_leaves_no_connection_to_nats() {
    let Some(Cluster { nats, .. }) = Cluster::with_servers(1, LONG_LEASE) else { return };
    let mut config = ServerConfig::default();
    config.storage.storage = StorageKind::JetStream;
    config.connections.listen = "127.0.0.1:0".parse().unwrap();
    config.cluster.nats.nats = Some(nats.urls().join(","));
    config.cluster.nats.nats_replicas = 1;
    config.cluster.nats_monitor = nats.monitors();
    let connections = || nats.monitor(0, "/connz").unwrap()["num_connections"].clone();

    let server = Server::start(&config).await.unwrap();
    assert_ne!(connections(), 0);
    server.run(async {}).await.unwrap();
    eventually("the connections close", async || connections() == 0).await;
}
