//! Reads of many streams: the owners of the streams follow them, and their events are merged.

use std::collections::BTreeSet;

use axum::body::Body;
use axum::response::Response;
use futures::StreamExt;
use http::request::Parts;
use streamkeeper_http::StreamService;

use crate::Cluster;
use crate::peers::arrival::Arrival;
use crate::peers::terms::Terms;
use crate::peers::wire::ask_again;

impl Cluster {
    /// Follows streams at their owners. A prefix needs the owners of all shards.
    pub(crate) async fn follow_streams(
        &self,
        streams: &StreamService,
        parts: Parts,
        arrival: Arrival,
    ) -> Response {
        let shards = match streams.internals().followed_names(&parts) {
            Some(names) => self.node.storage.shards_of(&names),
            None => self.node.storage.all_shards(),
        };
        let here = || self.follow_here(streams, &parts, shards.clone());
        let merge =
            |responses| async { streamkeeper_http::server::merge_followed(responses).await };
        self.gather(streams, &parts, &arrival, &shards, here, merge).await
    }

    /// Follows the streams of this node until it gains or loses one of `shards`. The reader then
    /// reconnects, and reaches the next owner.
    async fn follow_here(
        &self,
        streams: &StreamService,
        parts: &Parts,
        shards: BTreeSet<u32>,
    ) -> Response {
        let mut terms = self.node.watch_terms();
        let held = among(&terms.borrow(), &shards);
        let response = self.answer_here(streams, parts).await;
        // During a handover, the event id would lack the shard's streams, and the reader would
        // receive them again from their beginning.
        let mut served = among(&self.node.terms(), &shards);
        served.retain(|shard, _| self.node.storage.is_shard_open(*shard));
        if served != held {
            return ask_again("a shard is moving");
        }
        let moved = async move { _ = terms.wait_for(|terms| among(terms, &shards) != held).await };
        response.map(|body| Body::from_stream(body.into_data_stream().take_until(Box::pin(moved))))
    }
}

/// The terms of some shards.
fn among(terms: &Terms, shards: &BTreeSet<u32>) -> Terms {
    shards.iter().filter_map(|shard| Some((*shard, *terms.get(shard)?))).collect()
}
