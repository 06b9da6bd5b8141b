//! The write path: commits wait in a queue, form a round, and are published as one batch.

pub(crate) mod batch;
pub(crate) mod batch_state;
pub(crate) mod checkpoints;
mod compact;
pub(crate) mod inspect;
pub(crate) mod journal;
pub(crate) mod publish;
pub(crate) mod queue;
pub(crate) mod round;
pub(crate) mod shard;
mod staged;
mod store_checkpoint;
