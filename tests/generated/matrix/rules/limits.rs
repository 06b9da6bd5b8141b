//! Rules about limits: sizes, rates, live requests and quotas.

use super::headers::{ORIGIN, readable};
use crate::matrix::client::{Answer, Call, NO_RESPONSE, Version};
use crate::matrix::requests::{Mode, Row, STORED};
use crate::matrix::server::RuleServer;

pub(in crate::matrix) async fn sizes(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &["--max-head", "10KiB", "--max-body", "2KiB"]).await;
    for cell in server.cells().await {
        let padded = |bytes| cell.call().header("x-padding", "0".repeat(bytes));
        // The server does not read the rest of such a head, so the connection may be reset.
        let answer = cell.send(&padded(10 << 10)).await;
        cell.require("large head", [431, NO_RESPONSE].contains(&answer.status), &answer);
        if !cell.row.body.is_empty() {
            let call = cell.call();
            let body = call.body.replacen(':', &format!(":{}", " ".repeat(2 << 10)), 1);
            cell.fails("large body", &call.body(body), 413, "body_too_large").await;
            // A live `PUT` has created its stream by then.
            server.as_root(cell.json("DELETE", "{B}/{N}/new", "")).await;
        }
        cell.succeeds("head within the limit", &padded(9 << 10)).await;
    }
    server
}

pub(in crate::matrix) async fn rate(seed: u64) -> RuleServer {
    let server =
        RuleServer::start(seed, &["--max-request-rate", "1", "--cors-origin", ORIGIN]).await;
    for cell in server.bare_cells() {
        let is_limited =
            cell.row.needs_key() || (cell.row.is_api() && cell.row.method != "OPTIONS");
        let call = cell.call().header("origin", ORIGIN);
        let mut answer = cell.send(&call).await;
        // A live batch is a request, and so is its line.
        let is_limited_head = |answer: &Answer| {
            let has_lines = answer.header("content-type") == "application/x-ndjson";
            answer.status == 429 && !has_lines
        };
        if cell.row.needs_key() {
            cell.require("the first request of a key", !is_limited_head(&answer), &answer);
        }
        // Two of these follow each other within a second on any machine.
        for _ in 0..if is_limited { 30 } else { 2 } {
            if !is_limited_head(&answer) {
                answer = cell.send(&call).await;
            }
        }
        if !is_limited {
            cell.check("not limited", answer.status, cell.row.status);
            continue;
        }
        cell.refused("rate", &answer, 429, "rate_limited");
        cell.check("policy", &*answer.header("ratelimit-policy"), r#""requests";q=1;w=1"#);
        cell.require("remainder", answer.header("ratelimit").contains("r=0"), &answer);
        if cell.row.is_api() {
            readable(&cell, &answer);
        }
    }
    server
}

pub(in crate::matrix) async fn live_slots(seed: u64) -> RuleServer {
    let server =
        RuleServer::start(seed, &["--max-live-readers", "1", "--max-live-appends", "1"]).await;
    let cells = server.cells().await;
    let first = |mode| cells.iter().find(|cell| cell.row.mode == mode).unwrap();
    let reader = first(Mode::Events);
    let writer = first(Mode::LiveAppend);
    let taken = (reader.open(reader.call()).await, writer.open(writer.call()).await);
    let is_stored = async || writer.snapshot().await.contains("third");
    streamkeeper_testkit::eventually("the live append has begun", is_stored).await;
    for cell in &cells {
        let call = cell.at_tail(cell.call());
        match cell.row.mode {
            Mode::Short => cell.succeeds("no slot", &call).await,
            Mode::LiveAppend | Mode::LiveBatch => {
                cell.fails("no slot", &call, 503, "too_many_live_appends").await
            }
            _ => cell.fails("no slot", &call, 503, "too_many_readers").await,
        };
    }
    drop((taken, cells));
    server
}

pub(in crate::matrix) async fn connection_share(seed: u64) -> RuleServer {
    let server =
        RuleServer::start(seed, &["--http2-max-streams", "4", "--cors-origin", ORIGIN]).await;
    for cell in server.cells_of(Row::is_api).await {
        if cell.version == Version::Http1 {
            cell.succeeds("no share", &cell.call()).await;
            continue;
        }
        let mut connection = server.clients.connect(Version::Http2).await;
        let follow = Call::new("GET", "/v1/stream/?offset=now&live=sse&stream=idle");
        let follow = follow.bearer(server.root.reveal());
        let _half =
            (connection.begin(&follow).answer().await, connection.begin(&follow).answer().await);
        let answer = connection.begin(&cell.call().header("origin", ORIGIN)).answer().await;
        readable(&cell, &answer);
        if cell.row.is_live_read() {
            cell.refused("half is live", &answer, 503, "too_many_live_reads");
            let foreign = cell.call().header("origin", "https://other.example");
            let foreign = connection.begin(&foreign).answer().await;
            cell.check("other origin", &*foreign.header("access-control-allow-origin"), "");
        } else {
            cell.check("half is live", answer.status, cell.row.status);
        }
    }
    server
}

pub(in crate::matrix) async fn quotas(seed: u64) -> RuleServer {
    /// Room for one message of a write, but not for two.
    const ROOM: usize = 100;
    let server = RuleServer::start_with(seed, &[], |case, _| {
        // Each message is stored with a comma instead of the brackets.
        let bytes = STORED.len() - 1 + ROOM;
        let id = &case.id;
        let folder = case.folder;
        let subscriptions = if case.row.is_control() { ",subscriptions=1" } else { "" };
        Some(format!("--quota=streams=2,bytes={bytes}{subscriptions}:{id}/{folder}/"))
    })
    .await;
    for cell in server.cells().await {
        server.arrange(Call::new("PUT", cell.fill("{B}/{N}/filler")).body("x".repeat(ROOM))).await;
        if cell.row.stores {
            let before = cell.snapshot().await;
            cell.fails("full", &cell.call(), 507, "quota_exceeded").await;
            cell.check("after the refusal", cell.snapshot().await, before);
            let filler =
                if cell.row.is_control() { "{B}/__ds/subscriptions/{S}" } else { "{B}/{N}/filler" };
            server.arrange(cell.json("DELETE", filler, "")).await;
        }
        cell.succeeds("fits", &cell.call()).await;
        if let Some(status) = cell.row.repeated {
            cell.check("repeated", cell.send(&cell.call()).await.status, status);
        }
    }
    server
}
