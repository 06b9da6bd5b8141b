//! Lists the streams or subscriptions of all nodes: each node lists its own shards, and the pages
//! are merged.

use std::collections::BTreeMap;

use axum::response::Response;
use http::header::CONTENT_LENGTH;
use http::request::Parts;
use http_body_util::BodyExt;
use serde::Serializer;
use serde_json::Value;
use streamkeeper_http::{Problem, StreamService};

use crate::Cluster;
use crate::peers::arrival::Arrival;

/// A listing of the HTTP API.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Listing {
    Streams,
    Subscriptions,
}

/// A page: its entries by name, and the start of the next page.
#[derive(Debug, Default, PartialEq, Eq)]
struct Page {
    /// The prefix that the list of a folder repeats.
    prefix: Option<Value>,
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
        Some(Page {
            prefix: page.get("prefix").cloned(),
            entries: named.collect::<Option<_>>()?,
            next,
        })
    }

    fn write(self, page: Page) -> Option<Vec<u8>> {
        let entries = (self.members().0, page.entries.into_values().collect());
        let next = page.next.map(|next| ("next", Value::String(next)));
        let mut body = Vec::new();
        let prefix = page.prefix.map(|prefix| ("prefix", prefix));
        let members = prefix.into_iter().chain([entries]).chain(next);
        serde_json::Serializer::new(&mut body).collect_map(members).ok()?;
        Some(body)
    }

    /// Merges the responses of all nodes; `None` if one is incomplete.
    async fn merge(self, responses: Vec<Response>, limit: usize) -> Option<Response> {
        let mut pages = Vec::new();
        let mut first = None;
        for response in responses {
            let (head, body) = response.into_parts();
            pages.push(self.parse(&body.collect().await.ok()?.to_bytes())?);
            first.get_or_insert(head);
        }
        let mut head = first?;
        head.headers.remove(CONTENT_LENGTH);
        Some(Response::from_parts(head, self.write(merge(pages, limit))?.into()))
    }
}

impl Cluster {
    /// Answers a listing for all nodes.
    pub(crate) async fn list(
        &self,
        streams: &StreamService,
        parts: Parts,
        listing: Listing,
        limit: usize,
        arrival: Arrival,
    ) -> Response {
        let here = || self.answer_here(streams, &parts);
        let merge =
            |all| async move { listing.merge(all, limit).await.ok_or_else(Problem::no_owner) };
        self.gather(streams, &parts, &arrival, &self.node.storage.all_shards(), here, merge).await
    }
}

/// Merges pages up to the point that all of them cover, and keeps the first `limit` entries.
fn merge(pages: Vec<Page>, limit: usize) -> Page {
    let prefix = pages.first().and_then(|page| page.prefix.clone());
    let end = pages.iter().filter_map(|page| page.next.clone()).min();
    let all = pages.into_iter().flat_map(|page| page.entries);
    let mut entries: BTreeMap<String, Value> =
        all.filter(|(name, _)| end.as_ref().is_none_or(|end| name <= end)).collect();
    let is_last = end.is_none() && entries.len() <= limit;
    while entries.len() > limit {
        entries.pop_last();
    }
    let next = entries.keys().next_back().filter(|_| !is_last).cloned();
    Page { prefix, entries, next }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn page(names: &str, next: bool) -> Page {
        let entries = names.chars().map(|name| (name.into(), json!({ "name": name })));
        let entries: BTreeMap<String, Value> = entries.collect();
        let next = entries.keys().next_back().filter(|_| next).cloned();
        Page { prefix: None, entries, next }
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
            (Listing::Streams, r#"{"prefix":"","streams":[{"name":"a"}]}"#),
            (Listing::Subscriptions, r#"{"subscriptions":[{"id":"a","status":"active"}]}"#),
        ] {
            let page = listing.parse(body.as_bytes()).unwrap();
            assert_eq!(listing.write(page).unwrap(), body.as_bytes());
        }
    }
}
