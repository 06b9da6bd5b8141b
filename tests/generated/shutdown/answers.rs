//! The application's route for answers of a model, and its clients.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Json, State};
use axum::routing::{MethodRouter, post};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};
use streamkeeper::{Answers, Streamkeeper};
use streamkeeper_testkit::{Client, Request};
use tokio::sync::watch;
use tokio::time::sleep;

/// The body of `POST /ask`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Question {
    pub(super) id: u64,
    pub(super) words: usize,
    /// The time that the model needs for each word.
    pub(super) pause: Duration,
    /// Whether the client disconnects as soon as the answer has begun.
    pub(super) closes_tab: bool,
}

impl Question {
    fn name(&self) -> String {
        format!("answers/{}", self.id)
    }

    fn events(&self) -> Vec<String> {
        (0..self.words).map(|word| format!("data: {word}\n\n")).collect()
    }

    /// Checks that the text is the whole answer, without an event that reports an early end.
    fn check(&self, text: &str) -> Result<(), String> {
        let text = text.replace(": streamkeeper\n\n", "").replace(": heartbeat\n\n", "");
        if text == self.events().concat() { Ok(()) } else { Err(text) }
    }

    pub(super) async fn ask(self, address: SocketAddr, delay: Duration) -> Result<(), String> {
        sleep(delay).await;
        let body = serde_json::to_vec(&self).unwrap();
        let request = Request::new("POST", "/ask").content("application/json", body);
        let mut client = Client::new(address);
        if self.closes_tab {
            return client.begin(&request).await.map(drop).map_err(|error| error.to_string());
        }
        self.check(&client.send(&request).await.map_err(|error| error.to_string())?.text())
    }

    pub(super) async fn check_stored(&self, keeper: &Streamkeeper) -> Result<(), String> {
        let events = Answers::new(keeper.clone()).resume(self.name()).await.unwrap();
        let events: Vec<_> = events.ok_or("no answer")?.try_collect().await.unwrap();
        self.check(&String::from_utf8_lossy(&events.concat()))
    }
}

/// The ids of the questions that have reached the route.
pub(super) type Asked = watch::Sender<BTreeSet<u64>>;

pub(super) fn route(keeper: &Streamkeeper, asked: &Asked) -> MethodRouter {
    post(answer).with_state((Answers::new(keeper.clone()), asked.clone()))
}

async fn answer(
    State((answers, asked)): State<(Answers, Asked)>,
    Json(question): Json<Question>,
) -> Body {
    asked.send_modify(|asked| _ = asked.insert(question.id));
    let pause = question.pause;
    let model = stream::iter(question.events()).then(move |event| async move {
        sleep(pause).await;
        Ok::<_, Infallible>(event)
    });
    Body::from_stream(answers.keep(question.name(), model).await.unwrap())
}
