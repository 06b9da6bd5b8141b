//! Nodes that send heartbeats, but that another node cannot reach. `tls` has the case of a
//! certificate.

use streamkeeper_testkit::link::Way;
use streamkeeper_testkit::{DEADLINE, rig};
use tokio::task::block_in_place;

use crate::cluster::damage::until_doctor_says;
use crate::cluster::kit::{Cluster, LONG_LEASE, SHARDS};

#[tokio::test(flavor = "multi_thread")]
async fn unreachable_owners_are_reported_until_the_repair_and_keep_their_shards() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let first = cluster.node("n1");
    let (firewalled, link) = cluster.node_behind_link("n2");
    let shares = ["n1", "n2", "n3"].map(|name| (name, SHARDS / 3));
    let closed = format!("http://{}", rig::address());
    let mistyped = cluster.node_with("n3", &["--advertise", &closed]);
    first.until_shards(&shares).await;
    mistyped.until_shards(&shares).await;
    firewalled.until_shards(&shares).await;
    let behind_firewall = firewalled.fresh("firewalled", "text/plain").await;
    let behind_firewall = first.through(&behind_firewall);
    behind_firewall.send(&behind_firewall.put().body("kept")).await.expect(201);
    let owners = first.shards().await;

    link.set(Way::Silent);
    let dropped = format!("node n2 at http://127.0.0.1:{}: no response within", link.port());
    let refused = format!("node n3 at {closed}: Connection refused");
    let lost = first.through(&mistyped.fresh("mistyped", "text/plain").await);
    let refusal = lost.send(&lost.put()).await;
    assert!(refusal.text().contains("can be reached"), "{refusal:?}");
    refusal.expect_problem(503, "no_owner");
    first.until_unreachable(&[&dropped, &refused]).await;
    until_doctor_says(&cluster, true, &format!("warn  n1: cannot reach {dropped}")).await;
    assert_eq!(first.shards().await, owners);

    link.set(Way::Open);
    first.until_unreachable(&[&refused]).await;
    assert_eq!(behind_firewall.text().await, "kept");

    // Nodes on different machines have the same URL if each listens on loopback.
    assert!(block_in_place(|| mistyped.server.terminate(DEADLINE)).unwrap().success());
    let copied = cluster.node_with("n3", &["--advertise", first.server.url()]);
    first.until_unreachable(&["node n1 responds there"]).await;

    assert!(block_in_place(|| copied.server.terminate(DEADLINE)).unwrap().success());
    let _repaired = cluster.node("n3");
    first.until_shards(&shares).await;
    first.until_unreachable(&[]).await;
    lost.send(&lost.put()).await.expect(201);
}
