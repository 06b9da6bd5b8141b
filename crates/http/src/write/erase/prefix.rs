//! Erases what is deleted below a prefix: PATCH of a folder, or of the mount point with the
//! parameter `prefix`.

use std::sync::Arc;

use axum::response::Response;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, stream};
use http::StatusCode;
use serde_json::json;
use streamkeeper::storage::EraseProgress;
use streamkeeper::{EraseError, ErasePrefix, ErasePrefixReport};
use tokio::sync::watch;
use tokio::time::timeout;

use super::progress::{Event, HEARTBEAT, lines};
use super::{DELETED, explain};
use crate::request::query::Query;
use crate::request::strict_headers;
use crate::request::target::{ErasureScope, Target};
use crate::{Api, Denied, Problem, header, response};

/// An erasure in progress. Dropping it interrupts the erasure.
struct Running {
    api: Arc<Api>,
    target: Box<Target>,
    work: BoxFuture<'static, Result<ErasePrefixReport, EraseError>>,
    progress: watch::Receiver<EraseProgress>,
}

/// Answers when the erasure has ended, or with lines of progress if the query asks for them.
pub(crate) async fn handle(
    api: Arc<Api>,
    target: Box<Target>,
    scope: ErasureScope,
) -> Result<Response, Problem> {
    let query = Query::parse(target.operation, &target.request.uri)?;
    let prefix = full_prefix(&target, &scope, &query)?;
    let (sender, progress) = watch::channel(EraseProgress::default());
    let prefix = prefix.on_progress(move |progress| _ = sender.send_replace(progress));
    let keeper = api.keeper.clone();
    let work = async move { keeper.erase_deleted_by_prefix(prefix).await }.boxed();
    let mut running = Running { api, target, work, progress };
    loop {
        match running.next().await {
            Event::Ended(response) => return Ok(response),
            Event::Progress(first) if query.shows_progress => {
                let rest = stream::unfold(running, async |mut running| {
                    Some((running.next().await, running))
                });
                return Ok(lines(first, rest.boxed()));
            }
            Event::Progress(_) => {}
        }
    }
}

/// Checks a request, and returns its prefix behind that of the caller.
fn full_prefix(
    target: &Target,
    scope: &ErasureScope,
    query: &Query,
) -> Result<ErasePrefix, Problem> {
    let headers = target.headers();
    strict_headers::check(headers)?;
    strict_headers::unconditional(headers)?;
    if headers.contains_key(header::STREAM_EARLIEST_OFFSET) {
        let detail = "Stream-Earliest-Offset needs the URL of a stream; nothing was done";
        return Err(Problem::invalid("erase_and_trim", detail));
    }
    match scope {
        ErasureScope::Folder(_) => check_folder(query)?,
        ErasureScope::Query(prefix) => check_prefix(target, prefix, query)?,
    }
    let prefix = scope.prefix(target);
    Ok(if prefix.is_empty() { ErasePrefix::all() } else { ErasePrefix::new(prefix) })
}

/// Refuses parameters that select names. A proxy that drops them would widen the erasure.
fn check_folder(query: &Query) -> Result<(), Problem> {
    if query.allows_all || query.prefix.as_ref().is_some_and(|prefix| !prefix.is_empty()) {
        let detail = "this erasure covers the whole folder, and takes neither `prefix` nor \
                      `all`; nothing was erased";
        return Err(Problem::invalid("unknown_parameter", detail));
    }
    Ok(())
}

fn check_prefix(target: &Target, prefix: &str, query: &Query) -> Result<(), Problem> {
    if header::get(target.headers(), &header::STREAM_ERASE) != Some(DELETED.as_bytes()) {
        let detail = "at the base path, Stream-Erase is `deleted` or `deleted-below`; nothing was \
                      erased";
        return Err(Problem::invalid("invalid_offset", detail));
    }
    // With both, a proxy that drops `prefix` would widen the erasure.
    if prefix.is_empty() != query.allows_all {
        let detail = "give either a `prefix` that is not empty, or all=true for all names; nothing \
                      was erased";
        return Err(Problem::invalid("prefix_required", detail));
    }
    Ok(())
}

impl Running {
    /// Continues the erasure until there is something to report.
    async fn next(&mut self) -> Event {
        if self.target.authorization.check_valid(&self.api).is_err() {
            let detail = "the credential has expired or was revoked, so the erasure is incomplete";
            let denied = Denied::InvalidCredential { detail: detail.into() };
            return Event::Ended(self.api.respond(Err(denied.into())));
        }
        let outcome = tokio::select! {
            biased;
            outcome = &mut self.work => outcome,
            _ = timeout(HEARTBEAT, self.progress.changed()) => {
                return Event::Progress(*self.progress.borrow_and_update());
            }
        };
        let answer = match outcome {
            Ok(report) => Ok(erased(report)),
            Err(error) => Err(explain(&self.api, &self.target, error).await),
        };
        Event::Ended(self.api.respond(answer))
    }
}

/// 200 with the counts of other erasures, which are always 0 here, and the report's warning.
fn erased(report: ErasePrefixReport) -> Response {
    let Some(warning) = report.warning else { return response::removed(0, 0) };
    let body = json!({ "messages": 0, "bytes": 0, "warning": warning });
    response::json(StatusCode::OK, body.to_string())
}
