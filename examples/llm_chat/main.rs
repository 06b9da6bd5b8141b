//! A chat whose answers are streams: they survive a page reload, a crash and `kill -9`.
//!
//! ```sh
//! cargo run --release --bin llm_chat
//! ```
//!
//! Open http://localhost:4000. A built-in script answers. For a real model, set `OPENAI_BASE_URL`
//! and `MODEL`, or only `ANTHROPIC_API_KEY` or `OPENAI_API_KEY`. `llm_chat ADDRESS DIRECTORY`
//! changes the address and the storage directory.
//!
//! `writer.rs` writes each answer into a stream with a live append, `chat.js` reads it with
//! `live=raw`, and `official_client.mjs` reads it with the official TypeScript client.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

mod chat;
mod models;
mod prompt;
mod script;
mod writer;

use std::error::Error;
use std::time::Duration;

use async_trait::async_trait;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use chat::{Chats, Failure};
use futures::StreamExt;
use models::Model;
use serde_json::{Value, json};
use streamkeeper::{Streamkeeper, SupervisionEvent, shutdown_signal};
use streamkeeper_http::{Access, Authorizer, Denied, HttpConfig, StreamService, serve_until};
use tokio::net::TcpListener;

const USAGE: &str = "A chat whose answers survive a page reload, a crash and kill -9.

Usage: llm_chat [ADDRESS [DIRECTORY]]

  ADDRESS    Host and port [default: localhost:4000]
  DIRECTORY  Directory of the streams [default: llm-chat-data]

A script answers, unless ANTHROPIC_API_KEY or OPENAI_API_KEY is set.
For any OpenAI-compatible server, set OPENAI_BASE_URL and MODEL.";

/// Lets browsers read streams but not write them.
struct ReadOnly;

#[async_trait]
impl Authorizer for ReadOnly {
    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
        if access.action.is_read() { Ok(()) } else { Err(Denied::Forbidden) }
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error + Send + Sync>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    if arguments.iter().any(|argument| argument == "-h" || argument == "--help") {
        println!("{USAGE}");
        return Ok(());
    }
    if arguments.len() > 2 || arguments.iter().any(|argument| argument.starts_with('-')) {
        return Err("expected llm_chat [ADDRESS [DIRECTORY]]; see --help".into());
    }
    let mut arguments = arguments.into_iter();
    let address = arguments.next().unwrap_or_else(|| "localhost:4000".to_owned());
    let data = arguments.next().unwrap_or_else(|| "llm-chat-data".to_owned());
    let keeper = Streamkeeper::builder().log(&data).start().await?;
    let guard = keeper.shutdown_guard(Duration::from_secs(5));
    let chats = Chats::new(keeper.clone(), Model::from_env());
    chats.resume().await?;

    let listener = TcpListener::bind(&address).await?;
    println!("listening on http://{} ({})", listener.local_addr()?, chats.model());
    println!("end it as rudely as you like: kill -9 {}", std::process::id());
    serve_until(listener, app(chats), &keeper, shutdown_signal(), Duration::from_secs(5)).await?;
    guard.shutdown().await;
    Ok(())
}

fn app(chats: Chats) -> Router {
    let streams = StreamService::open(chats.keeper.clone(), HttpConfig::default());
    let streams = streams.authorizer(ReadOnly).at("/v1/stream");
    Router::new()
        .route("/", get(page))
        .route("/chats/{chat}", get(page))
        .route("/chats", post(create))
        .route("/chats/{chat}/say", post(say))
        .route("/chats/{chat}/answers/{answer}/stop", post(stop))
        .route("/chats/{chat}/answers/{answer}/crash", post(crash))
        .route("/files/{file}", get(file))
        .with_state(chats)
        .merge(streams.routes())
}

async fn create(State(chats): State<Chats>) -> Result<Json<Value>, Refusal> {
    Ok(Json(json!({ "chat": chats.create().await? })))
}

async fn say(
    State(chats): State<Chats>,
    Path(chat): Path<String>,
    text: String,
) -> Result<Json<Value>, Refusal> {
    let stream = chats.say(&format!("chats/{chat}"), text).await?;
    Ok(Json(json!({ "stream": stream })))
}

async fn stop(
    State(chats): State<Chats>,
    Path((chat, answer)): Path<(String, String)>,
) -> StatusCode {
    if chats.stop(&format!("chats/{chat}/answers/{answer}")) {
        StatusCode::NO_CONTENT
    } else {
        StatusCode::CONFLICT
    }
}

/// Kills the actor of an answer's stream, and reports how its supervisor reacts.
async fn crash(
    State(chats): State<Chats>,
    Path((chat, answer)): Path<(String, String)>,
) -> Json<Vec<String>> {
    let stream = format!("chats/{chat}/answers/{answer}");
    let mut events = chats.keeper.events();
    if !chats.keeper.kill(&stream) {
        return Json(vec!["the stream is not in memory at the moment".to_owned()]);
    }
    let mut messages = Vec::new();
    let watch = async {
        while let Some(event) = events.next().await {
            if event.name().is_none_or(|name| name.as_str() != stream) {
                continue;
            }
            match event {
                SupervisionEvent::Crashed { cause, .. } => {
                    messages.push(format!("the stream crashed: {cause}"))
                }
                SupervisionEvent::Restarting { restarts, .. } => {
                    messages.push(format!("its supervisor restarts it (restart {restarts})"));
                }
                SupervisionEvent::Started { .. } => {
                    messages.push("it is running again with all acknowledged data".to_owned());
                    return;
                }
                SupervisionEvent::Quarantined { .. } => {
                    messages.push("too many crashes: the stream is quarantined for a minute and can only be read".to_owned());
                    return;
                }
                _ => {}
            }
        }
    };
    // Do not wait for a restart with a long backoff.
    let _ = tokio::time::timeout(Duration::from_secs(3), watch).await;
    Json(messages)
}

async fn page(State(chats): State<Chats>) -> Response {
    let page = include_str!("page.html");
    let page = if chats.is_scripted() {
        page.replace("data-model=\"service\"", "data-model=\"script\"")
    } else {
        page.to_owned()
    };
    serve("text/html; charset=utf-8", page)
}

async fn file(Path(file): Path<String>) -> Response {
    match &*file {
        "chat.js" => serve("text/javascript; charset=utf-8", include_str!("chat.js")),
        "answer.js" => serve("text/javascript; charset=utf-8", include_str!("answer.js")),
        "page.js" => serve("text/javascript; charset=utf-8", include_str!("page.js")),
        "style.css" => serve("text/css; charset=utf-8", include_str!("style.css")),
        "icon.svg" => serve("image/svg+xml", include_str!("icon.svg")),
        _ => StatusCode::NOT_FOUND.into_response(),
    }
}

fn serve(kind: &'static str, content: impl Into<Body>) -> Response {
    let policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                  frame-src 'self'; frame-ancestors 'self'";
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, policy),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, content.into()).into_response()
}

/// An error response, shown by the page.
struct Refusal(Failure);

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Self {
        Self(failure)
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        // The error may contain paths or stored data, so it is not for pages.
        eprintln!("{}", self.0);
        let text = "The request failed. The terminal of the chat shows why.";
        (StatusCode::SERVICE_UNAVAILABLE, text).into_response()
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper::prelude::*;

    use super::*;

    async fn text(keeper: &Streamkeeper, stream: &str) -> String {
        let page = keeper.read(stream, ReadFrom::Start, 1 << 20).await.expect("it is read");
        page.messages().map(|message| message.text()).collect()
    }

    async fn closed(keeper: &Streamkeeper, stream: &str) {
        let mut listener = keeper.listener();
        listener.listen(stream, ReadFrom::Start);
        while !matches!(listener.next().await.expect("it is closed"), Update::Complete) {}
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_is_the_same_whatever_crashes_and_stops_only_when_it_is_told() {
        let keeper = Streamkeeper::builder().memory().start().await.expect("it starts");
        let chats = Chats::new(keeper.clone(), Model::Script);
        let chat = chats.create().await.expect("a chat");
        let first = chats.say(&chat, "what is a stream?".to_owned()).await.expect("an answer");
        // The actor is killed repeatedly while the answer is written.
        for _ in 0..3 {
            tokio::time::sleep(Duration::from_millis(700)).await;
            keeper.kill(&first);
        }
        closed(&keeper, &first).await;
        assert_eq!(text(&keeper, &first).await, script::answer("what is a stream?"));

        let second = chats.say(&chat, "and a crash?".to_owned()).await.expect("an answer");
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(chats.stop(&second));
        closed(&keeper, &second).await;
        let stopped = text(&keeper, &second).await;
        assert!(
            !stopped.is_empty() && script::answer("and a crash?").starts_with(&stopped),
            "{stopped}"
        );
        assert!(stopped.len() < script::answer("and a crash?").len());
    }

    #[tokio::test]
    async fn an_answer_that_a_crash_of_the_program_interrupted_goes_on_with_the_next_byte() {
        let keeper = Streamkeeper::builder().memory().start().await.expect("it starts");
        // The state after a crash of the program: turns, and the beginning of an answer.
        let chat = "chats/1";
        let stream = "chats/1/answers/0";
        keeper.create(chat, streamkeeper::CreateRequest::json()).await.expect("a chat");
        let turns = r#"[{"role":"user","text":"hi"},{"role":"assistant","stream":"chats/1/answers/0","model":"x"}]"#;
        keeper.append(chat, streamkeeper::AppendRequest::json(turns)).await.expect("turns");
        let answer = script::answer("hi");
        keeper.create(stream, streamkeeper::CreateRequest::text()).await.expect("an answer");
        let begun = answer.as_bytes()[..answer.len() - 20].to_vec();
        keeper
            .append(stream, streamkeeper::AppendRequest::text(begun))
            .await
            .expect("it is written");
        Chats::new(keeper.clone(), Model::Script).resume().await.expect("the chat is resumed");
        closed(&keeper, stream).await;
        assert_eq!(text(&keeper, stream).await, answer);
    }
}
