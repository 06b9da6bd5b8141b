//! Subscriptions: durable cursors that wake workers (PROTOCOL.md sections 6 and 7).
//!
//! A subscription is the fold of its events, like a stream is the fold of its records.
//! [`SubscriptionState`] is its durable state. A [`Tracker`] adds the known tails of its streams
//! and makes all decisions. A decision is a list of [`SubscriptionEvent`]s. The side effects follow
//! from the resulting state ([`Tracker::effect`], [`Tracker::deadline`]), so a crash between a
//! decision and its side effects loses nothing.
//!
//! ```text
//!          pending work               attempt, 2xx or callback; or a claim
//!   Idle ────────────────▶ Waking ─────────────────────────────────────────▶ Leased
//!    ▲   new generation      │ ▲ failed: retry after a backoff                 │
//!    │                       └─┘                                               │
//!    └─────────────────────────────────────────────────────────────────────────┘
//!              done, released, or lease expired; the old token is then fenced
//! ```
//!
//! Instead of that one lease, workers can take a [`Hold`] on each stream: see [`Tracker::accept`].
//!
//! # Parts
//!
//! A tracker has four parts. Each changes only its own fields, and receives the ledger if it needs
//! to read the state or to emit an event.
//!
//! ```text
//! ledger.rs         the durable state, its new events, the tails, and the pending work
//! membership.rs     the limit on linked streams, and the streams that wait for room
//! wake_streams.rs   the streams that the holder of the lease has received
//! holds.rs          the workers, and the order in which streams take turns
//! ```
//!
//! The rules in `lease.rs`, `delivery.rs`, `ack.rs` and `seek.rs` have no state of their own.

mod ack;
mod backlog;
mod config;
mod creation;
mod delivery;
mod description;
mod event;
mod holds;
mod id;
mod index;
mod lease;
mod ledger;
mod membership;
mod pattern;
mod request;
mod seek;
mod snapshot;
mod state;
mod tails;
mod tracker;
mod wake_streams;
mod wire;

pub use ack::{AckRejection, InvalidAck};
pub use backlog::{
    Backlog, BacklogCursor, BacklogPage, BacklogQuery, InvalidBacklogCursor, PendingStream,
};
pub use config::{
    DEFAULT_LEASE_TTL, Delivery, InvalidConfig, MAX_DESCRIPTION_BYTES, SubscriptionConfig,
};
pub use config::{MAX_LEASE_TTL, MAX_URL_BYTES, MIN_LEASE_TTL};
pub use creation::{NewSubscription, StartFrom};
pub use delivery::{Attempt, DeliveryOutcome, RandomBits, SubscriptionEffect, backoff};
pub use description::{Acknowledged, Claimed, Description, LinkInfo, LinkPage, Signing, Status};
pub use description::{MAX_LINKS_PAGE, MAX_WAKE_STREAMS, StreamInfo};
pub use event::{Release, SubscriptionEvent};
pub use holds::{
    Erasure, Failures, GrantedBatch, GrantedHold, Hold, HoldResult, Outcome, Removal, Removals,
    Subject, WorkRejection, WorkRequest, WorkResponse,
};
pub use id::{InvalidId, MAX_ID_BYTES, SubscriptionId};
pub use index::PatternTrie;
pub use lease::{ClaimRejection, Grant, WakeId};
pub use membership::Seen;
pub use pattern::{InvalidPattern, MAX_PATTERN_BYTES, Pattern};
pub use request::{
    Ack, AckRequest, ClaimRequest, InvalidRequest, MAX_LINKED_STREAMS, MAX_NAMED_STREAMS,
    MAX_WORKER_BYTES, ReleaseRequest,
};
pub use request::{stream_from_path, streams_from_json};
pub use seek::{SeekRejection, SeekRequest, UnsafeSkip};
#[doc(hidden)]
pub use snapshot::{Replay, SnapshotPart};
pub use state::{Link, LinkType, Phase, SubscriptionState, Wake};
pub use tails::Tail;
pub use tracker::Tracker;
pub use wire::{MalformedEvents, decode_events, encode_events};
