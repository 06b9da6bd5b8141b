//! Runs the entries of a batch on this server: a loop that submits them, and a loop that collects
//! their outcomes. So the entries of a stream keep their order, and all of them share a sync.

use std::pin::pin;

use futures::StreamExt;
use futures::future::{Either, join, join_all, select};
use futures::stream::FuturesUnordered;
use streamkeeper::server::ServerExt;
use streamkeeper::{Metadata, ReadError, StreamName, Unavailable};
use streamkeeper_protocol::batch_request::EntryResult;
use tokio::task::unconstrained;
use tokio::time::timeout;

use super::entries::{BatchContext, Entry, EntryResults, StreamEntries};
use super::{convert, heads};
use crate::request::target::Target;
use crate::service::authorize;
use crate::write::append::SubmittedAppend;
use crate::{Problem, Resource};

/// Size in bytes above which framing a body yields to other tasks.
const LARGE_BYTES: usize = 64 << 10;

impl StreamEntries {
    /// Runs the entries of many streams on this server.
    pub async fn run_all(mut streams: Vec<Self>) -> EntryResults {
        // A stream that may have to wait gets a future of its own, so that it delays no other.
        let waiting =
            streams.extract_if(.., |stream| stream.may_wait()).map(StreamEntries::run_alone);
        let waiting: FuturesUnordered<_> = waiting.collect();
        // Otherwise tokio would make this task yield, and poll all waiting streams again, after every
        // 128 outcomes (see `streamkeeper_scheduling`).
        let (mut outcomes, others) =
            unconstrained(join(run(streams, Actors::Running), waiting.concat())).await;
        outcomes.extend(others);
        outcomes
    }

    /// Whether submitting the entries may have to wait: for a callback of the application, a quota,
    /// the start of the stream, a commit, or a large body.
    fn may_wait(&self) -> bool {
        let BatchContext { api, batch, needs_heads, .. } = &*self.context;
        *needs_heads
            || batch.authorization.reserves()
            || batch.authorization.is_outdated(api)
            || self.entries().any(|entry| entry.head || entry.data_len() > LARGE_BYTES)
            || !api.keeper.has_task(&self.name)
    }

    fn run_alone(mut self) -> impl Future<Output = EntryResults> {
        for Entry { given, permit, .. } in &mut self.entries {
            // Later appends of the producer wait for this one.
            permit
                .hold(convert::producer_id(given).map(|id| self.context.api.keeper.announce(&id)));
        }
        run(vec![self], Actors::Unknown)
    }
}

/// The state of the actors of some streams.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Actors {
    Running,
    Unknown,
}

async fn run(mut streams: Vec<StreamEntries>, actors: Actors) -> EntryResults {
    let count = streams.iter().map(|stream| stream.entries.len()).sum();
    let mut run = Run { submitted: Vec::with_capacity(count), outcomes: Vec::with_capacity(count) };
    for StreamEntries { context, name, entries, refused } in &mut streams {
        run.outcomes.append(refused);
        run.submit(Stream { context, name, actors }, std::mem::take(entries)).await;
    }
    run.collect().await;
    run.outcomes
}

/// The progress of some entries.
struct Run<'a> {
    submitted: Vec<(usize, Stream<'a>, SubmittedAppend<'a>)>,
    outcomes: EntryResults,
}

/// The stream of some entries.
#[derive(Clone, Copy)]
struct Stream<'a> {
    context: &'a BatchContext,
    name: &'a StreamName,
    actors: Actors,
}

/// An entry after its first step.
enum Begun<'a> {
    Submitted(SubmittedAppend<'a>),
    Answered(EntryResult),
}

impl<'a> Run<'a> {
    /// Submits the entries of one stream in order, until one fails in a way that is retried.
    async fn submit(&mut self, stream: Stream<'a>, entries: Vec<Entry>) {
        let mut entries = entries.into_iter();
        let mut retryable = None;
        while retryable.is_none()
            && let Some(entry) = entries.next()
        {
            if entry.given.head {
                // It reports the state after the entries before it.
                retryable = self.collect().await;
            }
            let index = entry.index;
            let outcome = match &retryable {
                Some(outcome) => outcome.clone(),
                None => match self.begin(stream, entry).await {
                    Ok(Begun::Submitted(append)) if !append.is_answered() => {
                        self.submitted.push((index, stream, append));
                        continue;
                    }
                    Ok(Begun::Submitted(append)) => stream.outcome_of(append).await,
                    Ok(Begun::Answered(outcome)) => outcome,
                    Err(problem) => stream.failure(problem),
                },
            };
            retryable = outcome.is_retryable().then(|| outcome.clone());
            self.outcomes.push((index, outcome));
        }
        if let Some(outcome) = retryable {
            self.outcomes.extend(entries.map(|entry| (entry.index, outcome.clone())));
        }
    }

    /// Begins an entry. A quota may make the entry wait for the room that earlier entries hold, so
    /// that room is released meanwhile.
    async fn begin(&mut self, stream: Stream<'a>, entry: Entry) -> Result<Begun<'a>, Problem> {
        let begin = pin!(stream.begin(entry));
        let release = pin!(async {
            join_all(self.submitted.iter_mut().map(|(.., append)| append.release_room())).await;
        });
        match select(begin, release).await {
            Either::Left((begun, _)) => begun,
            Either::Right(((), begin)) => begin.await,
        }
    }

    /// Waits for the outcomes of the submitted entries. Returns the first that is retryable.
    async fn collect(&mut self) -> Option<EntryResult> {
        let first = self.outcomes.len();
        // The last append is usually answered last. Waiting for it first wakes this task once,
        // instead of once for each stream.
        while let Some((index, stream, append)) = self.submitted.pop() {
            self.outcomes.push((index, stream.outcome_of(append).await));
        }
        let collected = &mut self.outcomes[first..];
        collected.reverse();
        collected.iter().map(|(_, outcome)| outcome).find(|outcome| outcome.is_retryable()).cloned()
    }
}

impl<'a> Stream<'a> {
    /// Authorizes an entry, and submits it if it is an append.
    async fn begin(self, entry: Entry) -> Result<Begun<'a>, Problem> {
        let BatchContext { api, batch, needs_heads, .. } = self.context;
        let own_head = needs_heads.then(|| heads::of(api, batch, &entry.given)).transpose()?;
        let (name, Target { authorization, request, .. }) = match &own_head {
            Some((name, target)) => (name, &**target),
            None => (self.name, &**batch),
        };
        let action = authorize::action(convert::operation(&entry.given));
        if !authorization.allows(action, Resource::Stream(name), request) {
            authorization.authorize(action, Resource::Stream(name), request).await?;
        }
        if entry.given.head || (self.actors == Actors::Unknown && !api.keeper.has_task(name)) {
            // This starts the actor, for which an append would wait longer.
            let state = Box::pin(self.metadata(name)).await?;
            if entry.given.head {
                authorization.check_valid(api)?;
                let expected = convert::incarnation(&entry.given)?;
                return Ok(Begun::Answered(convert::head_result(&state?, expected)?));
            }
        }
        authorization.check_valid(api)?;
        let submit =
            convert::append(entry.given, entry.permit)?.submit(api, name, authorization, request);
        Ok(Begun::Submitted(submit.await?))
    }

    async fn metadata(self, name: &StreamName) -> Result<Result<Metadata, ReadError>, Unavailable> {
        let state = timeout(StreamEntries::PATIENCE, self.context.api.keeper.metadata(name));
        state.await.map_err(|_| Unavailable::Restarting)
    }

    async fn outcome_of(self, append: SubmittedAppend<'a>) -> EntryResult {
        match append.outcome(&self.context.api, self.name).await {
            Ok(accepted) => convert::append_result(&accepted),
            Err(problem) => self.failure(problem),
        }
    }

    fn failure(self, problem: Problem) -> EntryResult {
        problem.into_result(&self.context.api.keeper, self.name.as_str())
    }
}
