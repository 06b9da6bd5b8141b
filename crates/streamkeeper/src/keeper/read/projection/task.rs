//! The task of a projection: opens its instances, and gives them the group's updates and the
//! retries.
//!
//! At most one instance works on a stream at a time. If there are several instances, the stream
//! leaves the group meanwhile. Otherwise the group would give its next page to another one.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use streamkeeper_protocol::{ReadFrom, StreamName};
use streamkeeper_supervisor::TaskContext;
use tokio::time::{Instant, sleep, sleep_until};

use super::calls::{Calls, Effect};
use super::progress::ProgressSender;
use super::{Outcome, Projection};
use crate::keeper::read::retries::Retries;
use crate::keeper::{GroupFollower, GroupUpdate};
use crate::{LISTENER_BACKOFF, Streamkeeper};

/// The time for which a start retries `open`. The task then fails, so that its supervisor learns of
/// it. With the default limit of 5 restarts in 60 s, these failures never end the supervisor.
const OPEN_TIME: Duration = Duration::from_secs(60);

/// Starts a run of the task. `open` is first called before this returns.
pub(super) fn start<P: Projection, Open: Fn() -> Outcome<P> + Send + Sync + 'static>(
    keeper: Streamkeeper,
    prefix: &str,
    open: Arc<Open>,
    progress: ProgressSender,
    context: TaskContext,
) -> BoxFuture<'static, Outcome> {
    progress.reset();
    let first_attempt = open_instances(&*open);
    let mut group = keeper.group().for_projection();
    group.watch_all(prefix);
    Box::pin(async move {
        let instances = tokio::select! {
            biased;
            opened = until_open(&keeper, first_attempt, &*open) => opened?,
            () = context.drain_requested() => return Ok(()),
            () = keeper.system.runtime.drained.begun() => return Ok(()),
        };
        let projector = Projector {
            keeper,
            has_several: instances.len() > 1,
            idle: instances,
            group,
            progress,
            calls: FuturesUnordered::new(),
            taken_out: HashSet::new(),
            retries: Retries::default(),
            earliest_retry: Instant::now(),
            was_lookup: false,
        };
        projector.run(context).await
    })
}

fn open_instances<P: Projection>(open: &impl Fn() -> Outcome<P>) -> Outcome<Vec<P>> {
    let mut instances = vec![open()?];
    for _ in 1..instances[0].instances() {
        instances.push(open()?);
    }
    Ok(instances)
}

async fn until_open<P: Projection>(
    keeper: &Streamkeeper,
    mut opened: Outcome<Vec<P>>,
    open: &impl Fn() -> Outcome<P>,
) -> Outcome<Vec<P>> {
    let deadline = Instant::now() + OPEN_TIME;
    let mut attempt = 0;
    while let Err(error) = &opened
        && Instant::now() < deadline
    {
        if attempt == 0 {
            tracing::error!(%error, "a projection cannot be opened; retrying");
        }
        sleep(keeper.retry_delay(LISTENER_BACKOFF, attempt)).await;
        attempt += 1;
        opened = open_instances(open);
    }
    opened
}

struct Projector<P> {
    keeper: Streamkeeper,
    has_several: bool,
    idle: Vec<P>,
    group: GroupFollower,
    progress: ProgressSender,
    calls: FuturesUnordered<BoxFuture<'static, Outcome<Finished<P>>>>,
    /// The streams that have left the group for their running calls.
    taken_out: HashSet<StreamName>,
    /// The streams that have left the group after a failure. The group itself retries reads.
    retries: Retries,
    /// A single instance pauses its retries for as long as the last retry or failure took, so that
    /// healthy streams have half of its time.
    earliest_retry: Instant,
    /// Whether the latest work was a lookup for a waiting caller. The group's update then goes
    /// first, so that callers cannot keep events from being applied.
    was_lookup: bool,
}

/// The result of an update or a retry.
struct Finished<P> {
    instance: P,
    name: StreamName,
    effect: Effect,
    duration: Duration,
}

impl<P: Projection> Projector<P> {
    async fn run(mut self, context: TaskContext) -> Outcome {
        loop {
            // With several instances, retries must leave one of them free for new events.
            let may_retry = self.idle.len() > usize::from(self.has_several);
            let has_idle = !self.idle.is_empty();
            let was_lookup = self.was_lookup;
            let retry_is_due = async {
                if Instant::now() < self.earliest_retry {
                    sleep_until(self.earliest_retry).await;
                }
                self.retries.next().await
            };
            tokio::select! {
                biased;
                () = context.drain_requested() => break,
                Some(finished) = self.calls.next() => self.finish(finished?),
                name = retry_is_due, if may_retry => self.begin(name, None),
                // The offset may be reached already, so its caller need not wait for other streams.
                name = self.progress.next_wanted(), if has_idle && !was_lookup => self.look_up(name),
                update = self.group.next(), if has_idle => match update {
                    // Ignore this update. The stream is checked again when it is retried or rejoins
                    // the group.
                    Some((name, _)) if self.is_outside_group(&name) => {}
                    // An empty page only says that the stream is closed. Skip it, or the stream
                    // would be handled again each time that it rejoins the group.
                    Some((name, GroupUpdate::Page(page))) if page.chunks.is_empty() => {
                        self.retries.forget(&name);
                    }
                    Some((name, update)) => self.begin(name, Some(update)),
                    None => break,
                },
                name = self.progress.next_wanted(), if has_idle => self.look_up(name),
            }
            // Yield now and then. With streams in memory and a blocking database, this loop never
            // waits, and a task can be killed only at an await point.
            tokio::task::coop::consume_budget().await;
        }
        while let Some(finished) = self.calls.next().await {
            self.finish(finished?);
        }
        Ok(())
    }

    fn is_outside_group(&self, name: &StreamName) -> bool {
        self.taken_out.contains(name) || self.retries.is_waiting(name)
    }

    /// Asks for the stored offset of a stream that a caller waits for.
    fn look_up(&mut self, name: StreamName) {
        if !self.is_outside_group(&name) {
            self.begin(name, Some(GroupUpdate::Appeared));
            self.was_lookup = true;
        }
    }

    /// Gives an idle instance an update, or else the retry of a stream.
    fn begin(&mut self, name: StreamName, update: Option<GroupUpdate>) {
        let mut instance = self.idle.pop().expect("work is taken only for an idle instance");
        self.was_lookup = false;
        let takes_out = match &update {
            // These are only reported, and the group continues by itself.
            Some(GroupUpdate::Trimmed(_) | GroupUpdate::Unavailable(_)) => false,
            Some(_) => self.has_several,
            None => true,
        };
        if takes_out {
            self.group.remove(&name);
            self.taken_out.insert(name.clone());
        }
        let keeper = self.keeper.clone();
        let progress = self.progress.clone();
        let calls = async move {
            let start = Instant::now();
            let mut calls = Calls { projection: &mut instance, name: &name, progress: &progress };
            let effect = match update {
                Some(update) => calls.handle(update).await?,
                None => calls.retry(&keeper).await?,
            };
            Ok(Finished { instance, name, effect, duration: start.elapsed() })
        };
        self.calls.push(calls.boxed());
    }

    fn finish(&mut self, Finished { instance, name, effect, duration }: Finished<P>) {
        self.idle.push(instance);
        let was_taken_out = self.taken_out.remove(&name);
        if !self.has_several && (was_taken_out || matches!(effect, Effect::Failed)) {
            self.earliest_retry = Instant::now() + duration.min(LISTENER_BACKOFF.max);
        }
        match effect {
            Effect::Found(offset) => self.group.add_in_turn(&name, ReadFrom::At(offset)),
            Effect::Applied(offset) => {
                self.retries.forget(&name);
                if was_taken_out {
                    self.group.add_in_turn(&name, ReadFrom::At(offset));
                }
            }
            Effect::Forgotten => {
                self.retries.forget(&name);
                if was_taken_out {
                    // The stream may have been created again meanwhile.
                    self.group.check(&name);
                }
            }
            Effect::Failed => {
                self.group.remove(&name);
                self.retries.schedule(&name, &self.keeper);
            }
            Effect::None => {}
        }
    }
}
