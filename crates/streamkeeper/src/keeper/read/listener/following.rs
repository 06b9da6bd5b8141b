//! The work of a listener: open the stream, follow it, and reopen it after a failure.

use futures::stream::{iter, unfold};
use futures::{Stream, StreamExt};
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::subscription::Seen;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};
use streamkeeper_supervisor::Backoff;

use super::ListenerStatus;
use crate::keeper::Follower;
use crate::keeper::read::follower::WhileSuspended;
use crate::runtime::timers::sleep;
use crate::subscription::StreamWatch;
use crate::tail_marks::{Tail, TailMark};
use crate::{Message, Page, ReadError, Streamkeeper, Unavailable};

/// A result of the work, applied by the listener.
pub(super) enum Step {
    /// Everything before this offset was delivered or not requested.
    At(Offset),
    Status(ListenerStatus),
    Data(Vec<Message>),
    Complete,
    Error(ReadError),
}

/// The settings of a listener.
#[derive(Clone, Copy)]
pub(super) struct Options {
    pub(super) page_bytes: u64,
    pub(super) backoff: Backoff,
    pub(super) waits_for_stream: bool,
}

/// The state of a listener's work.
pub(super) struct Following {
    keeper: Streamkeeper,
    name: StreamName,
    options: Options,
    /// The position of the next message.
    from: ReadFrom,
    /// The tail that `from` is relative to, until `from` is resolved.
    mark: Option<TailMark>,
    /// The followed incarnation, once it is known.
    incarnation: Option<StreamId>,
    phase: Phase,
}

enum Phase {
    /// Opens the stream, after `attempt` failures.
    Opening {
        attempt: u32,
    },
    /// The stream was unavailable: waits for the backoff before the next attempt.
    Waiting {
        attempt: u32,
    },
    /// The stream does not exist: waits until the watch reports it.
    Absent(StreamWatch),
    Reading(Box<Follower>),
    Complete,
    Ended,
}

impl Following {
    pub(super) fn new(
        keeper: Streamkeeper,
        name: StreamName,
        from: ReadFrom,
        options: Options,
    ) -> Self {
        let is_relative = matches!(from, ReadFrom::Now | ReadFrom::Last(_));
        let mark = is_relative.then(|| keeper.system.marks.set(&name));
        let phase = Phase::Opening { attempt: 0 };
        Self { keeper, name, options, from, mark, incarnation: None, phase }
    }

    pub(super) fn into_steps(self) -> impl Stream<Item = Step> + Send + 'static {
        let steps = unfold(self, |mut following| async {
            let step = following.step().await?;
            // A listener that stops after this status must not resolve its start again.
            let position = match (&step, following.from) {
                (Step::Status(_), ReadFrom::At(offset)) => Some(Step::At(offset)),
                _ => None,
            };
            Some((iter(position.into_iter().chain([step])), following))
        });
        steps.flatten()
    }

    async fn step(&mut self) -> Option<Step> {
        loop {
            let step = match &mut self.phase {
                Phase::Opening { attempt } => {
                    let attempt = *attempt;
                    Some(self.open(attempt).await)
                }
                Phase::Waiting { attempt } => {
                    let attempt = *attempt;
                    self.wait(attempt).await
                }
                Phase::Absent(watch) => {
                    let is_closing = tokio::select! {
                        () = created(watch) => false,
                        () = self.keeper.closing() => true,
                    };
                    self.phase = Phase::Opening { attempt: 0 };
                    is_closing.then(|| self.interrupt())
                }
                Phase::Reading(follower) => {
                    let next = follower.next().await;
                    self.read(next)
                }
                Phase::Complete => {
                    self.phase = Phase::Ended;
                    Some(Step::Complete)
                }
                Phase::Ended => return None,
            };
            if step.is_some() {
                return step;
            }
        }
    }

    async fn open(&mut self, attempt: u32) -> Step {
        let watch = self.watch_for_creation().await;
        match (self.follow().await, watch) {
            (Ok(found), _) if self.is_another_incarnation(found.id()) => {
                self.fail(ReadError::NotFound)
            }
            (Ok(found), _) => {
                self.incarnation = Some(found.id());
                self.from = ReadFrom::At(found.next_offset());
                self.phase = Phase::Reading(Box::new(found));
                Step::Status(ListenerStatus::Streaming)
            }
            (Err(ReadError::NotFound), Some(watch)) if self.incarnation.is_none() => {
                if self.mark.take().is_some() {
                    // All messages of a new stream come after the call.
                    self.from = ReadFrom::Start;
                }
                self.phase = Phase::Absent(watch);
                Step::Status(ListenerStatus::Waiting)
            }
            (Err(ReadError::Unavailable(why)), _) if !why.is_end() => match self.mark {
                Some(_) => self.disconnect(attempt),
                None => self.read_without_actor(attempt).await,
            },
            (Err(error), _) => self.fail(error),
        }
    }

    /// Whether the listener waits for a missing stream to be created. If the listener has an
    /// offset, the stream has existed, so it counts as deleted.
    fn waits_for_creation(&self) -> bool {
        let has_offset = matches!(self.from, ReadFrom::At(_) | ReadFrom::Before(..));
        self.options.waits_for_stream && !has_offset
    }

    /// Watches the stream before it is looked up, if the listener would wait for its creation.
    async fn watch_for_creation(&mut self) -> Option<StreamWatch> {
        if !self.waits_for_creation() {
            return None;
        }
        let mut watch = self.keeper.system.subscriptions.watch();
        watch.add_names([&self.name]);
        // A change is reported just before readers can see it.
        self.keeper.settle(&self.name).await;
        Some(watch)
    }

    async fn follow(&mut self) -> Result<Follower, ReadError> {
        if let Some(mark) = &self.mark {
            let (_, live) = self.keeper.find_live(&self.name).await?;
            let tail = mark.tail(&live);
            self.incarnation = Some(match tail {
                Tail::At(id, _) => id,
                Tail::Absent => live.id,
            });
            self.from = match (tail, self.from) {
                (Tail::Absent, _) => ReadFrom::Start,
                (Tail::At(id, _), _) if id != live.id => return Err(ReadError::NotFound),
                (Tail::At(_, end), ReadFrom::Last(count)) => {
                    ReadFrom::Before(live.offset(end), count)
                }
                (Tail::At(_, end), _) => ReadFrom::At(live.offset(end)),
            };
            self.mark = None;
        }
        let page_bytes = self.options.page_bytes;
        self.keeper.follow_with(&self.name, self.from, page_bytes, WhileSuspended::Fail).await
    }

    /// Durable messages can be read even if the stream is quarantined.
    async fn read_without_actor(&mut self, attempt: u32) -> Step {
        let page = self.keeper.read(&self.name, self.from, self.options.page_bytes).await;
        match page {
            Ok(page) if self.is_another_incarnation(page.id) => self.fail(ReadError::NotFound),
            Ok(page) if !page.chunks.is_empty() || page.closed => self.deliver(&page),
            Ok(page) => {
                self.incarnation = Some(page.id);
                self.from = ReadFrom::At(page.next_offset);
                self.disconnect(attempt)
            }
            Err(ReadError::Unavailable(why)) if !why.is_end() => self.disconnect(attempt),
            Err(ReadError::NotFound) if self.waits_for_creation() => self.disconnect(attempt),
            Err(error) => self.fail(error),
        }
    }

    /// Waits for the backoff. Returns the last step if live reads have ended for good.
    async fn wait(&mut self, attempt: u32) -> Option<Step> {
        let keeper = &self.keeper;
        let end = async {
            keeper.closing().await;
            Some(keeper.closing_error()).filter(Unavailable::is_end)
        };
        tokio::select! {
            () = sleep(keeper.retry_delay(self.options.backoff, attempt)) => {}
            Some(why) = end => return Some(self.fail(why.into())),
        }
        self.phase = Phase::Opening { attempt: attempt.saturating_add(1) };
        None
    }

    /// Reacts to the end of live reads, which is temporary while the system restarts.
    fn interrupt(&mut self) -> Step {
        match self.keeper.closing_error() {
            why if why.is_end() => self.fail(why.into()),
            _ => self.disconnect(0),
        }
    }

    /// Converts a result of the follower; `None` if there is nothing to report.
    fn read(&mut self, next: Result<Option<Page>, ReadError>) -> Option<Step> {
        match next {
            Ok(Some(page)) => Some(self.deliver(&page)),
            // A closed stream is `Complete` before its follower returns `None`, so this is a
            // shutdown.
            Ok(None) => Some(self.fail(Unavailable::ShuttingDown.into())),
            Err(ReadError::Unavailable(_)) if self.keeper.is_closing() => Some(self.interrupt()),
            Err(ReadError::Unavailable(why)) if !why.is_end() => {
                // The follower has waited for a restart already, but has not tried to read without
                // an actor.
                self.phase = Phase::Opening { attempt: 0 };
                Some(Step::Status(ListenerStatus::Disconnected))
            }
            Err(error) => Some(self.fail(error)),
        }
    }

    fn deliver(&mut self, page: &Page) -> Step {
        self.incarnation = Some(page.id);
        self.from = ReadFrom::At(page.next_offset);
        if page.closed {
            self.phase = Phase::Complete;
        }
        let messages: Vec<_> = page.messages().collect();
        if messages.is_empty() { Step::At(page.next_offset) } else { Step::Data(messages) }
    }

    fn is_another_incarnation(&self, id: StreamId) -> bool {
        self.incarnation.is_some_and(|incarnation| incarnation != id)
    }

    fn disconnect(&mut self, attempt: u32) -> Step {
        self.phase = Phase::Waiting { attempt };
        Step::Status(ListenerStatus::Disconnected)
    }

    fn fail(&mut self, error: ReadError) -> Step {
        self.phase = Phase::Ended;
        Step::Error(error)
    }
}

/// Waits until a watch reports that its stream exists. Cancel safe.
async fn created(watch: &StreamWatch) {
    while !watch.take().iter().any(|(_, seen)| matches!(seen, Seen::At(_))) {
        watch.changed().await;
    }
}
