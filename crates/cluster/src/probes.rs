//! The process that checks whether this node reaches the owners of shards.
//!
//! Heartbeats travel through NATS, so they do not show that a firewall, a wrong URL or a
//! certificate blocks the requests between nodes. A probe takes the path of those requests. Its
//! failure is only reported: the fault may be on either side, so no shard moves.
//!
//! The answers list shards and terms. They are the only way for a node that cannot reach NATS to
//! learn that it has lost a shard, and to disconnect its readers.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use http::StatusCode;
use streamkeeper_supervisor::ChildFailure;
use tokio::time::{Instant, sleep_until, timeout};

use crate::node::Node;
use crate::peers::terms::Terms;
use crate::peers::unreachable::Probed;
use crate::peers::wire::{Envelope, ForkQuestion, Question, UnknownForks, read};

/// Time between two probes of a node.
const INTERVAL: Duration = Duration::from_secs(5);
/// Maximum time for a probe.
const TIMEOUT: Duration = Duration::from_secs(4);

impl Node {
    /// Runs until the node stops.
    pub(crate) async fn probe_owners(self: Arc<Self>) -> Result<(), ChildFailure> {
        loop {
            let next = Instant::now() + INTERVAL;
            let owners = self.other_owners();
            let outcomes = join_all(owners.iter().map(|owner| self.probe(owner))).await;
            let begun = self.unreachable.lock().update(owners.into_iter().zip(outcomes));
            begun.iter().for_each(|warning| tracing::warn!("{warning}"));
            sleep_until(next).await;
        }
    }

    /// The other nodes that own shards. Leaving nodes are omitted, because they may have closed
    /// their ports.
    fn other_owners(&self) -> Vec<Probed> {
        self.state(|state, now| {
            let others = state.roster.live(now).filter(|(node, _)| *node != self.name);
            let owners = others.filter(|(_, member)| !member.leaving && !member.shards.is_empty());
            let owners = owners.map(|(node, member)| Probed {
                node: node.to_owned(),
                start: member.start,
                url: member.url.clone(),
            });
            owners.collect()
        })
    }

    /// Checks that an owner responds at its URL. Returns the reason if it does not.
    async fn probe(self: &Arc<Self>, owner: &Probed) -> Result<(), String> {
        let answer = timeout(TIMEOUT, self.ask_for_shards(&owner.url)).await;
        let answer = answer.map_err(|_| format!("no response within {TIMEOUT:?}"))??;
        self.give_up_outdated(&answer.shards);
        // With a URL such as `localhost`, the probe reaches the wrong node.
        let responder = self.state(|state, now| {
            answer.shards.iter().find_map(|(shard, term)| {
                state.roster.owner(*shard, now).filter(|known| known.term == *term)
            })
        });
        match responder {
            Some(other) if other.node != owner.node => {
                Err(format!("node {} responds there", other.node))
            }
            _ => Ok(()),
        }
    }

    /// Gives up the shards that another node owns in a later term. Only a takeover begins a term,
    /// so an election or an outage of NATS drops no reader.
    fn give_up_outdated(self: &Arc<Self>, theirs: &Terms) {
        for (shard, later) in theirs {
            if self.state(|state, _| state.terms().get(shard).is_some_and(|own| own < later)) {
                self.lost(*shard);
            }
        }
    }

    /// Asks a node about an empty list of forks. That costs it no work, and the answer lists its
    /// shards.
    async fn ask_for_shards(&self, url: &str) -> Result<UnknownForks, String> {
        let question = Question::Fork(ForkQuestion::Unknown(Vec::new()));
        let envelope = Envelope { shard: None, terms: None, question };
        let body = serde_json::to_vec(&envelope).map_err(|error| error.to_string())?;
        let response = self.relay.ask_on_new_connection(url, body).await?;
        // The reason omits the body, which may come from any program.
        match response.status() {
            StatusCode::OK => {
                read(response).await.map_err(|_| "the response is not that of a node".to_owned())
            }
            status => Err(format!("the response has the status {status}")),
        }
    }
}
