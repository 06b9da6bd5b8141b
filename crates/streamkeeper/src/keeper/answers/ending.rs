//! The last event of an answer that does not finish, in the format of its client. Pure.

use serde_json::{Value, json};

/// The code and the message of a last event. The texts are fixed, because the error of a model may
/// contain secrets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ending(&'static str, &'static str);

impl Ending {
    pub(super) const STOPPED: Self = Self("stopped", "The answer was stopped.");
    pub(super) const REPLACED: Self = Self("replaced", "A newer answer has replaced this one.");
    pub(super) const FAILED: Self = Self("failed", "The answer failed.");
    pub(super) const INTERRUPTED: Self =
        Self("interrupted", "The answer was interrupted: its writer is gone.");
    pub(super) const LOST: Self = Self("lost", "The answer was deleted.");
    pub(super) const UNAVAILABLE: Self =
        Self("unavailable", "The answer cannot be read at the moment.");

    /// The event for an answer with this [first data](first_data).
    pub(super) fn event(self, first: Option<&Value>) -> String {
        const AI_SDK: [&str; 5] =
            ["start", "start-step", "text-start", "reasoning-start", "message-metadata"];
        let Self(code, message) = self;
        let error = |kind| json!({ "type": kind, "code": code, "message": message });
        let (name, mut data) = match self {
            Self::STOPPED | Self::REPLACED => ("abort", json!({ "type": "abort", "reason": code })),
            _ => ("error", json!({ "type": "error", "errorText": message })),
        };
        let kind = first.and_then(|first| first["type"].as_str()).unwrap_or_default();
        let event = if AI_SDK.contains(&kind) || kind.starts_with("data-") {
            format!("data: {data}\n\ndata: [DONE]")
        } else if kind == "RUN_STARTED" {
            format!("data: {}", error("RUN_ERROR"))
        } else if kind == "message_start" {
            data = json!({ "type": "error", "error": error("api_error") });
            format!("event: error\ndata: {data}")
        } else if kind.starts_with("response.") || first.and_then(|it| it.get("choices")).is_some()
        {
            data = error("error");
            (data["param"], data["sequence_number"]) = (Value::Null, i32::MAX.into());
            data["error"] = error("server_error");
            format!("event: error\ndata: {data}")
        } else {
            if first.is_none() && name == "error" {
                // The client is unknown, and OpenAI's SDKs fail only for this member.
                data["error"] = json!({ "code": code, "message": message });
            }
            format!("event: {name}\ndata: {data}")
        };
        format!(": streamkeeper {code}\n{event}\n\n")
    }
}

/// The data of the first event that has some; `null` if it is not JSON.
pub(super) fn first_data(events: &[u8]) -> Option<Value> {
    String::from_utf8_lossy(events).split("\n\n").find_map(|event| {
        let fields = event.lines().map(|line| line.split_once(':').unwrap_or((line, "")));
        let lines: Vec<_> = fields.filter(|(name, _)| *name == "data").map(|(_, it)| it).collect();
        (!lines.is_empty()).then(|| serde_json::from_str(&lines.join("\n")).unwrap_or_default())
    })
}
