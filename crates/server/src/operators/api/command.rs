//! The commands that name a stream. In a cluster, the owner of the stream runs them. Also receives
//! the commands about [keys](crate::operators::revocation).

use std::sync::Arc;

use axum::body::to_bytes;
use axum::response::{IntoResponse, Response};
use futures::FutureExt;
use http::{HeaderName, HeaderValue, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json as value};
use streamkeeper::{Offset, StreamName, Streamkeeper};
use streamkeeper_http::Problem;
use streamkeeper_observer::{Act, NextMessage};

use super::refusal::Refusal;
use super::{AdminApi, ApiResult, json};
use crate::cluster::ClusterNode;
use crate::operators::revocation::{KeyCommand, Revoker};

/// A command that another node has sent.
#[derive(Deserialize)]
#[serde(untagged)]
enum Command {
    Stream(StreamCommand),
    Keys(KeyCommand),
    Message(MessageQuestion),
}

/// The observer's question for the message that an operator may skip.
#[derive(Serialize, Deserialize)]
struct MessageQuestion {
    message_of: StreamName,
    at: Offset,
}

/// The fields of a [`NextMessage`], or the reason why there is none, as they are sent between nodes.
type MessageAnswer = Result<(Option<String>, Offset), String>;

/// A command of an authorized operator, as it is sent between nodes.
#[derive(Serialize, Deserialize)]
pub(super) struct StreamCommand {
    pub(super) kind: CommandKind,
    pub(super) stream: StreamName,
    /// The name of the principal, for the audit log.
    pub(super) operator: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum CommandKind {
    Kill,
    LiftQuarantine,
    Compact,
    CrashReports,
}

/// The response to a command, as it is sent between nodes.
#[derive(Serialize, Deserialize)]
struct Reply {
    status: u16,
    headers: Vec<(String, String)>,
    body: String,
}

impl StreamCommand {
    /// Runs the command on this server, or on the node that owns the stream.
    pub(super) async fn run(self, api: &AdminApi) -> ApiResult {
        let Some(node) = &api.node else { return self.run_here(&api.keeper).await };
        match node.send_command(&self.stream, value!(self)).await.map_err(Refusal::Other)? {
            Some(reply) => Reply::decode(reply).ok_or_else(|| Refusal::Other(Problem::node_lost())),
            None => self.run_here(&api.keeper).await,
        }
    }

    async fn run_here(self, keeper: &Streamkeeper) -> ApiResult {
        let act = match self.kind {
            CommandKind::Kill => Act::Kill(self.stream),
            CommandKind::LiftQuarantine => Act::LiftQuarantine(self.stream),
            CommandKind::Compact => Act::Compact(self.stream),
            CommandKind::CrashReports => {
                let reports = keeper.crash_reports_of(self.stream);
                return Ok(json(StatusCode::OK, &value!({ "reports": reports })));
            }
        };
        act.perform(keeper, self.operator.as_deref()).await?;
        Ok(StatusCode::NO_CONTENT.into_response())
    }
}

impl MessageQuestion {
    async fn answer(&self, keeper: &Streamkeeper) -> MessageAnswer {
        let message = NextMessage::read(keeper, &self.message_of, self.at).await;
        message.map(|message| (message.text, message.end)).map_err(|error| error.to_string())
    }
}

/// Reads a message on the node that owns its stream, or returns the reason why it cannot.
pub(in crate::operators) async fn next_message(
    node: &dyn ClusterNode,
    keeper: &Streamkeeper,
    name: &StreamName,
    at: Offset,
) -> Result<NextMessage, String> {
    let question = MessageQuestion { message_of: name.clone(), at };
    let answer = match node.send_command(name, value!(question)).await {
        Ok(None) => question.answer(keeper).await,
        Ok(Some(answer)) => serde_json::from_value(answer)
            .unwrap_or_else(|_| Err("the stream's node runs an older release".to_owned())),
        Err(_) => Err("the stream's node does not answer".to_owned()),
    };
    answer.map(|(text, end)| NextMessage { text, end })
}

/// Makes a node run the commands that other nodes forward to it.
pub(in crate::operators) fn accept_commands(node: &Arc<dyn ClusterNode>, revoker: Revoker) {
    node.answer_commands(Box::new(move |command| answer(revoker.clone(), command).boxed()));
}

async fn answer(revoker: Revoker, command: Value) -> Value {
    let result = match serde_json::from_value(command) {
        Ok(Command::Keys(command)) => return revoker.answer(command).await,
        Ok(Command::Message(question)) => return value!(question.answer(&revoker.keeper).await),
        Ok(Command::Stream(command)) => command.run_here(&revoker.keeper).await,
        Err(error) => {
            Err(Refusal::Invalid(format!("the stream's owner does not know the command: {error}")))
        }
    };
    Reply::encode(result.into_response()).await
}

impl Reply {
    async fn encode(response: Response) -> Value {
        let (head, body) = response.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let headers = head.headers.iter();
        let headers = headers.map(|(name, value)| (name.to_string(), text(value.as_bytes())));
        value!(Self { status: head.status.as_u16(), headers: headers.collect(), body: text(&body) })
    }

    fn decode(reply: Value) -> Option<Response> {
        let Self { status, headers, body } = serde_json::from_value(reply).ok()?;
        let mut response = Response::new(body.into());
        *response.status_mut() = StatusCode::from_u16(status).ok()?;
        for (name, value) in headers {
            let name = HeaderName::try_from(name).ok()?;
            response.headers_mut().append(name, HeaderValue::try_from(value).ok()?);
        }
        Some(response)
    }
}
