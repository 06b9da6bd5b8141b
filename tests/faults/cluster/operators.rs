//! Status reports and refusals of a cluster, as operators see them.

use std::process::{Command, Output};

use streamkeeper_client::RetryPolicy;
use streamkeeper_storage_jetstream::JetStreamStorage;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{Connection, DEADLINE, Request, binary, until};

use crate::cluster::kit::{Cluster, LEASE, LONG_LEASE, SHARDS};

/// Runs `streamkeeper cluster`.
pub(super) fn cluster_command(cluster: &Cluster, words: &[&str]) -> Output {
    let mut command = Command::new(binary::path().unwrap());
    command.args(["cluster", "--nats", &cluster.nats.urls().join(",")]).args(words);
    command.output().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_name_is_that_of_one_node_until_it_is_dead() {
    // Long enough that a busy machine does not miss heartbeats.
    let Some(cluster) = Cluster::start(2 * LEASE) else { return };
    let first = cluster.node("n1");
    first.until_shards(&[("n1", SHARDS)]).await;
    let error = cluster.try_node("n1").unwrap_err().to_string();
    assert!(error.contains("the node name n1 is already in use"), "{error}");

    let healthy = cluster_command(&cluster, &["doctor"]);
    let said = String::from_utf8(healthy.stdout).unwrap();
    assert!(healthy.status.success() && said.contains(&format!("n1: {SHARDS} shards")), "{said}");
    let refused = cluster_command(&cluster, &["forget", "n1"]);
    let said = String::from_utf8(refused.stderr).unwrap();
    assert!(!refused.status.success() && said.contains("n1 is running"), "{said}");
    first.server.kill().unwrap();
    let next = cluster.node("n1");
    next.until_shards(&[("n1", SHARDS)]).await;
    next.server.kill().unwrap();
    let ill = cluster_command(&cluster, &["doctor"]);
    let said = String::from_utf8(ill.stdout).unwrap();
    assert!(!ill.status.success() && said.contains("shard 0: no node serves it"), "{said}");
    assert!(!said.contains("forget"), "no heartbeat shows that JetStream stores any: {said}");
    let status = || String::from_utf8(cluster_command(&cluster, &["status"]).stdout).unwrap();
    assert!(status().contains("silent"), "{}", status());
    assert!(
        cluster_command(&cluster, &["drain", "n1"]).status.success(),
        "a dead node has no shards"
    );
    assert!(cluster_command(&cluster, &["forget", "n1"]).status.success());
    assert!(!status().contains("n1"), "{}", status());
    let unknown = cluster_command(&cluster, &["undrain", "n1"]);
    let said = String::from_utf8(unknown.stderr).unwrap();
    assert!(!unknown.status.success() && said.contains("unknown node \"n1\""), "{said}");
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_the_observer_tell_how_the_shards_are() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0"]);
    node.until_shards(&[("n1", SHARDS)]).await;
    let address = node.operators_address().await;
    let answer = Connection::open(address).await.send(&Request::new("GET", "/metrics")).await;
    let text = String::from_utf8(answer.body).unwrap();
    for line in [
        "streamkeeper_cluster_nodes 1".to_owned(),
        format!("streamkeeper_cluster_shards {SHARDS}"),
        "streamkeeper_cluster_shards_without_owner 0".to_owned(),
    ] {
        assert!(text.lines().any(|found| found == line), "{line} is not in {text}");
    }
    let page = Connection::open(address).await.send(&Request::new("GET", "/observer/")).await;
    let page = String::from_utf8(page.body).unwrap();
    let shards: Vec<String> = (0..SHARDS).map(|shard| shard.to_string()).collect();
    for cell in ["n1", node.server.url(), &shards.join(", ")] {
        assert!(page.contains(&format!(">{cell}</t")), "{cell} is not in {page}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_disk_usage_covers_all_nodes() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0"]);
    let _other = cluster.node("n2");
    node.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let client = node.client(RetryPolicy::default());
    for number in 0..20 {
        let stream = client.stream(&format!("logs/{number}"));
        stream.create().content_type("text/plain").data("hello").await.unwrap();
    }
    let mut operator = Connection::open(node.operators_address().await).await;
    let usage = operator.send(&Request::new("GET", "/v1/admin/disk-usage")).await.expect(200);
    let entries = r#""entries":[{"name":"logs/","streams":20,"messages":20,"bytes":100}]"#;
    assert!(usage.text().contains(entries), "{usage:?}");
    let page = operator.send(&Request::new("GET", "/observer/disk-usage")).await.expect(200);
    assert!(page.text().contains("100 B of 100 B"), "{page:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_observer_skips_a_message_of_a_stream_on_any_node() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let nodes = cluster.nodes_with::<2>(&["--admin-actions"]).await;
    let send =
        async |address, request: Request| Connection::open(address).await.send(&request).await;
    let subscription = format!("{MOUNT}/__ds/subscriptions/s");
    let config = r#"{"type":"pull-wake","pattern":"**"}"#;
    send(nodes[0].address(), Request::new("PUT", &subscription).body(config)).await.expect(201);
    let mut operators = nodes[0].operators_address().await;
    if !send(operators, Request::new("GET", "/observer/subscriptions")).await.text().contains(">s<")
    {
        operators = nodes[1].operators_address().await;
    }
    for (seq, node) in (1..).zip(&nodes) {
        let stream = node.fresh("in", "application/json").await;
        stream.send(&stream.put()).await.expect(201);
        stream.append(r#""poison""#).await;
        let name = stream.path[MOUNT.len() + 1..].replace('/', "%2F");
        let from = until(DEADLINE, "pending work", async || {
            let backlog = Request::new("GET", format!("{subscription}/backlog?stream={name}"));
            let backlog = send(node.address(), backlog).await.text();
            Some(backlog.split_once(r#""acked_offset":""#)?.1.split_once('"')?.0.to_owned())
        })
        .await;
        // A skip needs a handler that has the message alone.
        let work = format!(r#"{{"worker":"w","seq":{seq},"capacity":1,"page_size":1}}"#);
        let work = Request::new("POST", format!("{subscription}/work")).body(work);
        send(node.address(), work).await.expect(200);
        let link = format!("/observer/subscriptions/s?skip={name}&from={from}");
        let page = send(operators, Request::new("GET", link)).await.expect(200).text();
        assert!(page.contains(">&quot;poison&quot;<"), "{page}");
        let field = |name: &str| {
            let value = page.split_once(&format!(r#"name="{name}" value=""#)).unwrap().1;
            format!("{name}={}", value.split_once('"').unwrap().0)
        };
        let form = ["token", "act", "name", "subscription", "from", "to"].map(field).join("&");
        send(operators, Request::new("POST", "/observer/act").body(form)).await.expect(303);
    }
    let page = send(operators, Request::new("GET", "/observer/subscriptions/s")).await.text();
    assert!(page.contains("Nothing is pending."), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_that_name_a_stream_reach_its_owner() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0", "--admin-actions"]);
    let owner = cluster.node_with("n2", &["--restart-policy", "restarts=0"]);
    for node in [&node, &owner] {
        node.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    }
    let stream = owner.fresh("a/b", "text/plain").await;
    let name = &stream.path[MOUNT.len() + 1..];
    let operators = node.operators_address().await;
    let command = async |method: &str, route: &str| {
        let request = Request::new(method, format!("/v1/admin/{route}{name}"));
        Connection::open(operators).await.send(&request).await
    };
    assert_eq!(command("DELETE", "processes/").await.expect(409).code(), "no_actor");
    stream.send(&stream.put()).await.expect(201);
    command("POST", "retention/").await.expect(204);
    assert_eq!(command("DELETE", "quarantine/").await.expect(409).code(), "not_quarantined");

    command("DELETE", "processes/").await.expect(204);
    let is_quarantined = async || stream.send(&stream.post("x")).await.code() == "quarantined";
    until(DEADLINE, "the quarantine", async || is_quarantined().await.then_some(())).await;
    let crashes = command("GET", "crashes?stream=").await.expect(200);
    assert!(crashes.text().contains(name), "{crashes:?}");
    command("DELETE", "quarantine/").await.expect(204);
    stream.append("x").await;
}

/// Requests wait while a shard changes owners, but fail while JetStream is unavailable.
#[tokio::test(flavor = "multi_thread")]
async fn requests_are_refused_while_jetstream_is_away() {
    let Some(mut cluster) = Cluster::start(LEASE) else { return };
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    let stream = node.client(RetryPolicy::never()).stream("s");
    stream.create().await.unwrap();
    let servers = cluster.nats.urls().len();
    (0..servers).for_each(|server| cluster.nats.kill(server).unwrap());
    // At first, the node answers from memory, because its lease is still valid.
    let refused = until(2 * DEADLINE, "a refusal", async || stream.read("-1").await.err());
    let refused = refused.await.to_string();
    assert!(refused.contains("no node that serves this stream"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rules_are_previewed_for_all_nodes_and_doctor_reports_different_ones() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let first = cluster.node_with("n1", &["--admin-listen", "127.0.0.1:0"]);
    let _second = cluster.node_with("n2", &["--retention-rule", "max-age=1d:logs/"]);
    first.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let names: Vec<String> = (0..20).map(|number| format!("logs/{number}")).collect();
    let mut connection = Connection::open(first.address()).await;
    for name in &names {
        connection.send(&Request::new("PUT", format!("/v1/stream/{name}"))).await.expect(201);
    }
    let admin = first.operators_address().await.to_string();
    let run = |words: &[&str]| {
        let mut command = Command::new(binary::path().unwrap());
        let output = command.env("STREAM_ADMIN_URL", &admin).args(words).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let preview = run(&["retention", "preview", "max-age=1d:logs/"]);
    assert!(preview.contains("applies to 20 streams"), "{preview}");
    let has_rule = |name: &String| run(&["retention", "show", name]).contains("max-age=1d:logs/");
    assert!(names.iter().any(has_rule), "the owner of a stream answers");

    let of_node = run(&["doctor", first.server.url()]);
    let of_cluster = String::from_utf8(cluster_command(&cluster, &["doctor"]).stdout).unwrap();
    for said in [of_node, of_cluster] {
        assert!(said.contains("different retention rules (n1: none, n2: "), "{said}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_the_configuration_keeps_the_holds_and_reports_the_quotas() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let file = tempfile::NamedTempFile::new().unwrap();
    let settings = "retention-rule = 'own-limits=replace:cases/'\nquota = 'streams=99:cases/'";
    std::fs::write(&file, settings).unwrap();
    let first = cluster.node_with("n1", &["--config", file.path().to_str().unwrap()]);
    first.until_shards(&[("n1", SHARDS)]).await;
    let mut connection = Connection::open(first.address()).await;
    let case = |method, number| Request::new(method, format!("/v1/stream/cases/{number}"));
    for number in 0..20 {
        let expired = case("PUT", number).header("stream-expires-at", "2020-01-01T00:00:00Z");
        connection.send(&expired).await.expect(201);
    }
    let second = cluster.node_with("n2", &[]);
    second.until_shards(&[("n1", SHARDS / 2), ("n2", SHARDS / 2)]).await;
    let mut connection = Connection::open(second.address()).await;
    for number in 0..20 {
        connection.send(&case("GET", number)).await.expect(200);
    }
    let health = connection.send(&Request::new("GET", "/readyz")).await.text();
    assert!(health.contains("retention_rule_lost") && health.contains("quotas_differ"), "{health}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_not_ready_while_no_shard_has_an_owner() {
    let Some(cluster) = Cluster::start(LONG_LEASE) else { return };
    let node = cluster.node("n1");
    node.until_shards(&[("n1", SHARDS)]).await;
    let readiness =
        async || Connection::open(node.address()).await.send(&Request::new("GET", "/readyz")).await;
    assert!(!readiness().await.expect(200).text().contains("shards_without_owner"));

    // Another server takes the shards, and a drained node does not take them back.
    cluster.nats.request(0, "$KV.streamkeeper.drain.n1", "").unwrap();
    let status = String::from_utf8(cluster_command(&cluster, &["status"]).stdout).unwrap();
    assert!(status.contains("drained"), "{status}");
    let rival = JetStreamStorage::connect(cluster.options()).await.unwrap();
    rival.acquire(0, "rival").await.unwrap();
    node.until_shards(&[("n1", SHARDS - 1)]).await;
    let report = readiness().await.expect(200).text();
    assert!(report.contains("no node serves the shards [0]"), "{report}");

    rival.acquire_all("rival").await.unwrap();
    node.until_shards(&[("n1", 0)]).await;
    let report = readiness().await.expect(503).text();
    assert!(report.contains("no shard has an owner"), "{report}");
}
