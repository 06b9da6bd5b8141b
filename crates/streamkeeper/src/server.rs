//! The internal interface for the crates of the HTTP service, the server and the cluster.
//!
//! Programs that only use streams do not need this module, and any release may change it.

pub use crate::fork_sources::{ForkPoint, ForkReference, ForkSources, Relative};
pub use crate::keeper::{
    Follower, GROUP_PAGE_BYTES, GroupFollower, GroupPlace, GroupUpdate, NumberedOffset, PageReader,
    PendingAppend, ReadAccount, ReadMemory, Resumed, RunningServer, SMALL_PAGE_BYTES, ServerExt,
    Stamp, UsagePage,
};
pub use crate::reservation::Reservation;
pub use crate::runtime::{
    ClockDoubt, ClockOptions, ClockStatus, Memos, MessageCache, Permit, SETTING_EVENT, StoredMemos,
    log_ended_protections,
};
pub use crate::subscription::{
    SubscribedStreams, SubscriptionScope, TailFeed, TailPage, WakeEvent, WantedStreams,
};
