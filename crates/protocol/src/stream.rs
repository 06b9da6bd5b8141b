//! The state of a stream and the decisions on requests. The state is the fold of the stream's
//! records.
//!
//! Each operation has its own file. Its `decide_*` function validates a request against
//! [`StreamState`] and returns the [`Record`] to write, or the reason for a rejection.
//! [`StreamState::fold`] applies a record. Recovery replays the records of a stream, which gives
//! the same state again.

mod append;
mod claim;
mod config;
mod create;
mod delete;
mod epochs;
mod expiry;
mod fork;
mod limits;
mod numbers;
mod producers;
mod read;
mod record;
mod retention;
mod rule;
mod run;
mod shared_map;
mod size_limit;
mod state;

pub use append::{Append, AppendDecision, AppendRejection, decide_append, decide_unexpired_append};
pub use claim::{ASKING_EPOCH, ClaimDecision};
pub use config::{StreamConfig, StreamId};
pub use create::{Create, CreateDecision, CreateRejection, ForkRequest, Mismatch, decide_create};
pub use delete::{DeleteRejection, decide_delete, decide_expire, decide_truncate};
pub use epochs::Epochs;
pub use expiry::Expiry;
pub use fork::{
    Ancestor, Fork, ForkGrant, ForkRejection, MAX_FORK_DEPTH, Origin, SubOffsetRejection,
    decide_fork, decide_release, resolve_sub_offset,
};
pub use limits::{Limits, RetentionPlan};
pub use numbers::{NumberSearch, Numbered};
pub use producers::{MAX_PRODUCERS, ProducerState, Producers};
pub use read::{Misplaced, Stale, Trimmed, resolve_start};
pub use record::Record;
pub use retention::{Compaction, Cut, Mark, Marks, Retention, age_slack};
pub use rule::{InvalidRulePrefix, RetentionRule, RetentionRules};
pub use run::Run;
pub use size_limit::SizeLimitReached;
pub use state::StreamState;
