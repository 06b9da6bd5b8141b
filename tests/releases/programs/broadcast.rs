//! A stream in place of a `tokio::sync::broadcast` channel: synchronous code sends events, and
//! browsers receive them, also across a restart.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example broadcast
//! curl localhost:4000/events -d hello
//! ```
//!
//! <http://localhost:4000> shows the events.

use std::convert::Infallible;
use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{Html, IntoResponse};
use axum::routing::get;
use streamkeeper::prelude::*;
use streamkeeper::storage::StorageError::TooLarge;
use streamkeeper::{AppendError, ReadError, Unavailable, shutdown_signal};
use streamkeeper_http::serve_until;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

const DEADLINE: Duration = Duration::from_secs(4);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let socket = TcpListener::bind("127.0.0.1:4000").await?;
    let keeper = Streamkeeper::builder().log("broadcast-data").start().await?;
    keeper.create("events", CreateRequest::json()).await?;
    let (sender, queue) = mpsc::channel(10_000);
    let (stop, stopped) = oneshot::channel();
    let writer = tokio::spawn(write(keeper.clone(), queue, stopped));

    serve_until(socket, app(keeper.clone(), sender), &keeper, shutdown_signal(), DEADLINE).await?;
    // Stores the queued events before the streams stop.
    drop(stop);
    writer.await?;
    keeper.shutdown(DEADLINE).await;
    Ok(())
}

async fn write<T: serde::Serialize>(
    keeper: Streamkeeper,
    mut queue: mpsc::Receiver<T>,
    mut stopped: oneshot::Receiver<()>,
) {
    loop {
        let mut batch = Vec::new();
        tokio::select! {
            // Refuses new events, even if senders still exist.
            _ = &mut stopped, if !queue.is_closed() => queue.close(),
            count = queue.recv_many(&mut batch, 1000) => {
                if count == 0 {
                    return;
                }
                store(&keeper, batch).await;
            }
        }
    }
}

async fn store<T: serde::Serialize>(keeper: &Streamkeeper, batch: Vec<T>) {
    let mut batches = vec![batch];
    while let Some(mut batch) = batches.pop() {
        // Each element becomes one message.
        let request = AppendRequest::json_of(&batch).expect("events are plain JSON");
        match keeper.append_when_room("events", request).await {
            Ok(_) => {}
            // Nothing was written, so try each half, in order.
            Err(AppendError::Unavailable(Unavailable::Storage(TooLarge { .. })))
                if batch.len() > 1 =>
            {
                let second_half = batch.split_off(batch.len() / 2);
                batches.extend([second_half, batch]);
            }
            Err(error) => eprintln!("{} events may be lost: {error}", batch.len()),
        }
    }
}

fn app(keeper: Streamkeeper, sender: mpsc::Sender<String>) -> Router {
    let send = async move |text: String| match sender.try_send(text) {
        Ok(()) => StatusCode::ACCEPTED,
        Err(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    Router::new()
        .route("/", get(Html(PAGE)))
        .route("/events", get(subscribe).post(send))
        .with_state(keeper)
}

async fn subscribe(State(keeper): State<Streamkeeper>, headers: HeaderMap) -> impl IntoResponse {
    let seen = headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse().ok());
    let mut listener = keeper.listener();
    listener.listen("events", seen.map_or(ReadFrom::Last(100), ReadFrom::At));
    let events = listener.flat_map(|update| futures::stream::iter(events(update)));
    Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(KeepAlive::default())
}

fn events(update: Update) -> Vec<Event> {
    let event = |it: &Message| Event::default().id(it.offset.to_string()).data(it.text());
    match update {
        Update::Data(messages) => messages.iter().map(event).collect(),
        // The tab's offset no longer exists. The empty id makes it reconnect as a new tab.
        Update::Error(ReadError::Stale(_) | ReadError::Trimmed(_)) => {
            vec![Event::default().event("reset").id("").data("reset")]
        }
        // After any other error, such as a shutdown, the tab reconnects at its offset.
        _ => Vec::new(),
    }
}

const PAGE: &str = r#"<!doctype html>
<meta charset="utf-8">
<title>Events</title>
<pre id="log"></pre>
<script>
  const events = new EventSource("/events")
  events.onmessage = (event) => log.append(JSON.parse(event.data) + "\n")
  events.addEventListener("reset", () => log.replaceChildren())
</script>
"#;
