//! Version 2 of the events of subscriptions.
//!
//! In the sample `holds-2`, the subscriptions `events` and `snapshot` have the same streams and no
//! wake stream. The first has only its events, and the second begins with a snapshot.
//!
//! | stream | state |
//! |---|---|
//! | `in/done` | is acknowledged, after its predecessor was reported as removed |
//! | `in/failed` | has failed once, and pauses for a minute |
//! | `in/held` | is held by `holder`, after it was returned once |
//! | `in/removed` | was deleted with pending data |

use std::fs::File;
use std::io::BufReader;

use serde_json::{Value, json};
use streamkeeper_storage_log::{Repair, check, import};
use streamkeeper_testkit::Request;
use streamkeeper_testkit::subscription::body;

use super::server::{Server, path_of};
use super::{Stored, answers, written_at};

async fn work(server: &mut Server, id: &str, worker: &str) -> Value {
    send_work(server, id, &json!({"worker": worker, "seq": 1, "capacity": 9})).await
}

async fn send_work(server: &mut Server, id: &str, request: &Value) -> Value {
    let path = format!("/v1/stream/__ds/subscriptions/{id}/work");
    body(&server.send(&Request::new("POST", path).body(request.to_string())).await.expect(200))
}

#[tokio::test]
async fn holds_attempts_and_notices_of_the_second_version_remain() {
    let stored = Stored::unpack("holds-2");
    let recorded = stored.answers("log");
    let mut server = Server::open(&stored.dir.join("log"), written_at(&recorded) + 70_000).await;
    for id in ["events", "snapshot"] {
        let granted = work(&mut server, id, "new").await["granted"].take();
        let summary = |hold: &Value| json!([hold["stream"], hold["attempt"], hold["removed"]]);
        assert_eq!(
            Value::from_iter(granted.as_array().unwrap().iter().map(summary)),
            json!([["in/removed", 1, recorded["removed"]], ["in/failed", 2, null]])
        );
        // Outputs contain the producer id of this grant, so it must never change.
        assert_eq!(work(&mut server, id, "holder").await["granted"], json!([recorded[id]]));
    }
}

/// In the sample, `in/a` is deferred for ten minutes: as an event in the subscription `events`, and
/// in the snapshot of the subscription `snapshot`.
#[tokio::test]
async fn stored_deferrals_last_until_their_time() {
    for (age, attempt) in [(0, Value::Null), (600_000, json!(1))] {
        let stored = Stored::unpack("deferrals");
        let time = written_at(&stored.answers("log")) + age;
        let mut server = Server::open(&stored.dir.join("log"), time).await;
        for id in ["events", "snapshot"] {
            assert_eq!(
                work(&mut server, id, "new").await["granted"][0]["attempt"],
                attempt,
                "{id}"
            );
        }
    }
}

/// The sample has running holds, an exclusive worker, failures with a pause, suspects, a skip,
/// notices of removed data, and fenced outputs. Each is stored once in a snapshot and once as events.
#[tokio::test]
async fn the_workers_of_843934a_continue_in_its_directory_and_after_an_import() {
    let stored = Stored::unpack("843934a");
    let recorded = stored.answers("holds");
    let mut export = BufReader::new(File::open(stored.dir.join("holds.jsonl")).unwrap());
    import(&mut export, &stored.dir.join("imported"), false, &mut |_, _| {}).unwrap();
    for directory in ["holds", "imported"] {
        let dir = stored.dir.join(directory);
        let checked = check(&dir, Repair::Nothing, &mut |_, _| {}).unwrap();
        assert!(checked.is_clean(), "{directory}: {:#?}", checked.findings);
        let mut server = Server::open(&dir, written_at(&recorded)).await;
        let wrong = answers::compare(&mut server.connection, &recorded).await;
        assert!(wrong.is_empty(), "{directory}: {wrong:#?}");
        for (id, backlog) in recorded["backlogs"].as_object().unwrap() {
            compare_backlog(&mut server, id, backlog).await;
        }
        for exchange in recorded["work"].as_array().unwrap() {
            repeat_work(&mut server, exchange).await;
        }
        for writer in recorded["writers"].as_array().unwrap() {
            compare_note(&mut server, writer).await;
        }
    }
}

/// Checks the members of a recorded object. Later releases may add others.
#[track_caller]
fn assert_has_members(found: &Value, recorded: &Value) {
    for (name, value) in recorded.as_object().unwrap() {
        assert_eq!(&found[name], value, "{name} of {found}");
    }
}

async fn compare_backlog(server: &mut Server, id: &str, recorded: &Value) {
    let path = format!("/v1/stream/__ds/subscriptions/{id}/backlog");
    let found = body(&server.send(&Request::new("GET", path)).await.expect(200));
    assert_has_members(&found["backlog"], &recorded["backlog"]);
    for stream in found["streams"].as_array().unwrap() {
        assert_has_members(stream, &recorded["streams"][stream["path"].as_str().unwrap()]);
    }
}

async fn repeat_work(server: &mut Server, exchange: &Value) {
    let request = &exchange["send"];
    let response = send_work(server, exchange["id"].as_str().unwrap(), request).await;
    // Without capacity, a worker receives only the holds that were stored.
    if request["capacity"] == 0 {
        assert_has_members(&response, &exchange["got"]);
    } else {
        assert_eq!(new_grants(&response), new_grants(&exchange["got"]), "{request}");
    }
}

/// The grants of a response, without what a repetition may change: their order, their fences, and
/// which of two suspects is first.
fn new_grants(response: &Value) -> Vec<String> {
    let summary = |grant: &Value| {
        let members: &[&str] = if grant["stream"].as_str().unwrap().contains("suspect") {
            &["attempt"]
        } else {
            &["stream", "offset", "attempt", "producer", "removed", "batch"]
        };
        Value::from_iter(members.iter().map(|member| grant[*member].clone())).to_string()
    };
    let mut grants: Vec<_> = response["granted"].as_array().unwrap().iter().map(summary).collect();
    grants.sort();
    grants
}

/// Checks the note that a worker has stored with its output.
async fn compare_note(server: &mut Server, writer: &Value) {
    let path = path_of(writer["stream"].as_str().unwrap());
    let ask = Request::new("POST", path).producer(writer["id"].as_str().unwrap(), 0, 0);
    let offer = server.send(&ask.header("Producer-Claim", "true")).await.expect(204);
    assert_eq!(offer.header("producer-note"), writer["note"].as_str());
    assert!(offer.number("producer-epoch") > writer["epoch"].as_u64(), "{offer:?}");
}
