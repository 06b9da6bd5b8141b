//! Rules about credentials: grants, tenants, signatures, and the end of a credential.

use std::time::Duration;

use futures::future::join_all;
use streamkeeper::{Clock, SystemClock, Timestamp};

use super::{can_last, is_live};
use crate::matrix::cell::{Case, Cell, LATE, Open, open_all};
use crate::matrix::client::{Answer, Call};
use crate::matrix::requests::{Mode, Needs, Row};
use crate::matrix::server::{Keys, PAST, RuleServer};

/// A time after the end of every test.
const FUTURE: Timestamp = Timestamp::from_millis(4_000_000_000_000);

/// Adds keys that are not sufficient: one for other streams, and one without each single action.
fn add_insufficient(case: &mut Case, keys: &mut Keys) -> Option<String> {
    let Needs::Grants(_) = case.row.needs else { return None };
    case.others.push(keys.add("*:elsewhere/", |_| {}));
    let mut single = Vec::new();
    for (actions, name) in case.grants.split(' ').filter_map(|grant| grant.split_once(':')) {
        single.extend(actions.split(',').map(|action| format!("{action}:{name}")));
    }
    for dropped in single.iter().filter(|_| single.len() > 1) {
        let kept: Vec<&str> =
            single.iter().filter(|one| *one != dropped).map(|one| &**one).collect();
        case.others.push(keys.add(&kept.join(" "), |_| {}));
    }
    None
}

pub(in crate::matrix) async fn permissions(seed: u64) -> RuleServer {
    let server = RuleServer::start_with(seed, &[], |case, keys| {
        case.others.push(keys.add("*:*", |entry| entry.expires_at = Some(PAST.to_rfc3339())));
        add_insufficient(case, keys)
    })
    .await;
    for cell in server.cells().await {
        let call = || cell.anonymous();
        let before = cell.snapshot().await;
        let (expired, insufficient) = cell.others.split_first().unwrap();
        if cell.row.needs_key() {
            let refused = cell.fails("no key", &call(), 401, "unauthenticated").await;
            cell.check("challenge", &*refused.header("www-authenticate"), "Bearer");
            cell.fails("malformed key", &call().bearer("sk_x"), 401, "invalid_token").await;
            cell.fails("expired key", &call().bearer(expired.reveal()), 401, "invalid_token").await;
            let cookie =
                call().header("cookie", format!("streamkeeper_token={}", cell.key.reveal()));
            if cell.row.is_read() {
                cell.succeeds("cookie", &cookie).await;
            } else {
                cell.fails("cookie", &cookie, 401, "unauthenticated").await;
            }
        }
        if cell.row.needs == Needs::WorkerToken {
            cell.fails("key", &call().bearer(cell.key.reveal()), 401, "token_invalid").await;
        }
        for key in insufficient {
            cell.fails("lacking", &call().bearer(key.reveal()), 403, "insufficient_scope").await;
        }
        cell.check("after refusals", cell.snapshot().await, before);
        cell.succeeds("exact grants", &cell.call()).await;
    }
    server
}

pub(in crate::matrix) async fn concealment(seed: u64) -> RuleServer {
    let server = RuleServer::start_with(seed, &["--conceal"], add_insufficient).await;
    for mut cell in server.bare_cells().filter(|cell| !cell.others.is_empty()) {
        let code = |answer: &Answer| {
            let is_subscription = answer.text.contains("SUBSCRIPTION");
            if is_subscription { "subscription_not_found" } else { "stream_not_found" }
        };
        let mut answers = Vec::new();
        for exists in [false, true] {
            if exists {
                cell.prepare().await;
            }
            let call = cell.anonymous().bearer(cell.others[0].reveal()).header("x-request-id", "1");
            let mut answer = cell.send(&call).await;
            cell.refused("no grant", &answer, 404, code(&answer));
            answer.headers.remove("date");
            answers.push((answer.headers, answer.text));
        }
        cell.check("existing and missing", &answers[0], &answers[1]);
        for key in &cell.others[1..] {
            let call = cell.anonymous().bearer(key.reveal());
            let answer = cell.send(&call).await;
            cell.refused("lacking", &answer, 404, code(&answer));
        }
    }
    server
}

pub(in crate::matrix) async fn tenants(seed: u64) -> RuleServer {
    let server = RuleServer::start_with(seed, &[], |case, keys| {
        let tenant = format!("{}/", case.id);
        case.others.push(keys.add("*:*", |entry| entry.tenant = tenant));
        None
    })
    .await;
    for mut cell in server.cells_of(Row::needs_key).await {
        cell.names = cell.folder.to_owned();
        let key = cell.others[0].reveal();
        if cell.row.is_control() {
            cell.fails("tenant", &cell.anonymous().bearer(key), 404, "not_found").await;
            continue;
        }
        let answer = cell.succeeds("tenant", &cell.anonymous().bearer(key)).await;
        let seen = format!("{:?} {}", answer.headers, answer.text);
        cell.require("no prefix is shown", !seen.contains(&cell.id), &seen);
        if !cell.row.is_api() {
            let mut home = String::new();
            // The first page shows the folder, the second its streams.
            for page in ["/", &cell.fill("/?prefix={N}/")] {
                let page = Call::new("GET", page).header("accept", "text/html").bearer(key);
                home += &cell.send(&page).await.text;
            }
            let lists = home.contains(&cell.fill(">{N}/a<")) && !home.contains(">cell");
            cell.require("the start page lists own names", lists, &home);
        }
    }
    server
}

pub(in crate::matrix) async fn signatures(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &[]).await;
    for cell in server.cells_of(Row::needs_key).await {
        let row = cell.row;
        let before = cell.snapshot().await;
        let signed = cell.sign(cell.anonymous(), true, FUTURE);
        let other_method =
            Call { method: if row.is_read() { "POST" } else { "GET" }, ..cell.anonymous() };
        let other_method = Call { method: row.method, ..cell.sign(other_method, true, FUTURE) };
        let changed = |target| Call { target, ..signed.clone() };
        let other_name = if row.is_batch() {
            let single = cell.sign(cell.json("POST", "{B}/{N}/a", ""), true, FUTURE);
            single.target.replacen(&cell.fill("{N}/a"), "__ds/batch", 1)
        } else {
            signed.target.replacen("cell", "other", 1)
        };
        for (what, call) in [
            ("expired", cell.sign(cell.anonymous(), true, PAST)),
            ("another method", other_method),
            ("another name", changed(other_name)),
            ("another parameter", changed(format!("{}&other=1", signed.target))),
        ] {
            cell.fails(what, &call, 401, "invalid_token").await;
        }
        if row.headers.iter().any(|(name, _)| {
            name.starts_with("stream-") && !["stream-append", "stream-batch"].contains(name)
        }) {
            let unpinned = cell.sign(cell.anonymous(), false, FUTURE);
            cell.fails("header not signed", &unpinned, 403, "insufficient_scope").await;
        }
        let has_names_in_body = row.body.contains("{N}");
        if has_names_in_body {
            cell.fails("body not signed", &signed, 403, "insufficient_scope").await;
        }
        cell.check("after refusals", cell.snapshot().await, before);
        if has_names_in_body {
            continue;
        }
        let answer = cell.succeeds("signed", &signed).await;
        if !row.is_api() {
            signed_page(&cell, &signed, &answer.text).await;
        }
    }
    server
}

/// Checks the requests that a page makes with its signature.
async fn signed_page(cell: &Cell<'_>, link: &Call, page: &str) {
    let attribute = |name: &str| {
        let value = page.split(&format!("data-{name}=\"")).nth(1).unwrap_or_default();
        value.split('"').next().unwrap().replace("&amp;", "&")
    };
    let path = attribute("url").replace("../", "");
    let read = Call::new("GET", format!("/{path}?{}&offset=-1&live=long-poll", attribute("query")));
    let answer = cell.send(&read).await;
    cell.require(
        "the script reads",
        answer.status == 200 && answer.text.contains("first"),
        &answer,
    );
    let view = Call { target: format!("{}&view=hex", link.target), ..link.clone() };
    cell.succeeds("another view", &view).await;
    let stream = cell.sign(cell.json("GET", "/v1/stream/{N}/a", ""), true, FUTURE).target;
    let page = Call { target: stream.replace("/v1/stream/", "/streams/"), ..link.clone() };
    cell.succeeds("the signature of the stream", &page).await;
}

pub(in crate::matrix) async fn revocation(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &[]).await;
    let cells = server.cells_of(|row| row.needs_key() && can_last(row)).await;
    let opened = open_all(&cells).await;
    server.revoke_keys().await;
    for (cell, mut open) in cells.iter().zip(opened) {
        if cell.row.is_live_read() {
            server.arrange(cell.json("POST", "{B}/{N}/a", LATE)).await;
        }
        let before = cell.snapshot().await;
        if let (Open::Waiting(upload), false) = (&mut open, cell.row.is_live_read()) {
            upload.write(&cell.fill(cell.row.body));
            upload.finish();
        }
        ended(cell, open, 401).await;
        cell.check("after the revocation", cell.snapshot().await, before);
    }
    for cell in server.bare_cells().filter(|cell| cell.row.needs_key()) {
        cell.fails("revoked", &cell.call(), 401, "invalid_token").await;
    }
    drop(cells);
    server
}

pub(in crate::matrix) async fn expiry(seed: u64) -> RuleServer {
    let server = RuleServer::start(seed, &[]).await;
    let cells = server.cells_of(is_live).await;
    join_all(cells.iter().map(expire)).await;
    drop(cells);
    server
}

async fn expire(cell: &Cell<'_>) {
    // A busy machine may need longer than the first signature is valid.
    for seconds in [2, 5, 12] {
        let end = SystemClock.now().plus(Duration::from_secs(seconds));
        let open = cell.open(cell.sign(cell.anonymous(), true, end)).await;
        let mut answer = open.answer().await;
        if answer.status != 401 || answer.headers.contains_key("stream-next-offset") {
            if matches!(cell.row.mode, Mode::Events | Mode::Group) {
                let event = "event: expired\ndata:{\"code\":\"credential_expired\"}\n\n";
                cell.require("the reason", answer.shows(event).await, &answer);
            }
            return ended(cell, Open::Reading(Box::new(answer)), 204).await;
        }
    }
    cell.require("the request is accepted", false, &401);
}

/// Checks the end of a request whose credential has ended.
async fn ended(cell: &Cell<'_>, open: Open, status_of_poll: u16) {
    let mut answer = open.answer().await;
    let is_proper = answer.ends_properly().await;
    cell.require("no later message", !answer.text.contains("belated"), &answer);
    match cell.row.mode {
        Mode::Short | Mode::LiveAppend | Mode::LiveBatch => {
            cell.refused("write", &answer, 401, "invalid_token")
        }
        Mode::LongPoll => cell.check("long-poll", answer.status, status_of_poll),
        Mode::Events | Mode::Group => cell.check("events", (answer.status, is_proper), (200, true)),
        Mode::Raw => cell.check("raw read", (answer.status, is_proper), (200, false)),
    }
}
