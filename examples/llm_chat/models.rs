//! Real models: a small streaming client for two services. Both send server-sent events with one
//! piece of text each.

use std::env;

use serde_json::{Value, json};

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
    OpenAi {
        key: String,
        url: String,
        model: String,
    },
}

/// One turn of the conversation, in the format of both services.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) role: &'static str,
    pub(crate) text: String,
}

impl Model {
    /// Selects the service for which an API key is set, or the script.
    pub(crate) fn from_env() -> Self {
        let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        let or = |name: &str, default: &str| variable(name).unwrap_or_else(|| default.to_owned());
        if let Some(key) = variable("ANTHROPIC_API_KEY") {
            let url = or("ANTHROPIC_BASE_URL", "https://api.anthropic.com");
            return Self::Anthropic { key, url, model: or("ANTHROPIC_MODEL", "claude-haiku-4-5") };
        }
        if let Some(key) = variable("OPENAI_API_KEY") {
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
    pub(crate) async fn ask(&self, turns: &[Turn]) -> Result<Pieces, String> {
        let messages: Vec<Value> =
            turns.iter().map(|turn| json!({"role": turn.role, "content": turn.text})).collect();
        // Fails if it is installed already.
        #[allow(deprecated, reason = "ring has no post-quantum algorithms")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let http = reqwest::Client::new();
        let request = match self {
            Self::Script => return Err("the script is no service".to_owned()),
            Self::Anthropic { key, url, model } => http
                .post(format!("{url}/v1/messages"))
                .header("x-api-key", key)
                .header("anthropic-version", "2023-06-01")
                .body(json!({"model": model, "max_tokens": 1024, "stream": true, "messages": messages}).to_string()),
            Self::OpenAi { key, url, model } => http
                .post(format!("{url}/v1/chat/completions"))
                .header("authorization", format!("Bearer {key}"))
                .body(json!({"model": model, "stream": true, "messages": messages}).to_string()),
        };
        let response = request.header("content-type", "application/json").send().await;
        let response =
            response.map_err(|error| format!("the service cannot be reached: {error}"))?;
        let status = response.status();
        if !status.is_success() {
            let body = response.text().await.unwrap_or_default();
            let body: Value = serde_json::from_str(&body).unwrap_or_default();
            let why = body["error"]["message"].as_str().unwrap_or("no reason given");
            return Err(format!("the service answered {status}: {why}"));
        }
        Ok(Pieces { response, buffer: Vec::new() })
    }
}

/// The pieces of an answer.
#[derive(Debug)]
pub(crate) struct Pieces {
    response: reqwest::Response,
    buffer: Vec<u8>,
}

impl Pieces {
    /// Returns the next piece; `None` at the end of the answer.
    pub(crate) async fn next(&mut self) -> Result<Option<String>, String> {
        loop {
            while let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.buffer.drain(..=end).collect();
                if let Some(text) = piece(&String::from_utf8_lossy(&line))? {
                    return Ok(Some(text));
                }
            }
            let chunk = self.response.chunk().await;
            match chunk.map_err(|error| format!("the answer was interrupted: {error}"))? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => return Ok(None),
            }
        }
    }
}

/// Parses the text from one line of either service's events.
fn piece(line: &str) -> Result<Option<String>, String> {
    let Some(data) = line.strip_prefix("data:") else { return Ok(None) };
    let Ok(event) = serde_json::from_str::<Value>(data.trim()) else { return Ok(None) };
    if let Some(why) = event["error"]["message"].as_str() {
        return Err(format!("the service gave up: {why}"));
    }
    let text = event["delta"]["text"].as_str().or(event["choices"][0]["delta"]["content"].as_str());
    Ok(text.filter(|text| !text.is_empty()).map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::body::Body;
    use axum::http::StatusCode;
    use axum::routing::post;

    use super::*;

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
            .route("/v1/chat/completions", post(refused));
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

        let refused = Model::OpenAi { key, url, model }.ask(&turns).await.expect_err("a refusal");
        assert_eq!(refused, "the service answered 401 Unauthorized: invalid x-api-key");
    }
}
