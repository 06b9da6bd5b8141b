//! A stream in place of a `tokio::sync::broadcast` channel: synchronous code sends events, and
//! browsers receive them, also across a restart.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example broadcast
//! curl localhost:4000/events -d hello
//! ```
//!
//! <http://localhost:4000> shows the events, in the way that the example `live_page` explains.

#[path = "live_page/events.rs"]
mod events;

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Html;
use axum::routing::get;
use streamkeeper::prelude::*;
use streamkeeper::storage::StorageError::TooLarge;
use streamkeeper::{AppendError, Unavailable, shutdown_signal};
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
    let subscribe = async move |request: Parts| {
        events::respond(&keeper, "events", ReadFrom::Last(100), &request)
    };
    Router::new()
        .route("/", get(Html(PAGE)))
        .route("/follow.js", get(events::SCRIPT))
        .route("/events", get(subscribe).post(send))
}

const PAGE: &str = r#"<!doctype html>
<meta charset="utf-8">
<title>Events</title>
<h1>Events <small id="state"></small></h1>
<ul id="messages"></ul>
<script src="/follow.js"></script>
<script>follow("/events", JSON.parse)</script>
"#;

#[cfg(test)]
mod tests {
    use streamkeeper::SystemConfig;
    use streamkeeper_testkit::browser::Tab;
    use streamkeeper_testkit::{Request, program, rig, within};

    use super::*;

    #[tokio::test]
    async fn every_accepted_event_is_stored_in_order_although_a_thread_keeps_sending() {
        let data = tempfile::tempdir().unwrap();
        let keeper = Streamkeeper::builder().log(&data).start().await.unwrap();
        keeper.create("events", CreateRequest::json()).await.unwrap();
        let (sender, queue) = mpsc::channel(10_000);
        let (stop, stopped) = oneshot::channel();
        let sending = std::thread::spawn(move || {
            (0..25_000).for_each(|number| sender.blocking_send(number).unwrap());
            drop(stop);
            (25_000..usize::MAX).find(|number| sender.blocking_send(*number).is_err()).unwrap()
        });
        within("the end of the writer", write(keeper.clone(), queue, stopped)).await;
        let accepted = (0..sending.join().unwrap()).map(|number| number.to_string());
        assert!(keeper.read_all("events").await.unwrap().iter().map(Message::text).eq(accepted));
        keeper.shutdown(DEADLINE).await;
    }

    #[tokio::test]
    async fn a_batch_above_the_size_limit_loses_only_the_event_that_can_never_fit() {
        let config = SystemConfig::default().pending_bytes_per_stream(4096);
        let keeper = Streamkeeper::builder().memory().config(config).start().await.unwrap();
        keeper.create("events", CreateRequest::json()).await.unwrap();
        let mut events = Vec::from_iter((0..100).map(|number| format!("{number:0100}")));
        events[30] = "x".repeat(4096);
        let (sender, queue) = mpsc::channel(events.len());
        for event in &events {
            sender.try_send(event.clone()).unwrap();
        }
        let (_, stopped) = oneshot::channel();
        within("the end of the writer", write(keeper.clone(), queue, stopped)).await;

        events.remove(30);
        let stored = keeper.read_all("events").await.unwrap();
        assert_eq!(
            Vec::from_iter(stored.iter().filter_map(|it| it.value::<String>().unwrap())),
            events
        );
        keeper.shutdown(DEADLINE).await;
    }

    #[tokio::test]
    async fn an_event_during_the_shutdown_is_stored_and_an_open_tab_continues_with_it() {
        program::main_of_child(main);
        let Some(address) = rig::fixed_address(4000) else { return };
        let mut first = program::Program::start(&[]);
        drop(program::connect(address).await);
        let Some(mut tab) = Tab::open(&format!("http://{address}")) else { return };
        let post = |text| format!("fetch('/events', {{ method: 'POST', body: '{text}' }})");
        tab.evaluate(&post("one")).await;
        tab.shows("li", &["one"]).await;
        let request = Request::new("POST", "/events");
        first.stop_during(rig::Signal::TERM, address, &request, "two").await.expect(202);

        let data = first.dir().join("broadcast-data");
        let keeper = Streamkeeper::builder().log(data).start().await.unwrap();
        let socket = TcpListener::bind(address).await.unwrap();
        let watching = tab.shows("li", &["one", "two"]);
        let app = app(keeper.clone(), mpsc::channel(1).0);
        serve_until(socket, app, &keeper, watching, DEADLINE).await.unwrap();
        keeper.shutdown(DEADLINE).await;
    }
}
