//! The live nodes and their shards: heartbeats, leases and the plan.

pub(crate) mod assignment;
pub(crate) mod bucket;
pub(crate) mod clock;
pub(crate) mod contents;
pub(crate) mod fences;
pub(crate) mod markers;
pub(crate) mod roster;
pub(crate) mod rules;
pub(crate) mod state;
pub(crate) mod upgrade;
