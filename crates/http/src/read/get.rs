//! GET: catch-up reads (section 5.6). Live reads are passed to their modules.

use axum::body::Body;
use axum::response::Response;
use http::header::{CONTENT_ENCODING, HeaderValue};
use streamkeeper::server::ServerExt;
use streamkeeper::{Page, PageReader, ReadFrom, StreamName};
use streamkeeper_storage::Revision;

use crate::fairness::budget::SMALL_BYTES;
use crate::read::compression::{self, GZIP, Gzip, GzipBody};
use crate::read::page_body::{self, PageBody};
use crate::read::page_cache::{FileCopy, PageKey};
use crate::read::selection::Selection;
use crate::read::{long_poll, numbered, raw, selected_page, sse};
use crate::request::condition::Conditions;
use crate::request::lease::Lease;
use crate::request::read_query::{Mode, ReadQuery};
use crate::request::target::Target;
use crate::response::{self, Caching, ReusedHeaders};
use crate::{Api, Problem, header};

/// A read that waits for something.
pub(crate) struct Read {
    target: Box<Target>,
    query: ReadQuery,
}

impl Read {
    /// The same read from another position.
    pub(super) fn from(mut self, from: ReadFrom) -> Self {
        self.query.from = from;
        self
    }

    /// Whether the client sees only some of the messages.
    pub(super) fn is_filtered(&self) -> bool {
        self.query.filter.is_some()
    }

    /// Whether an `EventSource` continues after an event, wherever its URL begins.
    fn is_resumed(&self) -> bool {
        self.query.mode == Mode::Sse && sse::is_resumed(self.target.headers())
    }
}

/// Answers a read that need not wait: its page is small and in memory.
///
/// # Errors
///
/// It has to wait, so [`handle`] answers it.
pub(crate) fn try_now(
    api: &Api,
    target: Box<Target>,
    name: &StreamName,
) -> Result<Result<Response, Problem>, Read> {
    let query = match ReadQuery::parse(target.request.uri.query().unwrap_or_default()) {
        Ok(query) => query,
        Err(problem) => return Ok(Err(problem)),
    };
    let revision = api.keeper.revision();
    let in_memory = match query.mode {
        Mode::CatchUp if Selection::of(&query).is_none() && query.message.is_none() => {
            let most = api.options.page_bytes.min(query.page_bytes).min(SMALL_BYTES);
            api.keeper.page_at_hand(name, query.from, most)
        }
        _ => None,
    };
    match in_memory {
        Some(Ok(page)) => {
            let open = OpenPage::whole(api, page, query.message_offsets, revision);
            // The page reaches the tail, so the next append changes it.
            Ok(respond(api, target, &query, open, Caching::NoStore, revision))
        }
        Some(Err(error)) => Ok(Err(error.into())),
        None => Err(Read { target, query }),
    }
}

pub(crate) async fn handle(api: &Api, name: StreamName, read: Read) -> Result<Response, Problem> {
    match read.query.message.filter(|_| !read.is_resumed()) {
        Some(number) => Box::pin(numbered::handle(api, name, read, number)).await,
        None => answer(api, name, read).await,
    }
}

/// Answers a read from an offset.
pub(super) async fn answer(api: &Api, name: StreamName, read: Read) -> Result<Response, Problem> {
    let Read { target, query } = read;
    match query.mode {
        Mode::CatchUp => catch_up(api, target, name, query).await,
        Mode::LongPoll => {
            let conditions = Conditions::of_live(target.headers());
            // Drops the head of the request before the wait, because it would keep the connection's
            // read buffer in memory.
            let Target { authorization, .. } = *target;
            let _slot = api.live_readers.admit(&api.keeper, &name)?;
            Box::pin(long_poll::handle(api, name, query, conditions, authorization)).await
        }
        Mode::Sse => {
            let last_event = sse::last_event_id(target.headers())?;
            let lease = Lease::new(api, &target.authorization);
            drop(target);
            let slot = api.live_readers.admit(&api.keeper, &name)?;
            Box::pin(sse::handle(api, name, query, last_event, lease, slot)).await
        }
        Mode::Raw => Box::pin(raw::handle(api, target, name, query)).await,
    }
}

async fn catch_up(
    api: &Api,
    target: Box<Target>,
    name: StreamName,
    query: ReadQuery,
) -> Result<Response, Problem> {
    let most = api.options.page_bytes.min(query.page_bytes);
    let revision = api.keeper.revision();
    let selected =
        |selection| Box::pin(OpenPage::selected(api, &name, query.from, most, selection));
    let open = match Selection::of(&query) {
        Some(selection) => selected(selection).await?,
        None => match api.keeper.open_page(&name, query.from, most).await? {
            reader if reader.is_folded() => selected(Selection::of_folded(&query)).await?,
            reader => OpenPage::read(api, reader, &target, query.message_offsets, revision).await?,
        },
    };
    let caching = if open.page.up_to_date {
        // The next append changes the page.
        Caching::NoStore
    } else {
        Caching::history(api, &name, &target.authorization).await
    };
    respond(api, target, &query, open, caching, revision)
}

/// A page whose beginning and end are known.
struct OpenPage {
    page: Page,
    /// The messages of a large page, or of a selected one; `page` then has none.
    large: Option<PageBody>,
    /// Size of the messages.
    bytes: u64,
    /// Whether some messages between the beginning and the end are left out.
    is_selected: bool,
    file_copy: Option<FileCopy>,
}

impl OpenPage {
    /// A small page, which was read whole.
    fn whole(api: &Api, page: Page, with_offsets: bool, revision: Revision) -> Self {
        let page = if with_offsets { api.offset_cache.page(page, revision) } else { page };
        Self::new(page, None)
    }

    async fn read(
        api: &Api,
        reader: PageReader,
        target: &Target,
        with_offsets: bool,
        revision: Revision,
    ) -> Result<Self, Problem> {
        if reader.left() <= SMALL_BYTES {
            return Ok(Self::whole(api, reader.whole().await?, with_offsets, revision));
        }
        // Compressed pages have a cache of their own.
        let is_plain = |page: &Page| {
            !api.compression.may_apply(&page.content_type, reader.left())
                || !compression::is_accepted(target.headers())
        };
        let key_of = |page: &Page| PageKey::of(page, with_offsets, revision);
        let expected = reader.to_tail().filter(is_plain);
        let key = expected.as_ref().and_then(key_of);
        if let Some(kept) =
            expected.zip(key.as_ref()).and_then(|(page, key)| Self::kept(api, page, key))
        {
            return Ok(kept);
        }
        let (page, rest) = page_body::open(api, reader, with_offsets, revision).await?;
        // The page begins earlier than expected if the offset is inside a message.
        if let Some(key) = key.filter(|key| key_of(&page).as_ref() == Some(key))
            && let Some(body) = rest.in_memory()
        {
            api.page_cache.loaded(key, body);
        }
        Ok(Self::new(page, Some(rest)))
    }

    /// A page from the cache; `None` if it is not there, or if it would have to wait for memory.
    fn kept(api: &Api, page: Page, key: &PageKey) -> Option<Self> {
        let kept = api.page_cache.get(key)?;
        let permit = api.budget.try_reserve(kept.body.len() as u64)?;
        let body = PageBody::of(permit.attach_to([kept.body.clone()]), api.budget.clone());
        Some(Self { file_copy: Some(FileCopy::of(&kept)), ..Self::new(page, Some(body)) })
    }

    fn new(page: Page, large: Option<PageBody>) -> Self {
        let bytes = page.next_offset.position() - page.start.position();
        Self { page, large, bytes, is_selected: false, file_copy: None }
    }

    async fn selected(
        api: &Api,
        name: &StreamName,
        from: ReadFrom,
        most: u64,
        selection: Selection<'_>,
    ) -> Result<Self, Problem> {
        let (page, permit) = selected_page::read(api, name, from, most, selection).await?;
        let bytes = page.size() as u64;
        let pieces = response::pieces(&page);
        let pieces = match permit {
            Some(permit) => permit.attach_to(pieces),
            None => pieces,
        };
        let large = Some(PageBody::of(pieces, api.budget.clone()));
        let page = Page { chunks: Vec::new(), ..page };
        Ok(Self { page, large, bytes, is_selected: true, file_copy: None })
    }
}

fn respond(
    api: &Api,
    target: Box<Target>,
    query: &ReadQuery,
    OpenPage { page, large, bytes, is_selected, file_copy }: OpenPage,
    caching: Caching,
    revision: Revision,
) -> Result<Response, Problem> {
    let may_compress = api.compression.may_apply(&page.content_type, bytes);
    let compresses = may_compress && compression::is_accepted(target.headers());
    // The page of `offset=now` differs each time, so it has no entity tag (section 8).
    let etag = (query.from != ReadFrom::Now).then(|| response::etag(&page, revision));
    let etag = if compresses { etag.map(|etag| etag.encoded(GZIP)) } else { etag };
    let is_known = Conditions::of(target.headers()).check(etag.as_ref())?;
    let mut response = if is_known {
        response::not_modified(&page)
    } else {
        let gzip = compresses.then(|| {
            if is_selected {
                api.compression.begin_selected(&page)
            } else {
                api.compression.begin(&page, query.message_offsets, revision, &api.keeper)
            }
        });
        let large = large.map(|body| body.within(Lease::new(api, &target.authorization)));
        messages(&page, large, gzip, ReusedHeaders::of(target.request))
    };
    response::caching(response.headers_mut(), caching, etag);
    if may_compress && caching != Caching::NoStore {
        header::add_vary(response.headers_mut(), "Accept-Encoding");
    }
    response::start(response.headers_mut(), query.from, page.start);
    if let Some(file_copy) = file_copy {
        response.extensions_mut().insert(file_copy);
    }
    Ok(response)
}

/// 200 with the messages of a page, compressed or as they are.
fn messages(
    page: &Page,
    large: Option<PageBody>,
    gzip: Option<Gzip>,
    reused: ReusedHeaders,
) -> Response {
    let compresses = gzip.is_some();
    let (body, from_files) = match (large, gzip) {
        (None, None) => (response::messages(page, None), None),
        (None, Some(gzip)) => (Body::from(gzip.whole(response::pieces(page))), None),
        (Some(large), None) => large.into_stored(),
        (Some(large), Some(gzip)) => (Body::new(GzipBody::new(large, gzip)), None),
    };
    let mut response = response::page(page, body, reused);
    if compresses {
        response.headers_mut().insert(CONTENT_ENCODING, HeaderValue::from_static(GZIP));
    }
    if let Some(page) = from_files {
        response.extensions_mut().insert(page);
    }
    response
}
