//! `streamkeeper du`, its route of the admin API, and its page in the observer.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::{Command, Output};
use std::time::Duration;

use serde_json::{Value, json};
use streamkeeper::server::{ServerExt, UsagePage};
use streamkeeper::{CreateRequest, DiskUsage, Streamkeeper};
use streamkeeper_testkit::{
    Connection, DEADLINE, Request, Response, Server, Stream, binary, until,
};

struct OperatedServer {
    server: Server,
    admin: SocketAddr,
}

impl OperatedServer {
    async fn start(flags: &[&str]) -> Self {
        let server = Server::start(&[&["--admin-listen", "127.0.0.1:0"], flags].concat()).unwrap();
        let admin = until(DEADLINE, "the address for operators", async || {
            server.log().split("operators at http://").nth(1)?.split('/').next()?.parse().ok()
        });
        Self { admin: admin.await, server }
    }

    fn stream(&self, name: &str) -> Stream {
        Stream::at(self.server.address(), format!("/v1/stream/{name}"), "text/plain")
    }

    async fn create(&self, name: &str, messages: &[&str]) -> Stream {
        let stream = self.stream(name);
        stream.send(&stream.put()).await.expect(201);
        for message in messages {
            stream.append(*message).await;
        }
        stream
    }

    async fn get(&self, path: &str) -> Response {
        Connection::open(self.admin).await.send(&Request::new("GET", path)).await
    }

    fn run_du(&self, arguments: &[&str]) -> Output {
        let mut command = Command::new(binary::path().unwrap());
        command.args(["du", "--admin-url", &self.admin.to_string()]).args(arguments);
        let output = command.env_clear().output().unwrap();
        assert!(output.status.success(), "{output:?}");
        output
    }

    fn du(&self, arguments: &[&str]) -> String {
        String::from_utf8(self.run_du(arguments).stdout).unwrap()
    }

    fn json(&self, prefix: &str) -> Value {
        serde_json::from_str(&self.du(&[prefix, "--output", "json"])).unwrap()
    }
}

#[tokio::test]
async fn du_sums_up_each_level_without_waking_a_stream() {
    let data = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", data.path().to_str().unwrap()];
    let operated = OperatedServer::start(&flags).await;
    operated.create("chat", &["hi"]).await;
    operated.create("logs", &["x"]).await;
    operated.create("logs/a/1", &["one", "two"]).await;
    operated.create("logs/a/2", &[]).await;
    operated.create("logs/b", &["eleven byte"]).await;
    operated.server.terminate(DEADLINE).unwrap();

    let operated = OperatedServer::start(&flags).await;
    let table = "SIZE  STREAMS  MESSAGES  NAME\n\
                 17 B  3        3         logs/\n\
                 2 B   1        1         chat\n\
                 1 B   1        1         (others)\n\
                 20 B  5        5         (total)\n";
    assert_eq!(operated.du(&["-n", "2"]), table);
    let expected = json!({
        "prefix": "logs/",
        "total": { "streams": 3, "messages": 3, "bytes": 17 },
        "entries": [
            { "name": "logs/b", "streams": 1, "messages": 1, "bytes": 11 },
            { "name": "logs/a/", "streams": 2, "messages": 2, "bytes": 6 },
        ],
        "others": { "streams": 0, "messages": 0, "bytes": 0 },
    });
    for prefix in ["logs/", "/logs/", "logs/*"] {
        assert_eq!(operated.json(prefix), expected);
    }
    let said = String::from_utf8(operated.run_du(&["*/1"]).stderr).unwrap();
    assert!(said.starts_with("no stream name begins with `*/1`"), "{said}");
    assert_eq!(operated.json("no such&thing")["entries"], json!([]));
    let processes = operated.get("/v1/admin/processes").await.expect(200);
    assert_eq!(serde_json::from_slice::<Value>(&processes.body).unwrap()["total"], 0);
    for wrong in ["limit=1001", "prefx=logs/"] {
        let response = operated.get(&format!("/v1/admin/disk-usage?{wrong}")).await;
        assert!(response.expect(400).text().contains("invalid_request"));
    }
}

#[tokio::test]
async fn data_that_a_fork_shares_counts_once_even_after_its_source_is_deleted() {
    let operated = OperatedServer::start(&["--storage", "memory"]).await;
    let source = operated.create("source", &["shared"]).await;
    let fork = operated.stream("fork");
    fork.send(&fork.put().header("Stream-Forked-From", &source.path)).await.expect(201);
    fork.append("own").await;
    source.delete().await.expect(204);
    let expected = json!([
        { "name": "source", "streams": 1, "messages": 1, "bytes": 6 },
        { "name": "fork", "streams": 1, "messages": 1, "bytes": 3 },
    ]);
    assert_eq!(operated.json("")["entries"], expected);
}

#[tokio::test]
async fn the_observer_opens_level_by_level_and_shows_names_as_text() {
    let operated = OperatedServer::start(&["--storage", "memory"]).await;
    operated.create("%3Cb%3E%22&/%3Ci%3E", &["hello"]).await;
    let link = "disk-usage?prefix=%3Cb%3E%22%26/";
    let top = operated.get("/observer/disk-usage").await.expect(200).text().to_owned();
    assert!(top.contains(&format!("href=\"{link}\">&lt;b&gt;&quot;&amp;/</a>")), "{top}");
    let below = operated.get(&format!("/observer/{link}")).await.expect(200).text().to_owned();
    assert!(below.contains("href=\"streams/%3Cb%3E%22%26/%3Ci%3E\">&lt;i&gt;</a>"), "{below}");
    assert!(below.contains("max=\"5\" value=\"5\""), "{below}");
    assert!(!below.contains("<b>") && !below.contains("<i>"), "{below}");
}

#[tokio::test]
async fn only_operators_see_the_usage() {
    let folder = tempfile::tempdir().unwrap();
    let keys = folder.path().join("keys.json");
    let keys = keys.to_str().unwrap();
    let mut create = Command::new(binary::path().unwrap());
    create.args(["key", "create", "--keys", keys, "--grant", "read,list:*"]);
    let reader = String::from_utf8(create.output().unwrap().stdout).unwrap();
    let operated = OperatedServer::start(&["--storage", "memory", "--keys", keys]).await;
    for path in ["/v1/admin/disk-usage", "/observer/disk-usage"] {
        operated.get(path).await.expect(401);
        let bearer = format!("Bearer {}", reader.trim());
        let request = Request::new("GET", path).header("Authorization", &bearer);
        Connection::open(operated.admin).await.send(&request).await.expect(403);
    }
}

/// Two systems stand for two nodes. Each has more entries than fit into a page.
#[tokio::test]
async fn the_pages_of_several_nodes_add_up_exactly() {
    let nodes = [
        Streamkeeper::builder().memory().start().await.unwrap(),
        Streamkeeper::builder().memory().start().await.unwrap(),
    ];
    let mut expected = BTreeMap::<String, (u64, u64)>::new();
    for number in 0..2600_u16 {
        // Folders with streams on both nodes, and streams whose names begin like a folder.
        let entry = format!("{}{}", number % 701, if number < 300 { "" } else { "/" });
        let name = if number < 300 { entry.clone() } else { format!("{entry}{number}") };
        let body = "x".repeat(usize::from(number % 13));
        let node = &nodes[usize::from(number % 7 < 3)];
        node.create(name.as_str(), CreateRequest::text().body(body)).await.unwrap();
        let (streams, bytes) = expected.entry(entry).or_default();
        *streams += 1;
        *bytes += u64::from(number % 13);
    }
    let mut usage = DiskUsage::new("");
    let mut after = None;
    for round in 1.. {
        let mut pages = Vec::new();
        for node in &nodes {
            pages.push(node.usage_page("", after.clone()).await.unwrap());
        }
        after = usage.add(UsagePage::merge(pages), usize::MAX);
        if after.is_none() {
            assert!(round > 1, "the test needs several pages");
            break;
        }
    }
    assert!(usage.entries.is_sorted_by(|a, b| a.totals.bytes >= b.totals.bytes));
    assert_eq!(usage.entries.len(), expected.len());
    for entry in usage.entries {
        assert_eq!((entry.totals.streams, entry.totals.bytes), expected[&entry.name], "{entry:?}");
    }
    let mut streams = 0;
    for node in nodes {
        let usage = node.disk_usage("", 0).await.unwrap();
        assert_eq!(usage.others, usage.total);
        streams += usage.total.streams;
        node.shutdown(Duration::ZERO).await;
    }
    assert_eq!(streams, 2600);
}
