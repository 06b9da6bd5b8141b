//! Ends the live requests that a stopping node has [forwarded](crate::peers::forwarders).

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper::server::ServerExt;
use streamkeeper_supervisor::ChildFailure;
use tokio::time::{sleep, timeout};

use crate::node::Node;
use crate::peers::wire::Question;

/// Pause before the owners are asked again, for the requests that have reached them meanwhile.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum time for which a silent node delays the next round.
const TIMEOUT: Duration = Duration::from_secs(1);

impl Node {
    /// The process that ends forwarded live requests while the local ones are ended.
    pub(crate) async fn watch_shutdown(self: Arc<Self>) -> Result<(), ChildFailure> {
        loop {
            self.keeper.live_requests_end().await;
            self.end_forwarded().await;
            sleep(PAUSE).await;
        }
    }

    /// Asks the other nodes once to end the live requests that have come through this one.
    pub(crate) async fn end_forwarded(&self) {
        let nodes: Vec<String> = self
            .state(|state, now| state.roster.live(now).map(|(node, _)| node.to_owned()).collect());
        let question = Question::EndLive(self.name.clone());
        let answers = nodes.iter().map(|node| self.ask::<()>(node, None, &question));
        // The requests at a node that is silent remain until their connections close.
        _ = timeout(TIMEOUT, join_all(answers)).await;
    }
}
