//! Real models: a small streaming client for two services. Both send server-sent events with one
//! piece of text each.

use std::env;

use reqwest::{RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};

use crate::prompt::{Notice, Turn};

/// The statuses with which providers refuse the content or the size of a prompt.
const REFUSALS: [u16; 4] = [400, 413, 415, 422];

/// The source of answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Model {
    /// Built-in texts.
    Script,
    Anthropic {
        key: String,
        url: String,
        model: String,
    },
    /// OpenAI, or a compatible server, which may need no key.
    OpenAi {
        key: Option<String>,
        url: String,
        model: String,
    },
}

/// Why a model has not completed its answer.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Unfinished {
    pub(crate) notice: Notice,
    /// Only for the terminal, because a provider's error may quote a secret.
    pub(crate) cause: String,
}

impl Unfinished {
    fn failed(cause: String) -> Self {
        Self { notice: Notice::Failed, cause }
    }
}

impl Model {
    /// Selects the service that the environment names, or the script.
    pub(crate) fn from_env() -> Self {
        Self::from_variables(|name| env::var(name).ok().filter(|value| !value.is_empty()))
    }

    fn from_variables(variable: impl Fn(&str) -> Option<String>) -> Self {
        let or = |name: &str, default: &str| variable(name).unwrap_or_else(|| default.to_owned());
        let key = variable("OPENAI_API_KEY");
        if let Some((url, model)) = variable("OPENAI_BASE_URL").zip(variable("MODEL")) {
            return Self::OpenAi { key, url, model };
        }
        if let Some(key) = variable("ANTHROPIC_API_KEY") {
            let url = or("ANTHROPIC_BASE_URL", "https://api.anthropic.com");
            return Self::Anthropic { key, url, model: or("ANTHROPIC_MODEL", "claude-haiku-4-5") };
        }
        if key.is_some() {
            let url = or("OPENAI_BASE_URL", "https://api.openai.com");
            return Self::OpenAi { key, url, model: or("OPENAI_MODEL", "gpt-4o-mini") };
        }
        Self::Script
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Script => "built-in script",
            Self::Anthropic { model, .. } | Self::OpenAi { model, .. } => model,
        }
    }

    /// Sends the conversation to the service. The answer arrives in pieces.
    pub(crate) async fn ask(&self, turns: &[Turn]) -> Result<Pieces, Unfinished> {
        let messages: Vec<Value> =
            turns.iter().map(|turn| json!({"role": turn.role, "content": turn.text})).collect();
        let mut body = json!({"model": self.name(), "stream": true, "messages": messages});
        // Fails if it is installed already.
        #[allow(deprecated, reason = "ring has no post-quantum algorithms")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let http = reqwest::Client::new();
        let response = match self {
            Self::Script => return Err(Unfinished::failed("the script is no service".to_owned())),
            Self::Anthropic { key, url, .. } => {
                body["max_tokens"] = json!(1024);
                let request = http.post(format!("{url}/v1/messages")).header("x-api-key", key);
                send(request.header("anthropic-version", "2023-06-01"), &body).await?
            }
            Self::OpenAi { key, url, .. } => complete(&http, url, key.as_deref(), &body).await?,
        };
        let status = response.status();
        if !status.is_success() {
            let body = response.text().await.unwrap_or_default();
            let body: Value = serde_json::from_str(&body).unwrap_or_default();
            let why = body["error"]["message"].as_str().unwrap_or("no reason given");
            let is_refusal = REFUSALS.contains(&status.as_u16());
            let notice = if is_refusal { Notice::Refused } else { Notice::Failed };
            return Err(Unfinished {
                notice,
                cause: format!("the service answered {status}: {why}"),
            });
        }
        Ok(Pieces { response, buffer: Vec::new(), has_text: false, reason: None })
    }
}

/// Requests a chat completion. The base URL may contain its version, as for OpenAI's SDKs, or lack
/// `/v1`.
async fn complete(
    http: &reqwest::Client,
    url: &str,
    key: Option<&str>,
    body: &Value,
) -> Result<Response, Unfinished> {
    let post = |base: &str| {
        let request = http.post(format!("{base}/chat/completions"));
        match key {
            Some(key) => request.bearer_auth(key),
            None => request,
        }
    };
    let url = url.trim_end_matches('/');
    if !url.ends_with("/v1") {
        let response = send(post(&format!("{url}/v1")), body).await?;
        if response.status() != StatusCode::NOT_FOUND {
            return Ok(response);
        }
    }
    send(post(url), body).await
}

async fn send(request: RequestBuilder, body: &Value) -> Result<Response, Unfinished> {
    let request = request.header("content-type", "application/json").body(body.to_string());
    let response = request.send().await;
    response.map_err(|error| Unfinished::failed(format!("the service cannot be reached: {error}")))
}

/// The pieces of an answer.
#[derive(Debug)]
pub(crate) struct Pieces {
    response: Response,
    buffer: Vec<u8>,
    has_text: bool,
    /// The service's reason for the end of the answer.
    reason: Option<String>,
}

impl Pieces {
    /// Returns the next piece; `None` at the end of a complete answer.
    pub(crate) async fn next(&mut self) -> Result<Option<String>, Unfinished> {
        loop {
            while let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                if let Some(text) = self.read_line(&String::from_utf8_lossy(&line))? {
                    self.has_text = true;
                    return Ok(Some(text));
                }
            }
            match self.response.chunk().await {
                Ok(Some(chunk)) => self.buffer.extend_from_slice(&chunk),
                Ok(None) => return self.check_end().map(|()| None),
                Err(error) => {
                    return Err(Unfinished::failed(format!("the answer was interrupted: {error}")));
                }
            }
        }
    }

    /// Returns the text in one line of either service's events, and notes a reason for the end.
    fn read_line(&mut self, line: &str) -> Result<Option<String>, Unfinished> {
        let Some(data) = line.strip_prefix("data:").map(str::trim) else { return Ok(None) };
        if data == "[DONE]" {
            self.reason.get_or_insert_with(|| "stop".to_owned());
        }
        let Ok(event) = serde_json::from_str::<Value>(data) else { return Ok(None) };
        if let Some(why) = event["error"]["message"].as_str() {
            return Err(Unfinished::failed(format!("the service gave up: {why}")));
        }
        let choice = &event["choices"][0];
        if let Some(reason) =
            event["delta"]["stop_reason"].as_str().or(choice["finish_reason"].as_str())
        {
            self.reason = Some(reason.to_owned());
        }
        let text = event["delta"]["text"].as_str().or(choice["delta"]["content"].as_str());
        Ok(text.filter(|text| !text.is_empty()).map(str::to_owned))
    }

    fn check_end(&self) -> Result<(), Unfinished> {
        let Some(reason) = self.reason.as_deref() else {
            return Err(Unfinished::failed("the response ended inside the answer".to_owned()));
        };
        let notice = match reason {
            "content_filter" | "refusal" if !self.has_text => Notice::Refused,
            "content_filter" | "refusal" => Notice::Cut,
            "length" | "max_tokens" | "model_context_window_exceeded" => Notice::Cut,
            _ => return Ok(()),
        };
        Err(Unfinished { notice, cause: format!("the answer ended with the reason {reason}") })
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::Body;
    use axum::routing::post;

    use super::*;

    const CUT: &str = "data: {\"delta\":{\"stop_reason\":\"max_tokens\"}}\n\n";

    /// A service that splits its events at arbitrary bytes.
    async fn service() -> String {
        let events = "event: message_start\ndata: {\"type\":\"message_start\"}\n\n\
             data: {\"type\":\"content_block_delta\",\"delta\":{\"type\":\"text_delta\",\"text\":\"Grüße\"}}\n\n\
             data: {\"choices\":[{\"delta\":{\"content\":\", world\"}}]}\n\ndata: [DONE]\n\n";
        let pieces = events
            .as_bytes()
            .chunks(5)
            .map(|chunk| Ok::<_, std::convert::Infallible>(chunk.to_vec()));
        let pieces: Vec<_> = pieces.collect();
        let answer = move || {
            let body = Body::from_stream(futures::stream::iter(pieces));
            async { body }
        };
        let refused =
            || async { (StatusCode::UNAUTHORIZED, r#"{"error":{"message":"invalid x-api-key"}}"#) };
        let app = Router::new()
            .route("/v1/messages", post(answer))
            .route("/v1/chat/completions", post(refused))
            .route("/v1beta/chat/completions", post(|| async { StatusCode::PAYLOAD_TOO_LARGE }))
            .route("/cut/v1/messages", post(|| async { CUT }))
            .route("/broken/v1/messages", post(|| async { "" }));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        tokio::spawn(axum::serve(listener, app).into_future());
        url
    }

    #[tokio::test]
    async fn an_answer_arrives_in_pieces_and_a_refusal_says_why() {
        let url = service().await;
        let turns = [Turn { role: "user", text: "hello".to_owned() }];
        let key = "key".to_owned();
        let model = "model".to_owned();
        let anthropic =
            Model::Anthropic { key: key.clone(), url: url.clone(), model: model.clone() };
        let mut pieces = anthropic.ask(&turns).await.expect("an answer");
        let mut text = Vec::new();
        while let Some(piece) = pieces.next().await.expect("a piece") {
            text.push(piece);
        }
        assert_eq!(text, ["Grüße", ", world"]);

        let openai = Model::OpenAi { key: Some(key), url, model };
        let failure = openai.ask(&turns).await.expect_err("a failure");
        assert_eq!(failure.cause, "the service answered 401 Unauthorized: invalid x-api-key");
        assert_eq!(failure.notice, Notice::Failed);
    }

    #[tokio::test]
    async fn a_base_url_may_contain_its_version() {
        let url = service().await;
        for (path, status) in [("/v1", "401"), ("/v1/", "401"), ("/v1beta", "413")] {
            let model = Model::from_variables(|name| match name {
                "OPENAI_BASE_URL" => Some(format!("{url}{path}")),
                "MODEL" => Some("model".to_owned()),
                _ => None,
            });
            let failure = model.ask(&[]).await.expect_err("the route's status");
            assert!(failure.cause.contains(status), "{path}: {failure:?}");
            assert_eq!(failure.notice == Notice::Refused, status == "413");
        }
    }

    #[tokio::test]
    async fn an_answer_that_ends_early_has_a_notice() {
        let url = service().await;
        for (path, notice) in [("/cut", Notice::Cut), ("/broken", Notice::Failed)] {
            let url = format!("{url}{path}");
            let model = Model::Anthropic { key: "key".to_owned(), url, model: "model".to_owned() };
            let mut pieces = model.ask(&[]).await.expect("a response");
            assert_eq!(pieces.next().await.expect_err("no complete answer").notice, notice);
        }
    }
}
