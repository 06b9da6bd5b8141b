//! Reads the batches that a response to `work` carries. A batch only saves the worker a read, so it
//! is omitted whenever it is not at hand, or the memory for responses is scarce.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt, stream};
use http::request::Parts;
use streamkeeper::protocol::subscription::{GrantedBatch, GrantedHold};
use streamkeeper::server::{ServerExt, Stamp};
use streamkeeper::{Offset, ReadFrom, StreamName};
use tokio::time::{Instant, timeout_at};

use super::{joined, lines};
use crate::fairness::budget::{Form, MemoryPermit, SMALL_BYTES};
use crate::read::render::Renderer;
use crate::request::authorization::Authorization;
use crate::request::query::Projection;
use crate::{Action, Api};

/// Encoded size of the batches of a response at which no further one is read, in bytes.
const MAX_BYTES: u64 = 4 << 20;

/// Maximum number of concurrent reads for a response.
const READS_AT_ONCE: usize = 32;

/// Time without a finished read after which the remaining ones are abandoned. A stream whose data
/// is in an archive must not delay the others.
const PATIENCE: Duration = Duration::from_millis(50);

/// Adds to the holds the batches that the caller may read, for at most the given time. Returns
/// their memory.
pub(crate) async fn add_batches(
    api: &Arc<Api>,
    authorization: &Authorization,
    request: &Parts,
    holds: &mut [GrantedHold],
    page_size: u64,
    time: Duration,
) -> MemoryPermit {
    let end = Instant::now() + time;
    let most = page_size.min(api.options.page_bytes);
    let subscriptions = api.keeper.subscriptions();
    let renderer = &Renderer::new(api, Projection { offsets: true, ..Projection::default() });
    let mut wanted = Vec::new();
    for (index, hold) in holds.iter().enumerate() {
        if hold.removed.is_none() && subscriptions.is_local(&hold.stream) {
            wanted.push((index, hold.stream.clone(), hold.offset));
        }
    }
    let reads = stream::iter(wanted).map(|(index, stream, offset)| async move {
        if !authorization.may(Action::Read, &stream, request).await {
            return None;
        }
        Some((index, read(renderer, &stream, offset, most).await?))
    });
    let mut reads = reads.buffer_unordered(READS_AT_ONCE);
    let mut found = Vec::new();
    let mut bytes = 0;
    let mut permit = api.budget.count(bytes);
    while bytes < MAX_BYTES && api.budget.has_plenty() {
        let deadline = end.min(Instant::now() + PATIENCE);
        let Ok(Some(read)) = timeout_at(deadline, reads.next()).await else { break };
        bytes += read.as_ref().map_or(0, |(_, (batch, _))| encoded_bytes(&batch.body));
        permit.resize(bytes);
        found.extend(read);
    }
    drop(reads);
    // An erasure may have overtaken the early reads. A check that waited would outdate the others.
    for (index, (batch, stamp)) in found {
        let hold = &mut holds[index];
        let check = api.keeper.is_current(&hold.stream, &stamp).now_or_never();
        if matches!(check, Some(Ok(true))) {
            hold.batch = Some(batch);
        }
    }
    permit
}

/// The greatest size of a text as a JSON string.
fn encoded_bytes(text: &str) -> u64 {
    let encoded = |byte| match byte {
        b'"' | b'\\' | b'\n' => 2,
        ..0x20 => 6,
        _ => 1,
    };
    text.bytes().map(encoded).sum()
}

async fn read(
    renderer: &Renderer,
    stream: &StreamName,
    offset: Offset,
    most: u64,
) -> Option<(GrantedBatch, Stamp)> {
    let keeper = renderer.reader(Form::Page);
    let reader = keeper.open_page(stream, ReadFrom::At(offset), most).await.ok()?;
    if reader.is_folded() || !(1..=SMALL_BYTES).contains(&reader.left()) {
        return None;
    }
    let stamp = reader.stamp();
    let page = reader.whole().await.ok().filter(|page| page.size() as u64 <= SMALL_BYTES)?;
    // A worker that does not read with `whole-lines` must never have a cursor inside a message.
    if lines::apply_to(most) && !lines::is_fitted(&page, ReadFrom::At(offset)) {
        return None;
    }
    let page = renderer.page(page);
    let batch = GrantedBatch {
        content_type: page.content_type.as_str().to_owned(),
        next_offset: page.next_offset,
        up_to_date: page.up_to_date,
        closed: page.closed,
        body: String::from_utf8(joined(&page).into()).ok()?,
    };
    Some((batch, stamp))
}
