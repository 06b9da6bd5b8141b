//! An axum application that keeps, resumes and stops the answers of a model.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example answers
//! curl -N localhost:4000/chats/7 -d 'one word after the other'
//! ```

use std::env;
use std::error::Error;
use std::sync::OnceLock;
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use serde_json::json;
use streamkeeper::{AnswerError, AnswerEvents, Answers, Streamkeeper, shutdown_signal};
use streamkeeper_http::serve_until;
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    if let (Ok(url), Ok(name)) = (env::var("OPENAI_BASE_URL"), env::var("MODEL")) {
        prepare_tls();
        PROVIDER.get_or_init(|| (url, name));
    }
    let listener = TcpListener::bind("127.0.0.1:4000").await?;
    let keeper = Streamkeeper::builder().memory().start().await?;
    let guard = keeper.shutdown_guard(Duration::from_secs(5));
    // Running answers have this long to finish. Docker waits only 10 s, unless you raise its limit.
    let deadline = Duration::from_secs(20);
    serve_until(listener, app(keeper.clone()), &keeper, shutdown_signal(), deadline).await?;
    guard.shutdown().await;
    Ok(())
}

fn app(keeper: Streamkeeper) -> Router {
    let chat = post(ask).get(resume).delete(stop);
    Router::new().route("/chats/{id}", chat).with_state(Answers::new(keeper))
}

async fn ask(State(answers): State<Answers>, Path(id): Path<u64>, question: String) -> Response {
    match model(&question).await {
        Ok(events) => respond(answers.keep(format!("chats/{id}"), events).await.map(Some)),
        Err(error) => {
            eprintln!("{error}");
            StatusCode::BAD_GATEWAY.into_response()
        }
    }
}

async fn resume(State(answers): State<Answers>, Path(id): Path<u64>) -> Response {
    respond(answers.resume(format!("chats/{id}")).await)
}

async fn stop(State(answers): State<Answers>, Path(id): Path<u64>) -> Response {
    respond(answers.stop(format!("chats/{id}")).await.map(|()| None))
}

fn respond(answer: Result<Option<AnswerEvents>, AnswerError>) -> Response {
    let events = [("content-type", "text/event-stream")];
    let unbuffered = [("cache-control", "no-cache, no-transform"), ("x-accel-buffering", "no")];
    match answer {
        Ok(Some(answer)) => (events, unbuffered, Body::from_stream(answer)).into_response(),
        Ok(None) => StatusCode::NO_CONTENT.into_response(),
        Err(error) => {
            // The error may contain paths or stored data, so it is not for clients.
            eprintln!("{error}");
            StatusCode::SERVICE_UNAVAILABLE.into_response()
        }
    }
}

/// The server-sent events of a model.
type Events = BoxStream<'static, reqwest::Result<Bytes>>;

/// The base URL and the name of a real model. Only `main` sets them, so no test calls a provider.
static PROVIDER: OnceLock<(String, String)> = OnceLock::new();

async fn model(question: &str) -> reqwest::Result<Events> {
    match PROVIDER.get() {
        Some((url, name)) => call_provider(url, name, question).await,
        None => Ok(script(question)),
    }
}

async fn call_provider(url: &str, model: &str, question: &str) -> reqwest::Result<Events> {
    let messages = [json!({"role": "user", "content": question})];
    let body = json!({"model": model, "messages": messages, "stream": true});
    let response = reqwest::Client::new()
        .post(format!("{}/chat/completions", url.trim_end_matches('/')))
        .bearer_auth(env::var("OPENAI_API_KEY").unwrap_or_else(|_| "none".to_owned()))
        .header("content-type", "application/json")
        .body(body.to_string())
        .send()
        .await?;
    Ok(response.error_for_status()?.bytes_stream().boxed())
}

/// Selects the cryptography of reqwest. Fails if it is selected already.
fn prepare_tls() {
    #[allow(deprecated, reason = "ring has no post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}

/// Repeats the question slowly, in place of a real model.
fn script(question: &str) -> Events {
    let events = question.split_whitespace().map(|word| format!("data: {word}\n\n"));
    let delayed = stream::iter(Vec::from_iter(events)).then(|event| async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        Ok(Bytes::from(event))
    });
    delayed.boxed()
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use axum::http::Request;
    use streamkeeper_testkit::{program, rig};
    use tower::ServiceExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_kept_resumed_and_stopped() {
        let app = app(Streamkeeper::builder().memory().start().await.unwrap());
        let send = async |method| {
            let request = Request::builder().method(method).uri("/chats/7");
            app.clone().oneshot(request.body(Body::from("a b")).unwrap()).await.unwrap()
        };
        let body = async |response: Response| to_bytes(response.into_body(), 1000).await.unwrap();
        assert_eq!(send("GET").await.status(), 204);
        drop(send("POST").await);
        assert_eq!(body(send("GET").await).await, ": streamkeeper\n\ndata: a\n\ndata: b\n\n");
        let asked = send("POST").await;
        assert_eq!(send("DELETE").await.status(), 204);
        assert!(body(asked).await.starts_with(b": streamkeeper\n\n: streamkeeper stopped\n"));
    }

    #[tokio::test]
    async fn a_provider_sends_its_events_and_its_refusal_is_an_error() {
        let complete = async |axum::Json(body): axum::Json<serde_json::Value>| {
            match body["messages"][0]["content"].as_str() {
                Some("hello") => Ok(format!("data: {}\n\n", body["model"])),
                _ => Err(StatusCode::BAD_REQUEST),
            }
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/v1", listener.local_addr().unwrap());
        let provider = Router::new().route("/v1/chat/completions", post(complete));
        tokio::spawn(axum::serve(listener, provider).into_future());
        prepare_tls();
        let events = call_provider(&url, "small", "hello").await.unwrap();
        assert_eq!(to_bytes(Body::from_stream(events), 100).await.unwrap(), "data: \"small\"\n\n");
        let refusal = call_provider(&url, "small", "other").await.err().unwrap();
        assert_eq!(refusal.status(), Some(StatusCode::BAD_REQUEST));
    }

    #[tokio::test]
    async fn a_running_answer_is_complete_after_each_stop_signal() {
        program::main_of_child(main);
        let Some(address) = rig::fixed_address(4000) else { return };
        let request = streamkeeper_testkit::Request::new("POST", "/chats/7");
        for signal in program::STOP_SIGNALS {
            let mut server = program::Program::start(&[]);
            let answer = server.stop_during(signal, address, &request, "a b").await;
            assert_eq!(answer.text(), ": streamkeeper\n\ndata: a\n\ndata: b\n\n");
        }
    }

    #[tokio::test]
    async fn an_event_source_receives_the_events() {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        drop(ask(State(Answers::new(keeper.clone())), Path(7), "hello".into()).await);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/chats/7", listener.local_addr().unwrap());
        streamkeeper_testkit::spawn(axum::serve(listener, app(keeper)).into_future());
        streamkeeper_testkit::browser::check_first_event(&url, "message", "hello").await;
    }
}
