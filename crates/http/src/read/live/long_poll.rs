//! GET with `live=long-poll`: wait for the next messages (section 5.7).

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use futures::FutureExt;
use streamkeeper::server::ServerExt;
use streamkeeper::{Page, ReadError, ReadFrom, StreamName, Streamkeeper};
use streamkeeper_protocol::Cursor;
use tokio::time::Instant;

use crate::config::MAX_WAIT;
use crate::fairness::budget::{Form, SMALL_BYTES};
use crate::read::page::{OpenPage, PageRead};
use crate::read::render::Renderer;
use crate::request::authorization::lapsed;
use crate::request::lease::Lease;
use crate::request::query::Query;
use crate::request::target::Target;
use crate::response::{self, Caching};
use crate::{Api, LiveEnd, Problem, header};

pub(in crate::read) async fn handle(
    api: &Arc<Api>,
    target: Box<Target>,
    name: &StreamName,
    query: &Query,
) -> Result<Response, Problem> {
    let _slot = api.live_readers.admit(&api.keeper, Some(name))?;
    let end = LiveEnd::of(&target.request);
    let mut read = PageRead::new(Renderer::new(api, query.projection.clone()), target, query);
    let authorization = read.authorization.clone();
    let from = query.from();
    // The wait ends when the credential expires. The next request then gets 401.
    let lease = Lease::new(api, &authorization);
    let limits = [query.timeout, lease.left(), Some(api.options.long_poll_timeout)];
    let deadline = Instant::now() + limits.into_iter().flatten().fold(MAX_WAIT, Ord::min);
    let open = tokio::select! {
        biased;
        open = wait(&mut read, name, from, deadline, end.as_deref()) => Some(open?),
        true = lease.ended().map(|()| authorization.is_revoked()) => None,
    };
    let open = open.filter(|_| !authorization.is_revoked()).ok_or_else(lapsed)?;
    let is_closed = open.page.closed;
    // A page without a selected message may end before the tail.
    let mut response = if open.is_empty() && open.page.up_to_date {
        let mut response = response::no_content();
        response::position(response.headers_mut(), &open.page);
        response::start(response.headers_mut(), from, open.page.start);
        response
    } else if matches!(from, ReadFrom::Now | ReadFrom::Last(_)) {
        read.respond(open, Caching::NoStore)?
    } else {
        // Cached by cursor, which changes soon, so many readers can share the response.
        let caching = Box::pin(Caching::history(api, name, &authorization)).await;
        read.respond(open, caching)?
    };
    if !is_closed {
        let cursor = Cursor::next(api.keeper.now(), query.cursor, api.keeper.random());
        response.headers_mut().insert(header::STREAM_CURSOR, header::value(cursor));
    }
    Ok(response)
}

/// Waits for a page with messages for the reader. A reader that is behind gets its progress at
/// once.
async fn wait(
    read: &mut PageRead,
    name: &StreamName,
    mut from: ReadFrom,
    deadline: Instant,
    end: Option<&LiveEnd>,
) -> Result<OpenPage, Problem> {
    let keeper = read.renderer.reader(Form::Page);
    let mut start = None;
    if read.renderer.selects() {
        read.renderer.check(&Box::pin(keeper.metadata(name)).await?.content_type)?;
    }
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let most = read.most.min(SMALL_BYTES);
        let news = match end {
            None => keeper.read_live(name, from, most, left).await,
            Some(end) => Box::pin(read_until(end, &keeper, name, from, most, left)).await,
        };
        let news = match news {
            Err(error) if start.is_some() => return Err(Problem::of_own_offset(error)),
            news => news?,
        };
        let size = news.size();
        let again = ReadFrom::At(news.start);
        let mut open = if news.up_to_date {
            read.whole(news)
        } else {
            drop(news);
            Box::pin(read.open(name, again)).await.map_err(Problem::of_own_offset)?
        };
        let page = &mut open.page;
        (page.start, from) = (*start.get_or_insert(page.start), ReadFrom::At(page.next_offset));
        if size == 0 || left.is_zero() || page.closed || !page.up_to_date || !open.is_empty() {
            return Ok(open);
        }
    }
}

/// Like [`Streamkeeper::read_live`], but stops waiting at `end`.
async fn read_until(
    end: &LiveEnd,
    keeper: &Streamkeeper,
    name: &StreamName,
    from: ReadFrom,
    most: u64,
    timeout: Duration,
) -> Result<Page, ReadError> {
    // Resolve `now` before the wait. If the final read resolved it, that read could skip a message
    // that has arrived meanwhile.
    let start = match from {
        ReadFrom::Now => ReadFrom::At(keeper.read(name, from, most).await?.next_offset),
        from => from,
    };
    tokio::select! {
        biased;
        news = keeper.read_live(name, from, most, timeout) => news,
        () = LiveEnd::wait(Some(end)) => keeper.read_live(name, start, most, Duration::ZERO).await,
    }
}
