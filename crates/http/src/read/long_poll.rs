//! GET with `live=long-poll`: wait for the next messages (section 5.7).

use std::time::Duration;

use axum::response::Response;
use futures::FutureExt;
use http::StatusCode;
use streamkeeper::server::ServerExt;
use streamkeeper::{Page, ReadFrom, StreamName};
use streamkeeper_protocol::Cursor;
use streamkeeper_storage::Revision;
use tokio::time::Instant;

use crate::config::MAX_WAIT;
use crate::fairness::budget::{MemoryPermit, SMALL_BYTES};
use crate::read::selected_page;
use crate::read::selection::Selection;
use crate::request::authorization::{Authorization, lapsed};
use crate::request::condition::Conditions;
use crate::request::lease::Lease;
use crate::request::read_query::ReadQuery;
use crate::response::{self, Caching, ReusedHeaders};
use crate::{Api, Problem, header};

/// Reads the next page, and reserves memory for it if it is large. While there is no memory, the
/// page is not kept, but read again later.
async fn read(
    api: &Api,
    name: &StreamName,
    query: &ReadQuery,
    timeout: Duration,
) -> Result<(Page, Option<MemoryPermit>), Problem> {
    let from = query.from;
    let most = api.options.live_page_bytes().min(query.page_bytes);
    let mut page = api.keeper.read_live(name, from, most, timeout).await?;
    let mut permit = api.budget.try_reserve(page.size() as u64);
    loop {
        let size = page.size() as u64;
        match &mut permit {
            _ if size <= SMALL_BYTES => return Ok((page, None)),
            Some(reserved) if reserved.is_for(size, &api.budget) => {
                reserved.shrink(size);
                return Ok((page, permit));
            }
            _ => {}
        }
        let again = ReadFrom::At(page.start);
        drop((page, permit.take()));
        permit = Some(api.budget.reserve(size.max(most)).await?);
        page = api.keeper.read_live(name, again, most, timeout).await?;
    }
}

/// Reads the next page with messages that a filter matches. Waits for them, and continues behind
/// others. A reader that is behind gets its progress at once.
async fn read_selected(
    api: &Api,
    name: &StreamName,
    query: &ReadQuery,
    selection: Selection<'_>,
    timeout: Duration,
) -> Result<(Page, Option<MemoryPermit>), Problem> {
    let deadline = Instant::now() + timeout;
    let most = api.options.live_page_bytes().min(query.page_bytes);
    let (mut from, mut start) = (query.from, None);
    loop {
        let (mut page, permit) = selected_page::read(api, name, from, most, selection).await?;
        page.start = *start.get_or_insert(page.start);
        let left = deadline.saturating_duration_since(Instant::now());
        if !page.chunks.is_empty() || !page.up_to_date || page.closed || left.is_zero() {
            return Ok((page, permit));
        }
        let end = ReadFrom::At(page.next_offset);
        // Waits for any message. The next round examines it.
        let news = api.keeper.read_live(name, end, 1, left).await?;
        if news.chunks.is_empty() {
            return Ok((Page { start: page.start, ..news }, None));
        }
        from = end;
    }
}

async fn add_offsets(api: &Api, mut page: Page, revision: Revision) -> Page {
    let mut chunks = std::mem::take(&mut page.chunks);
    api.offset_cache.add_offsets(&page, revision, &mut chunks, &api.budget).await;
    page.chunks = chunks;
    page
}

pub(crate) async fn handle(
    api: &Api,
    name: StreamName,
    query: ReadQuery,
    conditions: Conditions,
    authorization: Authorization,
) -> Result<Response, Problem> {
    let Api { keeper, options, .. } = api;
    let limit = options.long_poll_timeout.min(MAX_WAIT);
    let timeout = query.timeout.map_or(limit, |timeout| timeout.min(limit));
    // The wait ends when the credential expires. The next request then gets 401.
    let lease = Lease::new(api, &authorization);
    let timeout = lease.left().map_or(timeout, |left| left.min(timeout));
    let revision = keeper.revision();
    let reading = async {
        match Selection::of(&query) {
            Some(selection) => read_selected(api, &name, &query, selection, timeout).await,
            None => {
                let (page, permit) = read(api, &name, &query, timeout).await?;
                Ok(if query.message_offsets && page.content_type.is_json() {
                    (add_offsets(api, page, revision).await, permit)
                } else {
                    (page, permit)
                })
            }
        }
    };
    let revoked = lease.ended().map(|()| authorization.is_revoked());
    let read = tokio::select! {
        biased;
        read = reading => Some(read?).filter(|_| !authorization.is_revoked()),
        true = revoked => None,
    };
    let (page, permit) = read.ok_or_else(lapsed)?;
    // A page without a selected message may end before the tail.
    let mut response = if page.chunks.is_empty() && page.up_to_date {
        let mut response = response::empty(StatusCode::NO_CONTENT);
        response::position(response.headers_mut(), &page);
        response::caching(response.headers_mut(), Caching::NoStore, None);
        response
    } else {
        // Cached by cursor, which changes soon, so many readers can share the response. But
        // "now" is a different position for each of them.
        let (caching, etag) = match query.from {
            ReadFrom::Now | ReadFrom::Last(_) => (Caching::NoStore, None),
            _ => (
                Caching::history(api, &name, &authorization).await,
                Some(response::etag(&page, revision)),
            ),
        };
        let mut response = if conditions.check(etag.as_ref())? {
            response::not_modified(&page)
        } else {
            let messages = response::messages(&page, permit);
            response::page(&page, messages, ReusedHeaders::default())
        };
        response::caching(response.headers_mut(), caching, etag);
        response
    };
    response::start(response.headers_mut(), query.from, page.start);
    if !page.closed {
        let cursor = Cursor::next(keeper.now(), query.cursor, keeper.random());
        response.headers_mut().insert(header::STREAM_CURSOR, header::value(cursor));
    }
    Ok(response)
}
