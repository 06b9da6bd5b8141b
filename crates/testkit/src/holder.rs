//! A worker that uses holds, request by request.

use std::time::Duration;

use serde_json::{Value, json};

use crate::subscription::body;
use crate::{Request, Response, Subscription, until};

/// A worker of a subscription. It numbers its requests, and remembers its highest fence.
#[derive(Debug)]
pub struct Holder {
    /// The subscription, with the server to which the next request goes.
    pub subscription: Subscription,
    name: String,
    seq: u64,
    after: u64,
}

impl Holder {
    /// Returns a worker that has sent nothing yet.
    pub fn new(subscription: &Subscription, name: &str) -> Self {
        Self { subscription: subscription.clone(), name: name.to_owned(), seq: 0, after: 0 }
    }

    /// Returns its next request with these further members. The default capacity is 1.
    pub fn request(&mut self, mut members: Value) -> Request {
        self.seq += 1;
        let own = json!({"worker": self.name, "seq": self.seq, "after": self.after, "capacity": 1});
        for (name, value) in own.as_object().expect("an object") {
            if members.get(name).is_none() {
                members[name] = value.clone();
            }
        }
        Request::new("POST", format!("{}/work", self.subscription.path)).body(members.to_string())
    }

    /// Sends a request, and ignores the grants of its response.
    pub async fn send(&mut self, members: Value) -> Response {
        let request = self.request(members);
        self.subscription.send(&request).await
    }

    /// Repeats a request until the server answers it, and returns the body.
    pub async fn work(&mut self, members: Value) -> Value {
        let answered = until(PATIENCE, "a response to `work`", async || {
            let response = self.send(members.clone()).await;
            assert!([200, 204, 503].contains(&response.status), "{response:?}");
            (response.status == 200).then(|| body(&response))
        });
        let response = answered.await;
        let newest = response["granted"].as_array().and_then(|granted| granted.last());
        self.after = newest.and_then(|hold| hold["fence"].as_u64()).unwrap_or(self.after);
        response
    }

    /// Waits for a grant, and returns the first of its response.
    pub async fn next(&mut self, mut members: Value) -> Value {
        members["wait"] = json!(true);
        let grant = async || self.work(members.clone()).await["granted"].get(0).cloned();
        until(PATIENCE, "a grant", grant).await
    }

    /// Acknowledges a hold up to an offset, and waits until it has ended.
    pub async fn finish(&mut self, hold: &Value, offset: &str) {
        let members =
            json!({"capacity": 0, "results": [{"fence": hold["fence"], "offset": offset}]});
        until(PATIENCE, "the end of the hold", async || {
            let response = self.work(members.clone()).await;
            (!response["held"].as_array()?.contains(&hold["fence"])).then_some(())
        })
        .await;
    }
}

/// Long enough for a takeover in a cluster.
const PATIENCE: Duration = Duration::from_secs(60);
