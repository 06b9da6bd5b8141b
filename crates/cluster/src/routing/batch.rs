//! Brings the entries of a batch request to the owners of their streams: one request for each node.

use std::collections::BTreeMap;
use std::iter::repeat;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::response::{IntoResponse, Response};
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderValue, Request, StatusCode};
use serde::Serialize;
use streamkeeper::protocol::batch_request::{BatchEntry, BatchResponse, EntryResult, MAX_ENTRIES};
use streamkeeper_http::server::{BatchRouter, EntryResults, StreamEntries};
use streamkeeper_http::{Problem, StreamService};
use tokio::time::{Instant, sleep};

use crate::Cluster;
use crate::membership::roster::Owner;
use crate::membership::state::Route;
use crate::peers::arrival::Arrival;
use crate::peers::relay::{ForwardError, MAX_HOPS, RETRY_PAUSE};
use crate::peers::terms::Terms;
use crate::peers::wire::MAX_BYTES;
use crate::routing::bound::Binding;

/// The code of an entry that no node has begun.
const NO_OWNER: &str = "no_owner";

/// The router of one batch request.
struct ToOwners {
    cluster: Cluster,
    arrival: Arrival,
    /// The terms to which another node has bound the batch.
    terms: Option<Terms>,
}

/// The entries for one shard. Without a route, no node accepts them in time.
struct Routed {
    shard: u32,
    route: Option<Route>,
    streams: Vec<StreamEntries>,
}

/// The body of a batch request, with borrowed entries.
#[derive(Serialize)]
struct Outgoing<'a> {
    entries: Vec<&'a BatchEntry>,
}

/// The entries for one other node.
struct Forwarded {
    owner: Owner,
    terms: Terms,
    streams: Vec<StreamEntries>,
}

impl Cluster {
    /// Answers a batch request.
    pub(crate) async fn serve_batch(
        &self,
        streams: &StreamService,
        mut parts: Parts,
        body: Body,
        arrival: Arrival,
        mut binding: Option<Binding>,
    ) -> Response {
        if let Some(Binding { terms, .. }) = &mut binding {
            // A term that has ended already fails only the entries of its shard.
            terms.retain(|shard, term| self.node.fences.is_open(*shard, *term));
        }
        let terms = binding.as_ref().map(|binding| binding.terms.clone());
        let router = ToOwners { cluster: self.clone(), arrival, terms };
        parts.extensions.insert::<Arc<dyn BatchRouter>>(Arc::new(router));
        let request = Request::from_parts(parts, body);
        if let Some(binding) = binding {
            return binding.run(&self.node, streams, request).await;
        }
        let Ok(response) = streams.serve(request).await;
        response
    }
}

impl BatchRouter for ToOwners {
    fn run<'a: 'f, 'b: 'f, 'f>(
        &'a self,
        request: &'b Parts,
        streams: Vec<StreamEntries>,
    ) -> BoxFuture<'f, EntryResults> {
        self.route_all(request, streams, Instant::now() + StreamEntries::PATIENCE)
    }
}

impl ToOwners {
    /// Runs entries that may wait for their owners until `deadline`.
    fn route_all<'a>(
        &'a self,
        head: &'a Parts,
        streams: Vec<StreamEntries>,
        deadline: Instant,
    ) -> BoxFuture<'a, EntryResults> {
        let mut shards: BTreeMap<u32, Vec<StreamEntries>> = BTreeMap::new();
        for stream in streams {
            let shard = self.cluster.node.storage.shard_of(stream.name());
            shards.entry(shard).or_default().push(stream);
        }
        let route = move |(shard, streams)| async move {
            Routed { shard, route: self.route(shard, deadline).await, streams }
        };
        // Shards that have an owner do not wait for the others.
        let routed: FuturesUnordered<_> = shards.into_iter().map(route).collect();
        let send = move |routed| self.send(head, routed, deadline);
        routed.ready_chunks(MAX_ENTRIES).map(send).buffer_unordered(MAX_ENTRIES).concat().boxed()
    }

    /// The destination of a shard's entries. Those of a bound batch are not forwarded again.
    async fn route(&self, shard: u32, deadline: Instant) -> Option<Route> {
        let node = &self.cluster.node;
        match &self.terms {
            Some(terms) => node.route_bound(shard, terms, deadline).await,
            None => node.route(shard, deadline).await,
        }
    }

    async fn send(&self, head: &Parts, all: Vec<Routed>, deadline: Instant) -> EntryResults {
        let mut results = Vec::new();
        let mut here = Vec::new();
        let mut guards = Vec::new();
        let mut there = BTreeMap::new();
        let fail = |streams: Vec<StreamEntries>, problem: fn() -> Problem| {
            streams.into_iter().flat_map(move |stream| stream.fail(problem()))
        };
        for Routed { shard, route, streams } in all {
            match route {
                None => results.extend(fail(streams, Problem::no_owner)),
                Some(Route::Here { guard, .. }) => {
                    guards.push(guard);
                    here.extend(streams);
                }
                Some(Route::There(_)) if self.arrival.hops >= MAX_HOPS => {
                    results.extend(fail(streams, Problem::too_many_hops));
                }
                Some(Route::There(owner)) => {
                    let term = owner.term;
                    let forwarded = there.entry(owner.node.clone()).or_insert_with(|| Forwarded {
                        owner,
                        terms: Terms::new(),
                        streams: Vec::new(),
                    });
                    forwarded.terms.insert(shard, term);
                    forwarded.streams.extend(streams);
                }
            }
        }
        // The guards delay a handover only until the entries of this node are answered.
        let here = StreamEntries::run_all(here).inspect(|_| drop(guards));
        let there = there.into_values().map(|forwarded| self.forward(head, forwarded, deadline));
        let (there, here) = tokio::join!(FuturesUnordered::from_iter(there).concat(), here);
        results.into_iter().chain(there).chain(here).collect()
    }

    /// Sends entries to their owner. Those whose term has ended are sent to the next one.
    async fn forward(&self, head: &Parts, forwarded: Forwarded, deadline: Instant) -> EntryResults {
        let Forwarded { owner, terms, streams: all } = forwarded;
        let entries: Vec<_> = all.iter().flat_map(StreamEntries::entries).collect();
        let count = entries.len();
        let mut json_head = head.clone();
        json_head.headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        let body = serde_json::to_vec(&Outgoing { entries }).unwrap_or_default();
        let response = self.relay(&owner, &terms, &json_head, body).await;
        let results = match response.status() {
            StatusCode::OK => results_in(response).await.filter(|results| results.len() == count),
            _ => {
                let result = StreamEntries::result_of(response).await;
                let finish = |stream: StreamEntries| stream.finish(repeat(result.clone()));
                return all.into_iter().flat_map(finish).collect();
            }
        };
        let Some(mut results) = results.map(Vec::into_iter) else {
            return all.into_iter().flat_map(|stream| stream.fail(Problem::node_lost())).collect();
        };
        let mut finished = Vec::with_capacity(count);
        let mut moved = Vec::new();
        for stream in all {
            let own: Vec<_> = results.by_ref().take(stream.entries().count()).collect();
            let has_moved =
                own.first().is_some_and(|first| first.code.as_deref() == Some(NO_OWNER));
            if has_moved && Instant::now() < deadline {
                moved.push(stream);
            } else {
                finished.extend(stream.finish(own.into_iter()));
            }
        }
        if !moved.is_empty() {
            sleep(RETRY_PAUSE).await;
            finished.extend(self.route_all(head, moved, deadline).await);
        }
        finished
    }

    /// Makes one attempt. Retries are left to the client, because they would delay other entries.
    async fn relay(&self, owner: &Owner, terms: &Terms, head: &Parts, body: Vec<u8>) -> Response {
        metrics::counter!("streamkeeper_cluster_relayed_total").increment(1);
        let node = &self.cluster.node;
        let silence = self.cluster.node.silence(&owner.node);
        let sent = node.relay.send_bound(
            &owner.url,
            head,
            body.into(),
            &self.arrival,
            Some(terms),
            silence,
        );
        let (problem, reason) = match sent.await {
            Ok(response) => return response,
            Err(ForwardError::TermEnded(_)) => return Problem::no_owner().into_response(),
            Err(ForwardError::NoDescriptor(_)) => return Problem::no_descriptor().into_response(),
            Err(ForwardError::NotSent(_, reason)) => (Problem::no_owner(), reason),
            Err(ForwardError::Unknown(reason)) => (Problem::node_lost(), reason),
        };
        tracing::warn!(node = owner.node, reason, "cannot forward entries of a batch");
        problem.into_response()
    }
}

async fn results_in(response: Response) -> Option<Vec<EntryResult>> {
    let body = to_bytes(response.into_body(), MAX_BYTES).await.ok()?;
    Some(serde_json::from_slice::<BatchResponse>(&body).ok()?.results)
}
