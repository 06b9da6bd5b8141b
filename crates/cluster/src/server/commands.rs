//! Brings the commands of operators to other nodes. Only the server knows the form of a command and
//! of its answer.

use std::time::Duration;

use futures::future::join_all;
use serde_json::Value;
use streamkeeper::StreamName;
use streamkeeper_http::Problem;
use tokio::time::{Instant, timeout};

use super::ServerNode;
use crate::node::Answerer;
use crate::peers::wire::Question;

impl ServerNode {
    /// Sets the function that answers [`send_command`](Self::send_command) on this node.
    pub fn answer_commands(&self, answer: Answerer) {
        self.node.commands.get_or_init(|| answer);
    }

    /// Sends a command to every other node that was listed at the time of the call. Returns the name
    /// of each with its answer, or with the reason why there is none. A silent node counts too,
    /// because it may only be paused.
    pub async fn send_to_others(
        &self,
        command: Value,
        patience: Duration,
    ) -> Vec<(String, Result<Value, String>)> {
        let node = &self.node;
        let called = Instant::now();
        node.announce.notify_one();
        let read =
            node.until(called + patience, |state, _| state.has_read_since(called).then_some(()));
        let is_current = read.await.is_some();
        let others: Vec<String> = node.state(|state, _| {
            state.roster.listed().filter(|name| *name != node.name).map(str::to_owned).collect()
        });
        let question = &Question::Command(command);
        let ask = |name: String| async move {
            let answer = match timeout(patience, node.ask(&name, None, question)).await {
                Ok(answer) => answer.map_err(|unanswered| unanswered.0),
                Err(_) => Err(format!("no response within {patience:?}")),
            };
            (name, answer)
        };
        let mut answers = join_all(others.into_iter().map(ask)).await;
        if !is_current {
            let reason = "JetStream does not return the list of nodes".to_owned();
            answers.push(("any new node".to_owned(), Err(reason)));
        }
        answers
    }

    /// Sends a command to the owner of a stream, and returns its answer. `None` if this node holds
    /// the stream: the caller then runs the command, which needs no answer from JetStream.
    pub async fn send_command(
        &self,
        name: &StreamName,
        command: Value,
    ) -> Result<Option<Value>, Problem> {
        let node = &self.node;
        let shard = node.storage.shard_of(name);
        if node.state(|state, _| state.owned.contains_key(&shard)) {
            return Ok(None);
        }
        let answer = node.ask_owner(shard, Question::Command(command)).await;
        answer.map(Some).map_err(|error| {
            tracing::warn!(stream = %name, %error, "cannot forward the command of an operator");
            Problem::no_owner()
        })
    }
}
