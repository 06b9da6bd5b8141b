//! Reads with `where`: the messages of a JSON stream that meet some conditions.

use std::process::Command;

use serde_json::Value;
use streamkeeper_testkit::shared::{BRISK, LONG_TIMEOUTS, SMALL_PAGES, Shared, start};
use streamkeeper_testkit::stream::{answer, in_background};
use streamkeeper_testkit::{Connection, EventReader, Request, Stream, binary};

fn messages(body: &str) -> Vec<Value> {
    serde_json::from_str(body).expect("an array")
}

/// A stream with numbers of two kinds: `{"kind":"odd","n":1}`.
async fn numbers(server: &Shared, count: u32) -> Stream {
    let stream = Stream::create(server.address(), "application/json").await;
    let number = |n: u32| {
        let kind = if n.is_multiple_of(2) { "even" } else { "odd" };
        format!("{{\"kind\":\"{kind}\",\"n\":{n}}}")
    };
    let all: Vec<String> = (1..=count).map(number).collect();
    stream.append(format!("[{}]", all.join(","))).await;
    stream
}

#[tokio::test]
async fn a_page_has_the_messages_that_meet_all_conditions() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = numbers(&server, 20).await;
    let whole = stream.read("").await.expect(200);
    let page = stream.read("where=kind=odd,n%3E=17").await.expect(200);
    assert_eq!(page.text(), r#"[{"kind":"odd","n":17},{"kind":"odd","n":19}]"#);
    assert_eq!((page.next_offset(), page.up_to_date()), (whole.next_offset(), true));
    assert_eq!(stream.read("where=kind=none").await.expect(200).text(), "[]");
    let newest = stream.read("where=kind=odd&offset=now-3").await.expect(200);
    assert_eq!(newest.text(), r#"[{"kind":"odd","n":19}]"#);
}

#[tokio::test]
async fn only_a_filtered_response_says_that_it_is_filtered() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = numbers(&server, 4).await;
    stream.close().await;
    for read in [
        "offset=-1",
        "offset=now",
        "offset=message:1",
        "offset=-1&live=long-poll",
        "offset=now&live=long-poll",
        "offset=-1&live=sse",
    ] {
        // The second round may come from a cache.
        for (filter, said) in [("&where=kind=odd", Some("true")), ("", None)].repeat(2) {
            let response = stream.read(&format!("{read}{filter}")).await;
            assert_eq!(response.header("stream-filtered"), said, "{read}{filter}: {response:?}");
        }
    }
}

#[tokio::test]
async fn a_table_is_filtered_before_it_is_folded() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = Stream::create(server.address(), "application/json").await;
    let change = |kind: &str, n: u32| {
        format!(
            r#"{{"type":"{kind}","key":"1","value":{{"n":{n}}},"headers":{{"operation":"upsert"}}}}"#
        )
    };
    stream.append(format!("[{},{},{}]", change("a", 1), change("a", 2), change("b", 3))).await;
    let page = stream.read("where=type=a&fold=key&message-offsets=false").await.expect(200);
    assert_eq!(page.text(), format!("[{}]", change("a", 2)));
}

#[tokio::test]
async fn a_reader_without_matches_sees_progress() {
    let server = Shared::with(SMALL_PAGES);
    let stream = numbers(&server, 1000).await;
    let mut at = "-1".to_owned();
    let mut found = Vec::new();
    let mut empty = 0;
    loop {
        let page = stream.read(&format!("where=n=1000&offset={at}")).await.expect(200);
        empty += u32::from(page.text() == "[]");
        found.extend(messages(&page.text()));
        assert!(page.next_offset().to_string() > at || at == "-1");
        at = page.next_offset().to_string();
        if page.up_to_date() {
            break;
        }
    }
    // A page examines four times `--page-size`, which is 1 KiB.
    let pages = stream.tail().await.split_once('_').unwrap().1.parse::<u32>().unwrap() / 4096;
    assert_eq!((found.len(), empty), (1, pages));
    let behind = stream.read("where=n=1000&offset=-1&live=long-poll").await.expect(200);
    assert_eq!((behind.text().as_str(), behind.up_to_date()), ("[]", false));
}

#[tokio::test]
async fn a_long_poll_waits_for_a_match() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = numbers(&server, 2).await;
    let tail = stream.tail().await;
    let query = format!("where=kind=odd&offset={tail}&live=long-poll");
    let waiting = in_background(stream.address, stream.get(&query)).await;
    stream.append(r#"{"kind":"even","n":4}"#).await;
    let end = stream.append(r#"{"kind":"odd","n":5}"#).await;
    let response = answer(waiting).await.expect(200);
    assert_eq!(response.text(), r#"[{"kind":"odd","n":5}]"#);
    assert_eq!((response.next_offset(), response.up_to_date()), (end, true));
    assert!(response.cursor().is_some());
    // The end of a closed stream is no match, but ends the wait.
    let query = format!("where=kind=odd&offset={}&live=long-poll", stream.tail().await);
    let waiting = in_background(stream.address, stream.get(&query)).await;
    stream.append_and_close(r#"{"kind":"even","n":6}"#).await;
    assert!(answer(waiting).await.expect(204).closed());
}

#[tokio::test]
async fn a_long_poll_without_a_match_ends_in_time_and_moves_on() {
    let server = Shared::with(BRISK);
    let stream = numbers(&server, 2).await;
    let tail = stream.tail().await;
    let query = format!("where=kind=odd&offset={tail}&live=long-poll");
    let waiting = in_background(stream.address, stream.get(&query)).await;
    let end = stream.append(r#"{"kind":"even","n":4}"#).await;
    let response = answer(waiting).await.expect(204);
    assert_eq!((response.next_offset(), response.up_to_date()), (end, true));
}

#[tokio::test]
async fn events_without_a_match_are_control_events() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = numbers(&server, 3).await;
    let mut connection = Connection::open(stream.address).await;
    connection.write(&stream.get("where=n=3&offset=-1&live=sse").encode()).await;
    let mut reader = EventReader::begin(connection).await;
    let (data, control) = reader.step().await.unwrap();
    assert_eq!(data.as_deref(), Some(r#"[{"kind":"odd","n":3}]"#));
    assert_eq!(control.next_offset, stream.tail().await);
    let end = stream.append(r#"{"kind":"even","n":4}"#).await;
    let (data, control) = reader.step().await.unwrap();
    assert_eq!((data, control.next_offset, control.up_to_date), (None, end, true));
    stream.append(r#"{"kind":"odd","n":3}"#).await;
    assert!(reader.step().await.unwrap().0.is_some());
}

#[tokio::test]
async fn unusable_filters_are_refused() {
    let server = Shared::with(LONG_TIMEOUTS);
    let stream = numbers(&server, 1).await;
    let nine = ["n=1"; 9].join(",");
    for filter in [
        "",
        "n",
        "n==1",
        "n%20=%201",
        "n=1,",
        "n%3C1%7C2",
        "n=%22a",
        &nine,
        &format!("n={}", "x".repeat(1023)),
    ] {
        stream.read(&format!("where={filter}")).await.expect_problem(400, "invalid_where");
    }
    stream.read("where=n=1&offset=-1&live=raw").await.expect_problem(400, "invalid_where");
    let text = Stream::create(server.address(), "text/plain").await;
    for query in ["", "&offset=-1&live=long-poll", "&offset=-1&live=sse"] {
        text.read(&format!("where=n=1{query}")).await.expect_problem(400, "json_required");
    }
}

#[tokio::test]
async fn the_holder_of_a_signed_url_sees_what_its_filter_matches() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json").to_str().unwrap().to_owned();
    let run = |arguments: &[&str]| {
        let output = Command::new(binary::path().unwrap()).args(arguments).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    };
    let key = run(&["key", "create", "--keys", &file, "--grant", "*:*", "--sign"]);
    let server = start(&["--keys", &file]);
    let mut connection = Connection::open(server.address()).await;
    let path = "/v1/stream/orders";
    let put = Request::new("PUT", path).header("Content-Type", "application/json");
    let put = put.header("Authorization", format!("Bearer {key}"));
    connection.send(&put.body(r#"[{"to":"a"},{"to":"b"}]"#)).await.expect(201);
    let url = format!("http://{}{path}?where=to=a", server.authority());
    let signed = run(&["sign", &url, "--key", &key]);
    let signed = signed.split_once(server.authority()).unwrap().1;
    let mut get = async |query: String| connection.send(&Request::new("GET", query)).await;
    assert_eq!(get(signed.to_owned()).await.expect(200).text(), r#"[{"to":"a"}]"#);
    let polled = get(format!("{signed}&offset=-1&live=long-poll")).await;
    assert_eq!(polled.expect(200).text(), r#"[{"to":"a"}]"#);
    let head = connection.send(&Request::new("HEAD", signed)).await.expect(200);
    assert_eq!((head.header("stream-message-count"), head.header("stream-bytes")), (None, None));
    let mut get = async |query: String| connection.send(&Request::new("GET", query)).await;
    get(format!("{signed}&offset=-1&live=raw")).await.expect_problem(400, "invalid_where");
    get(format!("{signed}&where=to=b")).await.expect(401);
    get(signed.replace("to=a", "to=b")).await.expect(401);
    get(signed.replace("where=to=a&", "")).await.expect(401);
}

/// Some clients read only one page.
#[tokio::test]
async fn a_selected_page_ends_no_earlier_than_a_plain_one() {
    let server = start(&[]);
    let url = |query: &str| format!("/v1/stream/rows?{query}");
    let row = |key: u32| {
        let value = serde_json::json!({ "text": "x".repeat(1000) });
        let headers = serde_json::json!({ "operation": "upsert" });
        serde_json::json!({ "type": key % 8, "key": key.to_string(), "value": value, "headers": headers })
    };
    let mut connection = Connection::open(server.address()).await;
    for (method, keys) in [("PUT", 0..10_000), ("POST", 10_000..20_000)] {
        let body = Value::from_iter(keys.map(row)).to_string();
        let write = Request::new(method, url("")).header("Content-Type", "application/json");
        assert!(connection.send(&write.body(body)).await.status < 300);
    }
    for size in [1500, 40_000, 3 << 20, 64 << 20] {
        let page = url(&format!("page-size={size}"));
        let plain = connection.send(&Request::new("GET", &page)).await.expect(200);
        let all = messages(&plain.text());
        for (selection, without) in [("fold=key", 8), ("where=type!=7", 7)] {
            let selected = Request::new("GET", format!("{page}&{selection}"));
            let selected = messages(&connection.send(&selected).await.expect(200).text());
            let expected: Vec<_> =
                all.iter().filter(|row| row["type"] != without).cloned().collect();
            assert!(selected.starts_with(&expected), "{size} {selection}: {} rows", selected.len());
        }
    }
}
