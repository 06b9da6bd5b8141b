//! Records a server's responses to all reads of its streams, and compares them with an earlier
//! record.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ring::digest::{SHA256, digest};
use serde_json::{Map, Value, json};
use streamkeeper_testkit::{Connection, OffsetToken, Request, Response};

use super::server::{Server, path_of};

/// Longer bodies are recorded by their hash.
const SHORT_BYTES: usize = 200;
const SUBSCRIPTIONS: &str = "/v1/stream/__ds/subscriptions";

/// Records the responses for every stream and every subscription of the sample.
pub(super) async fn record(server: &mut Server) -> Value {
    let mut answers = Vec::new();
    for name in server.names().await {
        let path = path_of(&name);
        answers.push(ask(server, "HEAD", &path, &Map::new()).await);
        let mut offset = "-1".to_owned();
        loop {
            let target = format!("{path}?offset={offset}");
            let answer = ask(server, "GET", &target, &Map::new()).await;
            let etag = answer["head"]["etag"].clone();
            let next = answer["head"]["stream-next-offset"].as_str().map(str::to_owned);
            let is_last = !answer["head"]["stream-up-to-date"].is_null();
            answers.push(answer);
            if etag.is_string() {
                let headers = Map::from_iter([("If-None-Match".to_owned(), etag)]);
                answers.push(ask(server, "GET", &target, &headers).await);
            }
            match next {
                Some(next) if !is_last => offset = next,
                _ => break,
            }
        }
        for offset in ["now", "message:0", "message:2", "message:999"] {
            let target = format!("{path}?offset={offset}");
            answers.push(ask(server, "GET", &target, &Map::new()).await);
        }
    }
    let mut subscriptions = Map::new();
    for id in super::sample::SUBSCRIPTIONS {
        subscriptions
            .insert(id.to_owned(), subscription(&mut server.connection, id).await.unwrap());
    }
    json!({ "answers": answers, "subscriptions": subscriptions })
}

async fn ask(
    server: &mut Server,
    method: &str,
    target: &str,
    headers: &Map<String, Value>,
) -> Value {
    let answer = server.send(&request(method, target, headers)).await;
    let head: Map<String, Value> =
        heads(&answer).into_iter().map(|(name, value)| (name, value.into())).collect();
    let mut recorded = json!({
        "method": method, "target": target, "headers": headers, "status": answer.status, "head": head,
    });
    match answer.body.len() {
        0..=SHORT_BYTES => recorded["body"] = BASE64.encode(&answer.body).into(),
        _ => recorded["sha256"] = hash(&answer.body).into(),
    }
    recorded
}

fn request(method: &str, target: &str, headers: &Map<String, Value>) -> Request {
    headers.iter().fold(Request::new(method, target), |request, (name, value)| {
        request.header(name, value.as_str().unwrap())
    })
}

/// The headers that describe the stream. Those that describe the server may change.
fn heads(answer: &Response) -> BTreeMap<String, String> {
    answer.headers.iter().filter(|(name, _)| is_of_stream(name)).cloned().collect()
}

fn is_of_stream(header: &str) -> bool {
    let is_own = header.starts_with("stream-") && header != "stream-extensions";
    is_own || header.starts_with("producer-") || matches!(header, "content-type" | "etag")
}

/// Repeats all recorded requests, and returns the differences between the responses.
pub(super) async fn compare(server: &mut Connection, recorded: &Value) -> Vec<String> {
    let mut wrong = repeat(server, recorded["answers"].as_array().unwrap(), false).await;
    for (id, before) in recorded["subscriptions"].as_object().into_iter().flatten() {
        match subscription(server, id).await {
            Ok(now) if subscribed(&now) == subscribed(before) => {}
            other => wrong.push(format!("subscription {id}: {other:?} instead of {before}")),
        }
    }
    if let Some(writes) = recorded["writes"].as_array() {
        wrong.extend(repeat(server, writes, true).await);
    }
    wrong
}

async fn repeat(server: &mut Connection, answers: &[Value], are_writes: bool) -> Vec<String> {
    let mut wrong = Vec::new();
    for asked in answers {
        let method = asked["method"].as_str().unwrap();
        let target = asked["target"].as_str().unwrap();
        // Leases that have expired since then write to this stream.
        if target.contains("/wakes") {
            continue;
        }
        // Since 749bce9 these messages include their offsets, unless the request disables that.
        let is_plain = answers[0]["headers"].is_null() && target.contains("/state/");
        let target = match (is_plain, target.contains('?')) {
            (false, _) => target.to_owned(),
            (true, true) => format!("{target}&message-offsets=false"),
            (true, false) => format!("{target}?message-offsets=false"),
        };
        let headers = asked["headers"].as_object().cloned().unwrap_or_default();
        let body = asked["send"].as_str().unwrap_or_default();
        let target = with_epoch(server, target).await;
        let mut answer = server.send(&request(method, &target, &headers).body(body)).await;
        if are_writes {
            use_recorded_epoch(&mut answer, asked);
        }
        wrong.extend(difference(asked, &answer).map(|what| format!("{method} {target}: {what}")));
    }
    wrong
}

/// The offsets of 853dfe1 have no epoch, so they count as those of another server. Adds one.
pub(super) async fn with_epoch(server: &mut Connection, target: String) -> String {
    let Some((path, query)) = target.split_once("?offset=0000000000000000") else { return target };
    let head = server.send(&Request::new("HEAD", path)).await;
    let tail = head.header("stream-next-offset");
    tail.map_or(target.clone(), |tail| format!("{path}?offset={}{query}", &tail[..16]))
}

/// Each start gives new messages another epoch. Replaces it by the recorded one.
fn use_recorded_epoch(answer: &mut Response, asked: &Value) {
    let offsets =
        (answer.header("stream-next-offset"), asked["head"]["stream-next-offset"].as_str());
    let (Some(now), Some(before)) = offsets else { return };
    let (now, before) = (now[..17].to_owned(), &before[..17]);
    answer.headers.iter_mut().for_each(|(_, value)| *value = value.replace(&now, before));
    if let Ok(text) = str::from_utf8(&answer.body) {
        answer.body = text.replace(&now, before).into();
    }
}

fn difference(asked: &Value, answer: &Response) -> Option<String> {
    let status = asked["status"].as_u64().unwrap();
    if u64::from(answer.status) != status {
        return Some(format!("{} instead of {status}", answer.status));
    }
    let body = asked["body"].as_str().map(|body| BASE64.decode(body).unwrap());
    let is_head = asked["method"] == "HEAD";
    if status >= 400 && !is_head {
        let code = |body: &[u8]| serde_json::from_slice::<Value>(body).unwrap()["code"].clone();
        let now = code(&answer.body);
        let before = code(&body.unwrap());
        return (now != before).then(|| format!("{now} instead of {before}"));
    }
    let is_same = match (&body, asked["sha256"].as_str()) {
        (Some(body), _) => *body == answer.body,
        (None, Some(sha256)) => sha256 == hash(&answer.body),
        (None, None) => answer.body.is_empty(),
    };
    if !is_same {
        return Some("other data".to_owned());
    }
    let now = heads(answer);
    let before = asked["head"].as_object().unwrap();
    let before = before.iter().filter(|(name, _)| is_of_stream(name));
    before.map(|(name, value)| (name, value.as_str().unwrap())).find_map(|(name, before)| {
        let now = now.get(name);
        let is_same = now.is_some_and(|now| {
            if name.ends_with("-offset") {
                OffsetToken::from(now.as_str()) == OffsetToken::from(before)
            } else if name == "etag" && before.contains(":raw:") {
                // Versions without a history did not count erasures in the tags of raw reads.
                now == before
                    || now.rsplit_once(":r").is_some_and(|it| it.0 == before.trim_end_matches('"'))
            } else {
                // 853dfe1 returned times beyond the year 9999, which are not valid in RFC 3339.
                now == before || before.starts_with("+10000")
            }
        });
        (!is_same).then(|| format!("{name}: {now:?} instead of {before:?}"))
    })
}

async fn subscription(server: &mut Connection, id: &str) -> Result<Value, String> {
    let answer = server.send(&Request::new("GET", format!("{SUBSCRIPTIONS}/{id}"))).await;
    match answer.status {
        200 => Ok(serde_json::from_slice(&answer.body).unwrap()),
        _ => Err(format!("{answer:?}")),
    }
}

/// The part of a subscription that must not change: its configuration, and the acknowledged offset
/// of each stream.
fn subscribed(told: &Value) -> (Vec<Value>, Vec<(String, String, String)>) {
    let members = ["type", "pattern", "wake_stream", "lease_ttl_ms", "description", "created_at"];
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    let links = told["streams"].as_array().unwrap().iter().map(|link| {
        let acknowledged = text(&link["acked_offset"]);
        let position = acknowledged.split_once('_').unwrap().1.to_owned();
        (text(&link["path"]), position, text(&link["link_type"]))
    });
    let mut links: Vec<_> = links.collect();
    links.sort();
    (members.map(|member| told[member].clone()).to_vec(), links)
}

fn hash(bytes: &[u8]) -> String {
    digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
