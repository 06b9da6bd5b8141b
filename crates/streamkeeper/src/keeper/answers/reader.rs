//! Serves a stored answer. The first client is served like all later ones.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use tokio::time::Instant;

use super::ending::{Ending, first_data};
use super::error::{RETRY_PAUSE, RETRY_TIMEOUT};
use super::stored::{PAGE_BYTES, StoredAnswer};
use crate::runtime::timers::sleep;
use crate::{Page, ReadError, ReadFrom, Streamkeeper};

/// Silence after which a reader ends the answer, because its writer is gone.
const DEAD_AFTER: Duration = Duration::from_secs(20);
/// Time between the deletion of an answer and the creation of the one that replaces it.
const REPLACEMENT_TIME: Duration = Duration::from_millis(500);

/// The body of a response of the type `text/event-stream`. A failure is reported by a last event.
pub type AnswerEvents = BoxStream<'static, Result<Bytes, Infallible>>;

pub(super) fn events(answer: StoredAnswer) -> AnswerEvents {
    let events = stream::unfold(Some((answer, ReadFrom::Start, None)), |state| async move {
        let (answer, from, first) = state?;
        let page = match next_page(&answer, from).await {
            Ok(page) => page,
            Err(ending) => return Some((Ok(ending.event(first.as_ref()).into()), None)),
        };
        let events = page.raw().concat();
        let next = (answer, ReadFrom::At(page.next_offset), first.or_else(|| first_data(&events)));
        Some((Ok(events.into()), (!page.closed).then_some(next)))
    });
    events.fuse().boxed()
}

/// Waits for events or the closure. Fails with the ending for a client that cannot get them.
async fn next_page(answer: &StoredAnswer, from: ReadFrom) -> Result<Page, Ending> {
    let StoredAnswer { keeper, name } = answer;
    let runtime = &keeper.system.runtime;
    let began = Instant::now();
    while began.elapsed() < RETRY_TIMEOUT {
        // Unlike other live reads, an answer ends by itself, so it may finish during a drain. If no
        // writer is left, there is nothing to wait for.
        let has_writer = runtime.running_answers.receiver_count() > 0;
        let may_finish = || has_writer && runtime.is_draining();
        let end = if may_finish() { &runtime.drained } else { &runtime.closing };
        match keeper.read_live_until(name, from, PAGE_BYTES, DEAD_AFTER, end).await {
            Ok(page) if page.closed || !page.chunks.is_empty() => return Ok(page),
            // The next page has this event, or the data of a writer that was only slow. There is
            // one attempt, so that a living writer comes first after an outage.
            Ok(page) if !end.has_begun() => {
                drop(answer.end(Ending::INTERRUPTED, Some(page.next_offset)).await);
            }
            // The drain began during this wait.
            Ok(_) if may_finish() => {}
            Err(ReadError::NotFound | ReadError::Gone) => {
                sleep(REPLACEMENT_TIME).await;
                let successor = Streamkeeper { bound: None, ..keeper.clone() }.exists(name).await;
                return Err(if successor == Ok(true) { Ending::REPLACED } else { Ending::LOST });
            }
            Err(error) if error.is_retryable() => sleep(RETRY_PAUSE).await,
            _ => break,
        }
    }
    Err(Ending::UNAVAILABLE)
}
