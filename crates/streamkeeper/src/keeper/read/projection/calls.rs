//! The calls of a projection's methods for one stream. Each problem is reported here, and each
//! offset is passed on to the callers that wait for it.

use std::time::Duration;

use streamkeeper_protocol::stream::Trimmed;
use streamkeeper_protocol::{Offset, ReadFrom, StreamName};

use super::progress::ProgressSender;
use super::{Outcome, Projection, ProjectionError};
use crate::keeper::read::values::add_values;
use crate::keeper::{GROUP_PAGE_BYTES, GroupUpdate};
use crate::runtime::timers::timeout;
use crate::{LoadError, Page, ReadError, Streamkeeper};

/// Time for which a retry waits for its page. After that it leaves the read to the group, which can
/// wait without delaying other streams.
const RETRY_READ_TIME: Duration = Duration::from_millis(50);

/// The effect of the calls on their stream.
#[derive(Debug, Clone, Copy)]
pub(super) enum Effect {
    /// The projection has stored this offset. The group has not checked it against the stream yet.
    Found(Offset),
    /// The events before this offset are applied.
    Applied(Offset),
    Forgotten,
    /// The stream must be retried from its stored offset.
    Failed,
    None,
}

type Attempt = Result<Effect, ProjectionError>;

/// An instance of a projection at work on one stream.
pub(super) struct Calls<'a, P> {
    pub(super) projection: &'a mut P,
    pub(super) name: &'a StreamName,
    pub(super) progress: &'a ProgressSender,
}

impl<P: Projection> Calls<'_, P> {
    /// Passes an update of the group to the projection. Fails only if its `report` does.
    pub(super) async fn handle(&mut self, update: GroupUpdate) -> Outcome<Effect> {
        let attempt = match update {
            // The group recovers from these two by itself.
            GroupUpdate::Trimmed(earliest) => {
                self.report(ProjectionError::Trimmed(Trimmed { earliest }))?;
                self.progress.advanced(self.name, earliest);
                Ok(Effect::None)
            }
            GroupUpdate::Unavailable(why) => {
                self.report(LoadError::from(ReadError::from(why)).into())?;
                Ok(Effect::None)
            }
            GroupUpdate::Appeared => self.find().await,
            GroupUpdate::Page(page) => self.apply(page).await,
            GroupUpdate::Deleted | GroupUpdate::Missing => self.forget().await,
            GroupUpdate::Stale | GroupUpdate::Replaced(_) => self.begin_again().await,
        };
        attempt.or_else(|problem| self.report(problem).map(|()| Effect::Failed))
    }

    /// Repeats the step at the stream's stored offset, outside the group.
    pub(super) async fn retry(&mut self, keeper: &Streamkeeper) -> Outcome<Effect> {
        let found = self.handle(GroupUpdate::Appeared).await?;
        let Effect::Found(offset) = found else { return Ok(found) };
        let name = self.name;
        let read = async {
            let (_lease, live) = keeper.find_live(name).await?;
            keeper.page(&live, ReadFrom::At(offset), GROUP_PAGE_BYTES).await
        };
        let update = match timeout(RETRY_READ_TIME, read).await {
            Ok(Ok(page)) => GroupUpdate::Page(page),
            Ok(Err(ReadError::NotFound | ReadError::Gone)) => GroupUpdate::Missing,
            Ok(Err(ReadError::Stale(_))) => GroupUpdate::Stale,
            // The group deals with trims and outages.
            Ok(Err(_)) | Err(_) => return Ok(found),
        };
        self.handle(update).await
    }

    fn report(&mut self, problem: ProjectionError) -> Outcome {
        self.projection.report(self.name, problem)
    }

    async fn find(&mut self) -> Attempt {
        // Unlike `ReadFrom::Start`, this offset makes the group report dropped events.
        let offset = self.projection.offset(self.name).await?.unwrap_or(Offset::ZERO);
        self.progress.replace(self.name, Some(offset));
        Ok(Effect::Found(offset))
    }

    /// Applies the events of a page, up to the first message that is not an event.
    async fn apply(&mut self, page: Page) -> Attempt {
        let mut events = Vec::new();
        let parsed = add_values(&mut events, &page);
        let end = match &parsed {
            Err(LoadError::Invalid { offset, .. }) => *offset,
            _ => page.next_offset,
        };
        if end > page.start {
            self.projection.apply(self.name, events, end).await?;
            self.progress.advanced(self.name, end);
        }
        parsed?;
        Ok(Effect::Applied(end))
    }

    async fn forget(&mut self) -> Attempt {
        self.projection.forget(self.name).await?;
        self.progress.replace(self.name, None);
        Ok(Effect::Forgotten)
    }

    /// Projects the stream from its first event, because the stored offset is not valid in it.
    async fn begin_again(&mut self) -> Attempt {
        self.projection.forget(self.name).await?;
        if self.projection.offset(self.name).await?.is_some() {
            return Err(ProjectionError::Stale);
        }
        self.progress.replace(self.name, Some(Offset::ZERO));
        Ok(Effect::Found(Offset::ZERO))
    }
}
