//! A page that shows a stream live: a `Listener` behind server-sent events, in an axum application.
//!
//! ```sh
//! PORT=8080 cargo run -p streamkeeper-examples --example live_page
//! ```
//!
//! Open the address that it prints: text typed in one window appears in all of them. The stream is
//! in memory, so after a restart an open window begins again. Without `PORT`, each run selects
//! another port. With `--once` the program requests the page itself and ends.
//!
//! To copy: `live_page/events.rs` sends the events, and `live_page/follow.js` shows them.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

#[path = "live_page/events.rs"]
mod events;

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{Html, Response};
use axum::routing::get;
use streamkeeper::{
    AppendRequest, CreateRequest, ReadFrom, StreamName, Streamkeeper, shutdown_signal,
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
    let keeper = Streamkeeper::builder().memory().start().await?;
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
    Router::new()
        .route("/", get(Html(PAGE)))
        .route("/follow.js", get(events::SCRIPT))
        .route("/chat", get(listen).post(say))
        .with_state(room)
}

async fn say(State(room): State<Room>, text: Bytes) -> Result<StatusCode, Problem> {
    room.keeper.append(&room.name, AppendRequest::text(text)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn listen(State(room): State<Room>, request: Parts) -> Response {
    events::respond(&room.keeper, room.name.as_str(), ReadFrom::Start, &request)
}

const PAGE: &str = r#"<!doctype html>
<meta charset="utf-8">
<title>Lobby</title>
<h1>Lobby <small id="state"></small></h1>
<ul id="messages"></ul>
<form id="form"><input id="text" autofocus autocomplete="off"></form>
<script src="/follow.js"></script>
<script>
  follow("/chat")
  form.onsubmit = (event) => {
    event.preventDefault()
    fetch("/chat", { method: "POST", body: text.value })
    text.value = ""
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
    use streamkeeper_testkit::browser::Tab;
    use streamkeeper_testkit::{Request, program, rig};

    #[tokio::test]
    async fn messages_appear_on_the_page() {
        let keeper = Streamkeeper::builder().memory().start().await.expect("it starts");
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
        let say = |text| format!("text.value = '{text}'; form.requestSubmit()");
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
            keeper.create(&name, CreateRequest::text().body("two\nlines")).await.unwrap();
            tab.shows("li", &["two\nlines"]).await;
            keeper.close(&name).await.unwrap();
            tab.shows("#state", &["Complete"]).await;
            let is_reopened = "new Promise((done) => { \
                EventSource = function () { done(true) }; setTimeout(done, 3500, false) })";
            assert_eq!(tab.evaluate(is_reopened).await, "false");
        };
        let listener = TcpListener::bind(address).await.unwrap();
        serve_until(listener, app(&keeper), &keeper, watching, DEADLINE).await.unwrap();
        keeper.shutdown(DEADLINE).await;
    }
}
