//! Rules about what accompanies each response: headers for browsers and caches, and metrics.

use std::collections::{BTreeMap, BTreeSet};

use crate::matrix::cell::Cell;
use crate::matrix::client::{Answer, Call};
use crate::matrix::requests::{Caching, Mode, Row};
use crate::matrix::server::RuleServer;

pub(super) const ORIGIN: &str = "https://app.example";

/// Response headers that scripts can always read, or that only browsers and proxies need.
const NOT_FOR_SCRIPTS: &[&str] = &[
    "allow",
    "cache-control",
    "connection",
    "cross-origin-resource-policy",
    "date",
    "keep-alive",
    "transfer-encoding",
    "vary",
    "x-accel-buffering",
    "x-content-type-options",
];

pub(in crate::matrix) async fn versions(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &[]).await;
    let mut firsts = BTreeMap::new();
    for cell in server.cells().await {
        let mut responses = Vec::new();
        let refusal = cell.send(&cell.anonymous().bearer("sk_x").header("x-request-id", "1")).await;
        for mut answer in [refusal, cell.succeeds("allowed", &cell.call()).await] {
            // HTTP/2 needs no length for an empty body.
            if answer.header("content-length") == "0" {
                answer.headers.remove("content-length");
            }
            let names = answer.headers.keys().map(ToString::to_string);
            let mut names: BTreeSet<String> = names.collect();
            let of_http1 = ["connection", "keep-alive", "transfer-encoding"];
            names.retain(|name| !of_http1.contains(&name.as_str()));
            responses.push((answer.status, names, answer.header("content-type")));
            if cell.row.method == "HEAD" {
                cell.check("body", &*answer.text, "");
            }
        }
        let row = cell.id[..cell.id.len() - 1].to_owned();
        cell.check("other version", &responses, firsts.entry(row).or_insert(responses.clone()));
    }
    server
}

pub(in crate::matrix) async fn origins(seed: u64) -> RuleServer {
    let flags = ["--cors-origin", ORIGIN, "--allow-host", "streams.example", "--anonymous=*:*"];
    let server = RuleServer::start(seed, &flags).await;
    for cell in server.cells_of(Row::is_api).await {
        preflight(&cell).await;
        let before = cell.snapshot().await;
        let misdirected = Call { host: "other.example", ..cell.call() };
        cell.fails("other host", &misdirected, 421, "host_not_allowed").await;
        let foreign = cell.call().header("origin", "https://other.example");
        let answer = if cell.row.is_read() || cell.row.method == "OPTIONS" {
            cell.succeeds("other origin", &foreign).await
        } else {
            cell.fails("other origin", &foreign, 403, "origin_not_allowed").await
        };
        cell.check("other origin", &*answer.header("access-control-allow-origin"), "");
        cell.check("after refusals", cell.snapshot().await, before);
        let refused = cell.anonymous().bearer("sk_x").header("origin", ORIGIN);
        readable(&cell, &cell.send(&refused).await);
        readable(&cell, &cell.succeeds("listed", &cell.call().header("origin", ORIGIN)).await);
    }
    server
}

/// Checks that a browser would send the request.
async fn preflight(cell: &Cell<'_>) {
    let Call { method, target, headers, .. } = cell.call();
    let names: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
    let call = Call::new("OPTIONS", target)
        .header("origin", ORIGIN)
        .header("access-control-request-method", method)
        .header("access-control-request-headers", names.join(","));
    let answer = cell.send(&call).await;
    let has = |header, wanted: &str| answer.header(header).split(", ").any(|one| one == wanted);
    let allows = has("access-control-allow-methods", method)
        && names.iter().all(|name| has("access-control-allow-headers", name));
    cell.require("preflight", answer.status == 204 && allows, &answer);
    readable(cell, &answer);
}

/// Checks that a page of [`ORIGIN`] that sends cookies can read a response with all its headers.
pub(super) fn readable(cell: &Cell<'_>, answer: &Answer) {
    let is_allowed = answer.header("access-control-allow-origin") == ORIGIN
        && answer.header("access-control-allow-credentials") == "true"
        && answer.header("vary").contains("Origin");
    cell.require("readable", is_allowed, answer);
    let exposed = answer.header("access-control-expose-headers");
    let hidden = answer.headers.keys().map(|name| name.as_str()).filter(|name| {
        !name.starts_with("access-control-")
            && !NOT_FOR_SCRIPTS.contains(name)
            && !exposed.split(", ").any(|one| one == *name)
    });
    cell.check("hidden headers", hidden.collect(), Vec::new());
}

pub(in crate::matrix) async fn caching(seed: u64) -> RuleServer {
    // Everyone may read the streams below `open/` of each cell.
    let server = RuleServer::start_with(seed, &["--cache=public"], |case, keys| {
        case.others.push(keys.add("*:*", |_| {}));
        case.others.push(keys.add("*:*", |entry| entry.tenant = format!("{}/", case.id)));
        Some(format!("--anonymous=read:{}/open/", case.id))
    })
    .await;
    for mut cell in server.cells_of(Row::is_read).await {
        let guarded = cell.succeeds("guarded", &cell.call()).await;
        cacheable(&cell, &guarded, "private");
        if cell.row.is_control() || !cell.row.needs_key() {
            continue;
        }
        cell.names = format!("{}/open", cell.id);
        cell.prepare().await;
        let open = cell.succeeds("open", &cell.anonymous().bearer(cell.others[0].reveal())).await;
        cacheable(&cell, &open, "public");
        cell.names = "open".to_owned();
        let call = cell.anonymous().bearer(cell.others[1].reveal());
        cacheable(&cell, &cell.succeeds("tenant", &call).await, "private");
    }
    server
}

fn cacheable(cell: &Cell<'_>, answer: &Answer, history: &str) {
    let expected = match (cell.row.caching, cell.row.mode) {
        (Caching::Always, _) => "public",
        (Caching::History, _) => history,
        (Caching::Never, Mode::Events | Mode::Group) => "no-cache, no-transform",
        (Caching::Never, Mode::Raw) => "no-transform",
        (Caching::Never, _) => "no-store",
    };
    let seen = answer.header("cache-control");
    let is_right = seen.contains(expected) && seen.contains("public") == (expected == "public");
    cell.require(expected, is_right, &seen);
    // Public pages too, because their URL names another stream for a tenant.
    if cell.row.caching != Caching::Always && !seen.contains("no-store") {
        let vary = answer.header("vary");
        cell.require("vary", vary.contains("Authorization") && vary.contains("Cookie"), &vary);
    }
}

pub(in crate::matrix) async fn metrics(seed: u64) -> RuleServer {
    const REQUESTS: &str = "streamkeeper_requests_total";
    const FAILURES: &str = "streamkeeper_auth_failures_total";
    let server = RuleServer::start(seed, &[]).await;
    let scrape = async || server.metrics(&[REQUESTS, FAILURES]).await;
    let cells = server.cells().await;
    let mut before = scrape().await;
    for cell in cells {
        let mut expected = BTreeMap::new();
        let mut count = |status: u16| {
            let labels = format!(r#"operation="{}",status="{}xx""#, cell.row.label, status / 100);
            *expected.entry(format!("{REQUESTS}{{{labels}}}")).or_default() += 1;
        };
        count(cell.succeeds("allowed", &cell.call()).await.status);
        if cell.row.needs_key() {
            count(cell.send(&cell.anonymous()).await.status);
            expected.insert(format!(r#"{FAILURES}{{reason="missing"}}"#), 1);
        }
        if cell.row.mode == Mode::LiveBatch {
            expected.insert(format!(r#"{REQUESTS}{{operation="append",status="2xx"}}"#), 1);
        }
        let after = scrape().await;
        let grown =
            after.iter().map(|(name, now)| (name.clone(), now - before.get(name).unwrap_or(&0)));
        cell.check("counted", grown.filter(|(_, more)| *more > 0).collect(), expected);
        before = after;
    }
    // Each live read has given its slot back.
    server.await_readers(0).await;
    server
}
