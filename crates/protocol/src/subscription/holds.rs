//! Holds, an extension: workers share a subscription, one batch of one stream at a time.
//!
//! ```text
//!              data, or a notice           grant                  acknowledged
//!   no work ────────────────────▶ ready ─────────▶ held ──────────────────────▶ no work, or ready
//!                                 ▲   ▲  returned   │ │
//!                                 │   └─────────────┘ │ failed, expired or deferred
//!                                 └───── paused ◀─────┘
//! ```
//!
//! # Parts
//!
//! ```text
//! sharing.rs     the grant and the end of a hold, which keep the parts below consistent
//! stored.rs      the durable part: holds, failures and notices of removed data
//! queue.rs       what each stream waits for, and since when
//! groups.rs      the order in which groups of streams take turns
//! workers.rs     the leases and the open requests of workers
//! errors.rs      the errors that handlers have reported
//! erasure.rs     which holds an erasure ends
//! skips.rs       which messages an operator may skip without force
//! grants.rs      the order in which workers receive holds, and what a hold covers
//! responses.rs   what a worker learns of its holds
//! request.rs     the JSON of requests and responses
//! ```
//!
//! The caller passes all requests that have arrived to [`Tracker::accept`], calls
//! [`Tracker::settle`] and [`Tracker::take_responses`], and sends the responses once the events are
//! durable. Requests come first, so that a lease does not expire while its extension waits.
//!
//! # Invariants
//!
//! * A stream name has at most one hold, across its incarnations.
//! * There is no hold while the protocol's lease lasts.
//! * A request without results and grants causes no event.
//! * No decision visits streams that it does not change.
//!
//! [`Tracker::accept`]: super::Tracker::accept
//! [`Tracker::settle`]: super::Tracker::settle
//! [`Tracker::take_responses`]: super::Tracker::take_responses

mod erasure;
mod errors;
mod grants;
mod groups;
mod queue;
mod request;
mod responses;
mod sharing;
mod skips;
mod stored;
mod workers;

pub use self::erasure::Erasure;
pub use self::request::{
    GrantedBatch, GrantedHold, HoldResult, Outcome, WorkRejection, WorkRequest, WorkResponse,
};
pub(super) use self::sharing::Sharing;
pub use self::stored::{Failures, Hold, Removal, Removals, Subject};

/// The version of the stored events from which on a subscription may have holds, or lack a wake
/// stream. It is the latest one.
pub(super) const WITH_HOLDS: u32 = 2;
