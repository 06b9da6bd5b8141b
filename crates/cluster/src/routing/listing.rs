//! Lists the streams or subscriptions of all nodes: each node lists its own shards, and the pages
//! are merged.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures::future::join_all;
use http::header::{CONTENT_LENGTH, HeaderName, HeaderValue};
use http::request::Parts;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use serde::Serializer;
use serde_json::Value;
use streamkeeper_http::{Problem, StreamService};
use tokio::time::{Instant, sleep};

use crate::Cluster;
use crate::peers::arrival::Arrival;

/// Response header with the shards that a page covers.
pub(crate) const SHARDS: HeaderName = HeaderName::from_static("streamkeeper-shards");

const TIMEOUT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(50);

/// A listing of the HTTP API.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Listing {
    Streams,
    Subscriptions,
}

/// A page: its entries by name, and the start of the next page.
#[derive(Debug, Default, PartialEq, Eq)]
struct Page {
    entries: BTreeMap<String, Value>,
    next: Option<String>,
}

impl Listing {
    /// The member of a page that contains its entries, and the member of an entry that names it.
    fn members(self) -> (&'static str, &'static str) {
        match self {
            Self::Streams => ("streams", "name"),
            Self::Subscriptions => ("subscriptions", "id"),
        }
    }

    fn parse(self, body: &[u8]) -> Option<Page> {
        let (entries, name) = self.members();
        let page: Value = serde_json::from_slice(body).ok()?;
        let entries = page[entries].as_array()?.iter();
        let named = entries.map(|entry| Some((entry[name].as_str()?.to_owned(), entry.clone())));
        let next = page["next"].as_str().map(str::to_owned);
        Some(Page { entries: named.collect::<Option<_>>()?, next })
    }

    fn write(self, page: Page) -> Option<Vec<u8>> {
        let entries = (self.members().0, page.entries.into_values().collect());
        let next = page.next.map(|next| ("next", Value::String(next)));
        let mut body = Vec::new();
        let members = std::iter::once(entries).chain(next);
        serde_json::Serializer::new(&mut body).collect_map(members).ok()?;
        Some(body)
    }
}

impl Cluster {
    /// Answers a listing for all nodes, or only for this node if the request comes from another
    /// one.
    pub(crate) async fn list(
        &self,
        streams: &StreamService,
        parts: Parts,
        listing: Listing,
        limit: usize,
        arrival: Arrival,
    ) -> Response {
        if arrival.hops > 0 {
            return self.list_here(streams, parts).await;
        }
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            let listed = self.list_everywhere(streams, &parts, listing, limit, &arrival).await;
            if let Some(response) = listed {
                return response;
            }
            // A shard has no owner yet.
            sleep(PAUSE).await;
        }
        let refused = Request::from_parts(parts, Body::empty());
        let Ok(response) = streams.refuse(refused, Problem::no_owner()).await;
        response
    }

    pub(crate) async fn list_here(&self, streams: &StreamService, parts: Parts) -> Response {
        let before = self.node.terms();
        let Ok(mut response) = streams.serve(Request::from_parts(parts, Body::empty())).await;
        let after = self.node.terms();
        let stayed = before.iter().filter(|(shard, term)| after.get(shard) == Some(term));
        let shards: Vec<String> = stayed.map(|(shard, _)| shard.to_string()).collect();
        if let Ok(shards) = HeaderValue::try_from(shards.join(",")) {
            response.headers_mut().insert(SHARDS, shards);
        }
        response
    }

    /// The other live nodes, with their URLs.
    pub(crate) fn other_nodes(&self) -> Vec<(String, String)> {
        self.node.state(|state, now| {
            let others = state.roster.live(now).filter(|(node, _)| *node != self.node.name);
            others.map(|(node, member)| (node.to_owned(), member.url.clone())).collect()
        })
    }

    /// Sends a request without a body to another node. Returns `None` if it cannot be reached.
    pub(crate) async fn ask_node(
        &self,
        node: String,
        url: String,
        parts: &Parts,
        arrival: &Arrival,
    ) -> Option<Response> {
        let silence = self.node.silence(&node);
        self.node.relay.send(&url, parts, Body::empty(), arrival, silence).await.ok()
    }

    /// Makes one attempt. Returns `None` if the pages do not cover all shards.
    async fn list_everywhere(
        &self,
        streams: &StreamService,
        parts: &Parts,
        listing: Listing,
        limit: usize,
        arrival: &Arrival,
    ) -> Option<Response> {
        let others = self.other_nodes().into_iter();
        let others = others.map(|(node, url)| self.ask_node(node, url, parts, arrival));
        let here = self.list_here(streams, parts.clone());
        let (here, there) = futures::join!(here, join_all(others));
        let (mut pages, mut covered, mut head) = (Vec::new(), BTreeSet::new(), None);
        // A node without shards may have stopped, which leaves the list complete.
        for answer in std::iter::once(here).chain(there.into_iter().flatten()) {
            match answer.status() {
                StatusCode::OK => {}
                status if status.is_server_error() => return None,
                // The other nodes would refuse the request, too.
                _ => return Some(answer),
            }
            covered.extend(shards_of(&answer)?);
            let (answered, body) = answer.into_parts();
            let body = body.collect().await.ok()?.to_bytes();
            pages.push(listing.parse(&body)?);
            head.get_or_insert(answered);
        }
        if covered.len() != self.node.storage.shard_count() as usize {
            return None;
        }
        let mut head = head?;
        head.headers.remove(SHARDS);
        head.headers.remove(CONTENT_LENGTH);
        let merged = listing.write(merge(pages, limit))?;
        Some(Response::from_parts(head, merged.into()))
    }
}

/// The shards that a response covers.
pub(crate) fn shards_of(response: &Response) -> Option<Vec<u32>> {
    let shards = response.headers().get(SHARDS)?.to_str().ok()?;
    Some(shards.split(',').filter_map(|shard| shard.parse().ok()).collect())
}

/// Merges pages up to the point that all of them cover, and keeps the first `limit` entries.
fn merge(pages: Vec<Page>, limit: usize) -> Page {
    let end = pages.iter().filter_map(|page| page.next.clone()).min();
    let all = pages.into_iter().flat_map(|page| page.entries);
    let mut entries: BTreeMap<String, Value> =
        all.filter(|(name, _)| end.as_ref().is_none_or(|end| name <= end)).collect();
    let is_last = end.is_none() && entries.len() <= limit;
    while entries.len() > limit {
        entries.pop_last();
    }
    let next = entries.keys().next_back().filter(|_| !is_last).cloned();
    Page { entries, next }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn page(names: &str, next: bool) -> Page {
        let entries = names.chars().map(|name| (name.into(), json!({ "name": name })));
        let entries: BTreeMap<String, Value> = entries.collect();
        let next = entries.keys().next_back().filter(|_| next).cloned();
        Page { entries, next }
    }

    #[test]
    fn pages_are_merged_as_far_as_the_shortest_goes() {
        assert_eq!(
            merge(vec![page("ad", false), page("bc", false), page("", false)], 9),
            page("abcd", false)
        );
        assert_eq!(merge(vec![page("ad", false), page("bc", true)], 9), page("abc", true));
        assert_eq!(merge(vec![page("ad", false), page("bc", false)], 3), page("abc", true));
        assert_eq!(merge(vec![page("ad", false), page("bc", false)], 4), page("abcd", false));
        assert_eq!(merge(Vec::new(), 4), page("", false));
    }

    #[test]
    fn pages_are_written_as_they_are_read() {
        for (listing, body) in [
            (Listing::Streams, r#"{"streams":[{"name":"a"},{"name":"b"}],"next":"b"}"#),
            (Listing::Subscriptions, r#"{"subscriptions":[{"id":"a","status":"active"}]}"#),
        ] {
            let page = listing.parse(body.as_bytes()).unwrap();
            assert_eq!(listing.write(page).unwrap(), body.as_bytes());
        }
    }
}
