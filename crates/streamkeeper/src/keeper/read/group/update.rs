//! The news that a group reports.

use streamkeeper_protocol::Offset;

use crate::{Page, Unavailable};

/// News of one stream in a group.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub enum GroupUpdate {
    /// The next messages. There are none if the page only reports that the stream was
    /// [closed](Page::closed).
    Page(Page),
    /// A stream exists that is watched but not in the group: it is new, or was never
    /// [added](crate::GroupFollower::add). Reported again with each change, and after each restart
    /// of the system, until it is added.
    Appeared,
    /// Retention has dropped messages that were not returned. The next page begins at this offset.
    Trimmed(Offset),
    /// The stream cannot be read at the moment. The group tries again with a
    /// [backoff](crate::LISTENER_BACKOFF), and does not report further failures of the same outage.
    /// A stream that was being added [appears](Self::Appeared) when you should add it again.
    Unavailable(Unavailable),
    /// The stream does not exist and was not added. It is watched: once it is created, it has
    /// [appeared](Self::Appeared).
    Missing,
    /// The stream was deleted or has expired, and has left the group. It is watched like a missing
    /// one.
    Deleted,
    /// The offset to begin at belongs to an earlier stream. The stream was not added.
    Stale,
}
