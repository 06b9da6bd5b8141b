//! Brings the commands of operators to the owners of their streams. Only the server knows the form
//! of a command and of its answer.

use http::StatusCode;
use serde_json::Value;
use streamkeeper::StreamName;
use streamkeeper_http::Problem;

use crate::Cluster;
use crate::membership::roster::{Owner, RUNS_COMMANDS};
use crate::node::Answerer;
use crate::peers::wire::Question;

impl Cluster {
    /// Sets the function that answers [`send_command`](Self::send_command) on this node.
    #[doc(hidden)]
    pub fn answer_commands(&self, answer: Answerer) {
        self.node.commands.get_or_init(|| answer);
    }

    /// Sends a command to the owner of a stream, and returns its answer. `None` if this node holds
    /// the stream: the caller then runs the command, which needs no answer from JetStream.
    #[doc(hidden)]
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
        let old_owner = node.state(|state, now| {
            let owner = state.roster.owner(shard, now);
            owner.filter(|owner| state.roster.is_older(&owner.node, RUNS_COMMANDS))
        });
        if let Some(Owner { node, url, .. }) = old_owner {
            let detail = format!(
                "node {node} ({url}) serves this stream and is older than 0.1.5, so nothing was \
                 done: send the command to the admin API of that node"
            );
            return Err(Problem::custom(StatusCode::SERVICE_UNAVAILABLE, "node_too_old", detail));
        }
        let answer = node.ask_owner(shard, Question::Command(command)).await;
        answer.map(Some).map_err(|error| {
            tracing::warn!(stream = %name, %error, "cannot forward the command of an operator");
            Problem::no_owner()
        })
    }
}
