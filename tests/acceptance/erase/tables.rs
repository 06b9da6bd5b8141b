//! Erasing changes of tables.

use super::*;

const JSON: &str = "application/json";

fn change(key: &str, value: Value) -> Value {
    json!({ "type": "t", "key": key, "value": value, "headers": { "operation": "upsert" } })
}

async fn folded(address: SocketAddr) -> Stream {
    let table = Stream::fresh(address, JSON);
    table.send(&table.put().header("Stream-Fold", "key")).await.expect(201);
    table
}

/// Appends a change of the row `ada` for each number.
async fn set(table: &Stream, numbers: std::ops::Range<u64>) {
    let changes = numbers.map(|n| change("ada", json!({ "n": n })));
    table.append(Value::from_iter(changes).to_string()).await;
}

/// The numbers in the changes that a table needs.
async fn numbers(table: &Stream) -> Vec<u64> {
    let changes: Vec<Value> = serde_json::from_slice(&table.read("fold=key").await.body).unwrap();
    changes.iter().filter_map(|change| change["value"]["n"].as_u64()).collect()
}

#[tokio::test]
async fn a_row_of_a_folded_table_ends_with_its_newest_change() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", dir.path().to_str().unwrap()]).unwrap();
    for is_compacted in [false, true] {
        let table = folded(server.address()).await;
        table.append(change("bob", json!({ "n": 100 })).to_string()).await;
        set(&table, 1..4).await;
        if is_compacted {
            erase(&table, "deleted", "").await.expect(200);
        }
        set(&table, 4..7).await;
        erase(&table, "now-2", "").await.expect(200);
        assert_eq!(numbers(&table).await, [100, 6]);
        erase(&table, "-1..now; filtered", "where=value.n=6").await.expect(200);
        assert_eq!(numbers(&table).await, [100]);
    }
}

#[tokio::test]
async fn a_fork_gets_no_older_change_of_an_erased_row() {
    let server = Shared::with(super::ERASING);
    let table = folded(server.address()).await;
    let fork = Stream::fresh(server.address(), JSON);
    set(&table, 0..3).await;
    fork.send(&fork.put_fork(&table)).await.expect(201);
    set(&table, 3..4).await;
    set(&fork, 9..10).await;
    erase(&fork, "now-1", "").await.expect(200);
    assert_eq!(numbers(&fork).await, [2]);
    erase(&table, "message:2", "").await.expect(200);
    assert_eq!([numbers(&table).await, numbers(&fork).await], [vec![3], vec![]]);
}

#[tokio::test]
async fn a_fork_gets_no_older_change_that_its_source_has_trimmed() {
    let server = Shared::with(super::ERASING);
    let table = folded(server.address()).await;
    let fork = Stream::fresh(server.address(), JSON);
    set(&table, 0..3).await;
    fork.send(&fork.put_fork(&table)).await.expect(201);
    let trim = Request::new("PATCH", &table.path).header("Stream-Earliest-Offset", "now-1");
    table.send(&trim).await.expect(200);
    erase(&table, "now-1", "").await.expect(200);
    assert_eq!([numbers(&table).await, numbers(&fork).await], [[0; 0], []]);
}

#[tokio::test]
async fn a_row_is_erased_across_the_gap_that_a_trim_leaves_after_a_fork() {
    // This storage drops trimmed messages at once. The tail cache would still return them.
    let server = Server::start(&["--storage", "memory", "--tail-cache", "0"]).unwrap();
    let table = folded(server.address()).await;
    let fork = Stream::fresh(server.address(), JSON);
    let other_row = change("bob", json!({ "n": 1000 }));
    table.append(other_row.to_string()).await;
    set(&table, 0..2).await;
    fork.send(&fork.put_fork(&table)).await.expect(201);
    set(&table, 2..200).await;
    let trim = Request::new("PATCH", &table.path).header("Stream-Earliest-Offset", "now-2");
    table.send(&trim).await.expect(200);
    erase(&table, "now-1", "").await.expect(200);
    assert_eq!([messages(&table).await, messages(&fork).await], [vec![], vec![other_row]]);
}

#[tokio::test]
async fn a_table_with_its_history_returns_to_the_previous_change() {
    let server = Shared::with(super::ERASING);
    let table = Stream::create(server.address(), JSON).await;
    set(&table, 0..3).await;
    erase(&table, "now-1", "").await.expect(200);
    assert_eq!(numbers(&table).await, [1]);
}

#[tokio::test]
async fn a_change_that_only_caches_have_is_erased() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", dir.path().to_str().unwrap()]).unwrap();
    let table = folded(server.address()).await;
    // The second change pushes the first one out of the tail cache.
    for text in ["secret", "public"] {
        table.append(change("ada", json!({ "text": text.repeat(7000) })).to_string()).await;
    }
    let read = || table.get("offset=-1&live=long-poll");
    let before = table.send(&read()).await.expect(200);
    assert!(before.text().contains("secret") && before.up_to_date());

    // Compacts the journal, which drops the first change.
    erase(&Stream::fresh(table.address, JSON), "deleted", "").await.expect(200);
    let if_changed = read().header("If-None-Match", before.header("etag").unwrap());
    table.send(&if_changed).await.expect(304);
    let erased = erase(&table, "message:0", "").await.expect(200);
    assert_eq!(erased.text(), r#"{"messages":0,"bytes":0}"#);
    let text = table.send(&if_changed).await.expect(200).text();
    assert!(text.contains("public") && !text.contains("secret"));
}

fn update(value: Value) -> Value {
    json!({ "type": "t", "key": "ada", "value": value, "headers": { "operation": "update" } })
}

async fn messages(table: &Stream) -> Vec<Value> {
    serde_json::from_slice(&table.read("message-offsets=false").await.body).unwrap()
}

#[tokio::test]
async fn a_change_that_the_table_and_its_fork_have_replaced_takes_no_other() {
    let server = Shared::with(super::ERASING);
    let table = folded(server.address()).await;
    let fork = Stream::fresh(server.address(), JSON);
    let first = update(json!({ "name": "a", "n": 1 }));
    let last = update(json!({ "n": 3 }));
    table.append(json!([first, update(json!({ "n": 2 }))]).to_string()).await;
    fork.send(&fork.put_fork(&table)).await.expect(201);
    table.append(last.to_string()).await;
    fork.append(last.to_string()).await;
    erase(&table, "message:1", "").await.expect(200);
    for stream in [table, fork] {
        assert_eq!(messages(&stream).await, [first.clone(), last.clone()]);
    }
}

#[tokio::test]
async fn the_last_change_before_a_reset_becomes_a_placeholder() {
    let server = Shared::with(super::ERASING);
    let reset = json!({ "headers": { "control": "reset" } });
    let history = [update(json!({ "n": 1 })), update(json!({ "n": 2 })), reset.clone()];
    let headers = json!({ "operation": "delete" });
    let placeholder = json!({ "type": "t", "key": " ".repeat(19), "headers": headers });

    let table = folded(server.address()).await;
    table.append(json!(history).to_string()).await;
    erase(&table, "message:1", "").await.expect(200);
    assert_eq!(messages(&table).await, [placeholder.clone(), reset.clone()]);
    erase(&table, "-1..now", "").await.expect(200);
    assert_eq!(table.text().await, "[]");

    let table = Stream::create(server.address(), JSON).await;
    table.append(json!(history).to_string()).await;
    erase(&table, "message:1", "").await.expect(200);
    assert_eq!(messages(&table).await, [history[0].clone(), Value::Null, reset.clone()]);
    erase(&table, "message:0", "").await.expect(200);
    assert_eq!(messages(&table).await, [placeholder, Value::Null, reset]);
}
