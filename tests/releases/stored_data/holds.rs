//! Version 2 of the events of subscriptions.
//!
//! The subscriptions `events` and `snapshot` have the same streams and no wake stream. The first has
//! only its events, and the second begins with a snapshot.
//!
//! | stream | state |
//! |---|---|
//! | `in/done` | is acknowledged, after its predecessor was reported as removed |
//! | `in/failed` | has failed once, and pauses for a minute |
//! | `in/held` | is held by `holder`, after it was returned once |
//! | `in/removed` | was deleted with pending data |

use serde_json::{Value, json};
use streamkeeper_testkit::Request;
use streamkeeper_testkit::subscription::body;

use super::server::Server;
use super::{Stored, written_at};

async fn work(server: &mut Server, id: &str, worker: &str) -> Value {
    let request = json!({"worker": worker, "seq": 1, "capacity": 9});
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
