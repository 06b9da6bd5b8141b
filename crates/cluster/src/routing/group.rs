//! Follows streams of all nodes on one connection: each node follows those on its shards, and the
//! events are merged.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures::StreamExt;
use futures::future::join_all;
use http::Request;
use http::request::Parts;
use streamkeeper_http::{Problem, StreamService};
use tokio::time::{Instant, sleep};

use crate::Cluster;
use crate::peers::arrival::Arrival;
use crate::routing::listing::{SHARDS, shards_of};

const TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(50);

/// Interval at which an idle connection checks again whether a shard has moved.
const CHECK: Duration = Duration::from_secs(10);

impl Cluster {
    /// Answers for all nodes, or only for this node if the request comes from another one.
    pub(crate) async fn follow_streams(
        &self,
        streams: &StreamService,
        parts: Parts,
        arrival: Arrival,
    ) -> Response {
        if arrival.hops > 0 {
            return self.follow_here(streams, parts).await;
        }
        let deadline = Instant::now() + TIMEOUT;
        let problem = loop {
            match self.follow_everywhere(streams, &parts, &arrival).await {
                Some(Ok(response)) => return response,
                Some(Err(problem)) if problem.status().is_client_error() => break problem,
                // A shard has no owner yet.
                _ if Instant::now() < deadline => sleep(PAUSE).await,
                _ => break Problem::no_owner(),
            }
        };
        let refused = Request::from_parts(parts, Body::empty());
        let Ok(response) = streams.refuse(refused, problem).await;
        response
    }

    /// Follows the streams of this node until a shard moves. The reader then continues with the
    /// next owner.
    async fn follow_here(&self, streams: &StreamService, parts: Parts) -> Response {
        let owned = self.node.state(|state, _| state.terms().clone());
        let response = self.list_here(streams, parts).await;
        let node = self.node.clone();
        let moved = async move {
            let has_moved = |state: &mut crate::membership::state::State, _| {
                (*state.terms() != owned).then_some(())
            };
            while node.until(Instant::now() + CHECK, has_moved).await.is_none() {}
        };
        response.map(|body| Body::from_stream(body.into_data_stream().take_until(Box::pin(moved))))
    }

    /// Makes one attempt. Returns `None` if the responses do not cover all shards.
    async fn follow_everywhere(
        &self,
        streams: &StreamService,
        parts: &Parts,
        arrival: &Arrival,
    ) -> Option<Result<Response, Problem>> {
        let others = self.other_nodes().into_iter();
        let others = others.map(|(node, url)| self.ask_node(node, url, parts, arrival));
        let here = self.follow_here(streams, parts.clone());
        let (here, there) = futures::join!(here, join_all(others));
        let (mut responses, mut covered) = (Vec::new(), BTreeSet::new());
        // A node without shards may have stopped.
        for mut response in std::iter::once(here).chain(there.into_iter().flatten()) {
            if response.status().is_server_error() {
                return None;
            }
            covered.extend(shards_of(&response)?);
            response.headers_mut().remove(SHARDS);
            responses.push(response);
        }
        if covered.len() != self.node.storage.shard_count() as usize {
            return None;
        }
        Some(StreamService::merge_followed(responses).await)
    }
}
