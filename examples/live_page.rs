//! A page that shows a stream live: a `Listener` behind server-sent events, in an axum application.
//!
//! ```sh
//! PORT=8080 cargo run -p streamkeeper-examples --example live_page
//! ```
//!
//! Open the address that it prints: text typed in one window appears in all of them. Each window
//! has its own listener, which returns messages with their offsets. The offset is the event's id,
//! so a browser that lost its connection continues where it was. The stream is in memory, so after
//! a restart an open window begins again. Without `PORT`, each run selects another port. With
//! `--once` the program requests the page itself and ends.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::convert::Infallible;
use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{Html, IntoResponse, Response};
use axum::routing::get;
use futures::{Stream, StreamExt};
use streamkeeper::{
    AppendRequest, CreateRequest, Message, ReadError, ReadFrom, StreamName, Streamkeeper, Update,
    shutdown_signal,
};
use streamkeeper_http::{Problem, serve_until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const DEADLINE: Duration = Duration::from_secs(5);

/// The state of the application: a system and the stream to show.
#[derive(Clone)]
struct Room {
    keeper: Streamkeeper,
    name: StreamName,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let once = std::env::args().any(|argument| argument == "--once");
    let keeper = Streamkeeper::builder().start().await?;
    let room = Room { keeper: keeper.clone(), name: StreamName::new("chat/lobby")? };
    keeper.create(&room.name, CreateRequest::text().body("welcome")).await?;

    let port = std::env::var("PORT").map_or(Ok(0), |port| port.parse())?;
    let listener = TcpListener::bind(("127.0.0.1", port)).await?;
    let address = listener.local_addr()?;
    println!("http://{address}");
    let mut result = Ok(());
    // Inside `stop`, the handlers would be installed only after the first connections.
    let signal = shutdown_signal();
    let stop = async { if once { result = look(address).await } else { signal.await } };
    // At the stop, the listeners end, and with them their responses.
    serve_until(listener, app(room), &keeper, stop, DEADLINE).await?;
    keeper.shutdown(DEADLINE).await;
    result
}

fn app(room: Room) -> Router {
    let chat = get(listen).post(say);
    Router::new().route("/", get(|| async { Html(PAGE) })).route("/chat", chat).with_state(room)
}

async fn say(State(room): State<Room>, text: Bytes) -> Result<StatusCode, Problem> {
    room.keeper.append(&room.name, AppendRequest::text(text)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Sends the updates of a listener as server-sent events.
async fn listen(State(room): State<Room>, headers: HeaderMap) -> Response {
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok());
    let from = last.and_then(|id| id.parse().ok()).map_or(ReadFrom::Start, ReadFrom::At);
    let mut listener = room.keeper.listener();
    listener.listen(&room.name, from);
    let body = Body::from_stream(events(listener).map(Ok::<_, Infallible>));
    ([(header::CONTENT_TYPE, "text/event-stream")], body).into_response()
}

fn events(updates: impl Stream<Item = Update>) -> impl Stream<Item = String> {
    updates.map(|update| match update {
        Update::Data(messages) => messages.iter().map(event).collect(),
        // Without `retry`, a browser waits for seconds before it reconnects.
        Update::Status(status) => format!("retry: 500\nevent: status\ndata: {status:?}\n\n"),
        Update::Complete => "event: status\ndata: Complete\n\n".into(),
        // The page's offset no longer exists. The empty id makes it reconnect at the start.
        Update::Error(ReadError::Stale(_) | ReadError::Trimmed(_)) => {
            "id:\nevent: reset\ndata: reset\n\n".into()
        }
        // Unlike the error, a `Problem` contains no paths or stored data.
        Update::Error(error) => format!("event: status\ndata: {}\n\n", Problem::from(error)),
    })
}

/// Formats a message as an event, with one `data` field per line.
fn event(message: &Message) -> String {
    let text = message.text();
    let lines = text.split(['\n', '\r']).map(|line| format!("data: {line}\n"));
    format!("id: {}\n{}\n", message.offset, lines.collect::<String>())
}

const PAGE: &str = r#"<!doctype html>
<meta charset="utf-8">
<title>Lobby</title>
<h1>Lobby <small id="status"></small></h1>
<ul id="messages"></ul>
<form id="form"><input id="text" autofocus autocomplete="off"></form>
<script>
  const by = (id) => document.getElementById(id)
  const events = new EventSource("/chat")
  events.onmessage = (event) => {
    const item = document.createElement("li")
    item.textContent = event.data
    by("messages").append(item)
  }
  events.addEventListener("status", (event) => {
    by("status").textContent = event.data
    if (event.data === "Complete") events.close()
  })
  events.addEventListener("reset", () => by("messages").replaceChildren())
  by("form").onsubmit = (event) => {
    event.preventDefault()
    fetch("/chat", { method: "POST", body: by("text").value })
    by("text").value = ""
  }
</script>
"#;

/// A minimal browser: opens the event stream, sends a message, and reads until it arrives.
async fn look(address: SocketAddr) -> Result<(), Box<dyn Error>> {
    let mut events = TcpStream::connect(address).await?;
    events.write_all(b"GET /chat HTTP/1.1\r\nhost: localhost\r\n\r\n").await?;
    let mut speaker = TcpStream::connect(address).await?;
    let request = "POST /chat HTTP/1.1\r\nhost: localhost\r\ncontent-length: 5\r\n\r\nhello";
    speaker.write_all(request.as_bytes()).await?;

    let mut seen = String::new();
    let mut buffer = [0; 4096];
    while !seen.contains("data: hello") {
        let read = events.read(&mut buffer).await?;
        if read == 0 {
            return Err("the page ended early".into());
        }
        seen.push_str(&String::from_utf8_lossy(&buffer[..read]));
    }
    println!("{seen}");
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use streamkeeper::Offset;
    use streamkeeper_testkit::browser::Tab;
    use streamkeeper_testkit::{Request, program, rig};

    #[tokio::test]
    async fn messages_appear_on_the_page() {
        let keeper = Streamkeeper::builder().start().await.expect("it starts");
        let room = Room { keeper: keeper.clone(), name: StreamName::new("room").expect("a name") };
        let welcome = CreateRequest::text().body("two\nlines");
        keeper.create(&room.name, welcome).await.expect("it is created");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let server = tokio::spawn(axum::serve(listener, app(room)).into_future());
        look(address).await.expect("a page");
        keeper.shutdown(Duration::from_secs(5)).await;
        server.abort();
    }

    #[test]
    fn a_message_of_two_lines_is_one_event_and_its_id_the_offset() {
        let start = Offset::new(0);
        let offset = Offset::new(3);
        let message = Message { start, offset, data: Bytes::from_static(b"a\nb") };
        assert_eq!(event(&message), format!("id: {offset}\ndata: a\ndata: b\n\n"));
    }

    #[tokio::test]
    async fn a_running_request_succeeds_after_each_stop_signal() {
        program::main_of_child(main);
        for signal in program::STOP_SIGNALS {
            let mut server = program::Program::start(&[]);
            let address = server.printed_address().await;
            let request = Request::new("POST", "/chat");
            server.stop_during(signal, address, &request, "bye").await.expect(204);
        }
    }

    #[tokio::test]
    async fn a_tab_continues_after_a_restart_of_the_program() {
        program::main_of_child(main);
        let port = rig::port().to_string();
        let first = program::Program::start(&[("PORT", &port)]);
        let address = first.printed_address().await;
        let Some(mut tab) = Tab::open(&format!("http://{address}")) else { return };
        let say = |text| format!("by('text').value = '{text}'; by('form').requestSubmit()");
        tab.evaluate(&say("before")).await;
        tab.shows("li", &["welcome", "before"]).await;
        drop(first);

        let second = program::Program::start(&[("PORT", &port)]);
        second.printed_address().await;
        tab.evaluate(&say("after")).await;
        tab.shows("li", &["welcome", "after"]).await;
    }

    #[tokio::test]
    async fn a_tab_continues_after_a_trim_and_a_replacement_and_stops_at_the_end() {
        let data = tempfile::tempdir().unwrap();
        let address = rig::address();
        let listener = TcpListener::bind(address).await.unwrap();
        let Some(mut tab) = Tab::open(&format!("http://{address}")) else { return };
        let name = StreamName::new("room").unwrap();
        let app = |keeper: &Streamkeeper| app(Room { keeper: keeper.clone(), name: name.clone() });
        let keeper = Streamkeeper::builder().log(&data).start().await.unwrap();
        keeper.create(&name, CreateRequest::text().body("one")).await.unwrap();
        let watching = tab.shows("li", &["one"]);
        serve_until(listener, app(&keeper), &keeper, watching, DEADLINE).await.unwrap();
        let missed = keeper.append(&name, AppendRequest::text("missed")).await.unwrap();
        keeper.append(&name, AppendRequest::text("two")).await.unwrap();
        keeper.trim(&name, missed.next_offset).await.unwrap();
        keeper.shutdown(DEADLINE).await;

        let keeper = Streamkeeper::builder().log(&data).start().await.unwrap();
        let watching = async {
            tab.shows("li", &["two"]).await;
            keeper.delete(&name).await.unwrap();
            keeper.create(&name, CreateRequest::text().body("new")).await.unwrap();
            tab.shows("li", &["new"]).await;
            keeper.close(&name).await.unwrap();
            tab.shows("#status", &["Complete"]).await;
            assert_eq!(tab.evaluate("events.readyState === EventSource.CLOSED").await, "true");
        };
        let listener = TcpListener::bind(address).await.unwrap();
        serve_until(listener, app(&keeper), &keeper, watching, DEADLINE).await.unwrap();
        keeper.shutdown(DEADLINE).await;
    }
}
