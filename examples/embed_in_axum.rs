//! The streams' service in an axum application, beside the application's own routes.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example embed_in_axum
//! ```
//!
//! The application listens on a free port, sends itself a few requests, and stops. Its own route
//! writes to a stream through the handle, and HTTP clients read the same stream: both use one
//! system.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::net::SocketAddr;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::routing::{get, post};
use streamkeeper::{AppendRequest, CreateRequest, Streamkeeper};
use streamkeeper_http::{HttpConfig, Problem, StreamService};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    keeper.create("audit", CreateRequest::json()).await?;

    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let server = tokio::spawn(axum::serve(listener, app(&keeper)).into_future());

    for request in [
        "GET /hello HTTP/1.1",
        "POST /login HTTP/1.1",
        "GET /streams/audit HTTP/1.1",
        "PUT /streams/notes/today HTTP/1.1",
        "GET /streams/nothing HTTP/1.1",
    ] {
        println!("> {request}\n{}\n", ask(address, request).await?);
    }

    server.abort();
    keeper.shutdown(Duration::from_secs(5)).await;
    Ok(())
}

/// The application's own routes, and the streams below `/streams`.
fn app(keeper: &Streamkeeper) -> Router {
    Router::new()
        .route("/hello", get(|| async { "hello" }))
        .route("/login", post(login))
        .with_state(keeper.clone())
        .nest_service("/streams", StreamService::open(keeper.clone(), HttpConfig::default()))
}

/// Records each login in the stream `audit` before it responds.
async fn login(State(keeper): State<Streamkeeper>) -> Result<&'static str, Problem> {
    keeper.append("audit", AppendRequest::json(r#"{"event": "login"}"#)).await?;
    Ok("welcome")
}

/// Sends a request on a new connection, and returns the status line and the body of the response.
async fn ask(address: SocketAddr, request: &str) -> Result<String, Box<dyn Error>> {
    let mut connection = TcpStream::connect(address).await?;
    let head = format!("{request}\r\nHost: {address}\r\nConnection: close\r\n\r\n");
    connection.write_all(head.as_bytes()).await?;
    let mut answer = String::new();
    connection.read_to_string(&mut answer).await?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("not an HTTP response")?;
    Ok(format!("< {}\n< {body}", head.lines().next().unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_runs() {
        main().expect("it runs");
    }

    #[tokio::test]
    async fn an_event_source_receives_the_events() {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        keeper.create("audit", CreateRequest::json().body("1")).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url =
            format!("http://{}/streams/audit?offset=-1&live=sse", listener.local_addr().unwrap());
        streamkeeper_testkit::spawn(axum::serve(listener, app(&keeper)).into_future());
        streamkeeper_testkit::browser::check_first_event(&url, "data", "[1]").await;
    }
}
