//! GET of a folder or the mount point: lists the streams below it page by page. An extension.

use axum::response::Response;
use bytes::Bytes;
use http::StatusCode;
use serde::Serialize;
use streamkeeper::StreamName;

use crate::access::Denied;
use crate::fairness::budget::MemoryPermit;
use crate::request::query::{DEFAULT_LIMIT, MAX_LIMIT, Query};
use crate::request::target::Target;
use crate::{Api, Problem, header, response};

/// Maximum number of names that a request checks for a caller with few permissions.
const MAX_CHECKED_NAMES: usize = 10_000;

#[derive(Serialize)]
struct Listed<'a> {
    /// Repeats the parameter after `list=true`. It shows that no proxy has dropped the query.
    #[serde(skip_serializing_if = "Option::is_none")]
    prefix: Option<&'a str>,
    streams: Vec<Entry<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<&'a str>,
}

#[derive(Serialize)]
struct Entry<'a> {
    name: &'a str,
}

/// Returns a page of names. The response omits the folder, and the prefix of the caller's names.
pub(crate) async fn handle(api: &Api, target: &Target, query: Query) -> Result<Response, Problem> {
    let mut turn: Option<MemoryPermit> = None;
    let body = loop {
        let body = Bytes::from(encoded(api, target, &query).await?.into_boxed_slice());
        if let Some(permit) = turn.take() {
            break permit.attach_to(vec![body]).remove(0);
        }
        let bytes = body.len() as u64;
        match api.budget.try_keep(target.request.version, body) {
            Ok(body) => break body,
            // The list does not wait in memory for its permit.
            Err(_) => turn = Some(api.budget.count_in_turn(bytes).await?),
        }
    };
    let mut response = response::json(StatusCode::OK, body);
    response.headers_mut().insert(header::STREAM_EXTENSIONS, header::extensions(&api.options));
    Ok(response)
}

async fn encoded(api: &Api, target: &Target, query: &Query) -> Result<Vec<u8>, Problem> {
    let base = target.prefix.as_str();
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
    let after = query.after.as_ref().map(|after| target.full_name(after)).transpose()?;
    let prefix = format!("{base}{}", query.prefix.as_deref().unwrap_or_default());
    let (names, is_last) = page(api, target, &prefix, after, limit).await?;
    let shown = |name: &StreamName| name.as_str().strip_prefix(base).map(str::to_owned);
    let names: Vec<String> = names.iter().filter_map(shown).collect();
    let listed = Listed {
        prefix: query.prefix.as_deref().filter(|_| Query::is_of_folder(&target.request.uri)),
        streams: names.iter().map(|name| Entry { name }).collect(),
        next: names.last().map(String::as_str).filter(|_| !is_last),
    };
    Ok(serde_json::to_vec(&listed).unwrap_or_default())
}

/// Returns the visible names for the caller, and whether they are the last ones.
///
/// The next page starts after a name of this page. It never starts after a hidden name, because the
/// response would reveal it. If none of [`MAX_CHECKED_NAMES`] names is visible, the request is
/// rejected.
pub(super) async fn page(
    api: &Api,
    target: &Target,
    prefix: &str,
    mut after: Option<StreamName>,
    limit: usize,
) -> Result<(Vec<StreamName>, bool), Problem> {
    // A stream that has the name of the folder is not below it.
    after = after.or_else(|| StreamName::new(&target.prefix).ok());
    let mut names = Vec::new();
    let mut looked_at = 0;
    let mut wanted = limit;
    loop {
        let listing = api.keeper.list(prefix, after.as_ref(), wanted).await?;
        looked_at += listing.names.len();
        names.extend(target.authorization.visible(listing.names, &target.request).await?);
        if names.len() > limit {
            names.truncate(limit);
            return Ok((names, false));
        }
        match listing.next {
            None => return Ok((names, true)),
            Some(_) if names.len() == limit => return Ok((names, false)),
            Some(_) if looked_at < MAX_CHECKED_NAMES => after = listing.next,
            Some(_) if names.is_empty() => return Err(Denied::Forbidden.into()),
            Some(_) => return Ok((names, false)),
        }
        wanted = MAX_LIMIT;
    }
}
