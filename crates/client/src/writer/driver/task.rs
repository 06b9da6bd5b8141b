//! The task of a writer: sends what the machine orders, and hands it the answers.

use std::mem::DropGuard;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http::Method;
use tokio::time::{Instant, sleep_until};

use super::claim::Claim;
use super::{Options, Shared, not_sent};
use crate::stream::Attempts;
use crate::writer::machine::{BatchOutcome, BatchResult, SendOrder};
use crate::writer::{WriterError, notes};
use crate::{AppendError, Appended, RequestContext, Stream, hurry, task};

/// Pause after which a temporary producer checks its epoch. The server remembers it for an hour.
const CHECK_EPOCH_AFTER: Duration = Duration::from_secs(10 * 60);

/// The result of a batch, its confirmation, and the incarnation that the response reports.
type Sent = (BatchResult<WriterError>, Option<Appended>, Option<String>);

/// Starts the task. If it ends before its work is done, by a panic or with its runtime, everybody
/// who waits learns it.
pub(super) fn spawn(shared: Arc<Shared>) {
    // Dropped with the task: after its end, or when its runtime ends.
    let guard = DropGuard::new(shared.clone(), |shared| shared.end(WriterError::Stopped));
    task::spawn(async move { run(&shared).await }, move |ended| {
        if let Err(panic) = ended {
            guard.end(WriterError::Panicked { panic, outcome_unknown: true });
        }
    });
}

/// Waits for the first item. Returns `false` if the writer stops without one.
async fn has_work(shared: &Shared) -> bool {
    loop {
        let (is_idle, stopped) = {
            let core = shared.core.lock();
            (core.machine.is_idle(), core.stopped)
        };
        if !is_idle || stopped {
            return !is_idle;
        }
        shared.work.notified().await;
    }
}

/// Sends batches until the writer ends. If the future is dropped, another call continues its work.
pub(super) async fn run(shared: &Arc<Shared>) {
    let sending =
        async { while shared.until_resumed().await && send_batches(shared).await.is_continue() {} };
    hurry::on(shared.hurry.subscribe(), sending).await;
    // This fails the items that got no sequence number.
    shared.end(WriterError::Stopped);
}

/// Returns `Continue` if the writer has failed, and `Break` if it is done.
async fn send_batches(shared: &Arc<Shared>) -> ControlFlow<()> {
    shared.core.lock().machine.resend();
    if !has_work(shared).await {
        return ControlFlow::Break(());
    }
    let begun =
        async { Ok((shared.claim().await?, shared.bound_stream().await.map_err(not_sent)?)) };
    let (claim, mut stream) = match begun.await {
        Ok(begun) => begun,
        Err(error) => {
            shared.abort(error);
            return ControlFlow::Continue(());
        }
    };
    let mut sending: FuturesUnordered<BoxFuture<'static, Sent>> = FuturesUnordered::new();
    let mut answered_at = Instant::now();
    loop {
        let may_be_forgotten = shared.options.is_temporary
            && answered_at.elapsed() >= CHECK_EPOCH_AFTER
            && shared.core.lock().machine.waits_for_first_order();
        if may_be_forgotten {
            if let Err(error) = shared.renew_if_forgotten().await {
                shared.abort(error);
                return ControlFlow::Continue(());
            }
            answered_at = Instant::now();
        }
        while let Some(order) = next_order(shared) {
            sending.push(send(shared.clone(), stream.clone(), claim, order).boxed());
        }
        let (done, exhausted, linger_until) = {
            let core = shared.core.lock();
            let done = core.stopped && core.machine.is_idle();
            (done, core.machine.is_exhausted(), core.linger_until)
        };
        if done || exhausted {
            return ControlFlow::Break(());
        }
        let lingers = async {
            match linger_until {
                Some(until) => sleep_until(until).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = shared.work.notified() => {}
            Some(sent) = sending.next() => {
                let (result, appended, incarnation) = sent;
                answered_at = Instant::now();
                if stream.incarnation().is_none() {
                    shared.core.lock().incarnation.clone_from(&incarnation);
                    stream = stream.bound_to(incarnation);
                }
                if !shared.complete(result, appended) {
                    return ControlFlow::Continue(());
                }
            }
            () = lingers => shared.core.lock().machine.linger_expired(),
        }
    }
}

fn next_order(shared: &Shared) -> Option<SendOrder> {
    let mut core = shared.core.lock();
    let order = core.machine.next_order();
    if !core.machine.lingers() {
        core.linger_until = None;
    }
    if let (Some(order), Some(on_send)) = (&order, &shared.options.on_send)
        && let Some(items) = core.machine.items_of(order)
    {
        drop(core);
        on_send(order.epoch, order.seq, &items);
    }
    order
}

async fn send(shared: Arc<Shared>, stream: Stream, claim: Claim, order: SendOrder) -> Sent {
    let options = &shared.options;
    let SendOrder { epoch, seq, body, close, received } = order;
    let has_items = !body.is_empty();
    if claim.is_closed {
        let closed = AppendError::Closed { context: context(options), next_offset: None };
        let kind = if has_items { failed(closed, false) } else { BatchOutcome::Written };
        return (BatchResult { epoch, seq, kind, in_doubt: false }, None, None);
    }
    let mut append = stream.append(body).producer(&options.producer_id, epoch, seq);
    if let Some((_, content_type)) = shared.encoding.get() {
        append = append.content_type(&**content_type);
    }
    if close {
        append = append.close();
    }
    if has_items && let Some(stored) = claim.stored {
        let note = shared.replay().note(stored, received);
        append = append.note(&match &options.fence {
            Some(fence) => notes::note_for(fence.input_end.as_str(), &note),
            None => note,
        });
    }
    let confirmed = shared.core.lock().last_offset.clone();
    // A proxy that has let the claim or a batch pass is not refusing the credential for good.
    append.is_endless = options.auto_claim || confirmed.is_some();
    let mut attempts = Attempts::default();
    let result = append.send_recording(&mut attempts).await;
    let mut in_doubt =
        attempts.in_doubt || result.as_ref().is_err_and(AppendError::outcome_unknown);
    let (kind, appended) = match result {
        // The end of a stream never moves back. The batch is in a later stream of the name.
        Ok(Appended { duplicate: false, next_offset: end @ Some(_), .. })
            if has_items && end <= confirmed =>
        {
            in_doubt = true;
            let error = AppendError::Replaced { context: context(options) };
            (BatchOutcome::Misplaced(WriterError::Failed { error, outcome_unknown: true }), None)
        }
        // The stream has not grown since the writer began, so no attempt has written the batch.
        Ok(Appended { duplicate: true, next_offset: end @ Some(_), .. })
            if has_items && seq == 0 && end <= shared.core.lock().found_offset =>
        {
            in_doubt = false;
            (BatchOutcome::Stale { current: epoch, error: used(options, epoch) }, None)
        }
        Ok(appended) => {
            // A request without data is answered like a duplicate.
            let repeats = appended.duplicate && (has_items || close && !appended.closed);
            let is_bound = stream.incarnation().is_some();
            let kind = match appended.producer_seq.filter(|_| repeats) {
                Some(last_seq) => {
                    BatchOutcome::Repeated { last_seq, is_bound, error: used(options, epoch) }
                }
                None => BatchOutcome::Written,
            };
            (kind, Some(appended))
        }
        Err(error) => (failed(error, in_doubt), None),
    };
    (BatchResult { epoch, seq, kind, in_doubt }, appended, attempts.incarnation)
}

fn context(options: &Options) -> RequestContext {
    RequestContext { method: Method::POST, url: options.stream.url().into(), in_doubt: false }
}

/// Another writer of this name has used the epoch, and the server takes the items for a repetition.
fn used(options: &Options, epoch: u64) -> WriterError {
    WriterError::Failed {
        error: AppendError::StaleEpoch { context: context(options), current: epoch },
        outcome_unknown: false,
    }
}

fn failed(error: AppendError, outcome_unknown: bool) -> BatchOutcome<WriterError> {
    let writer_error = |error| WriterError::Failed { error, outcome_unknown };
    match &error {
        AppendError::SequenceGap { expected, .. } => {
            BatchOutcome::Gap { expected: *expected, error: writer_error(error) }
        }
        AppendError::StaleEpoch { current, .. } => {
            BatchOutcome::Stale { current: *current, error: writer_error(error) }
        }
        _ => BatchOutcome::Failed(writer_error(error)),
    }
}
