//! The operations that change streams.

mod append;
pub(super) mod claim;
mod create;
pub(super) mod decide;
mod delete;
pub(super) mod erase;
mod fork;
mod framing;
pub(super) mod live_append;
pub(super) mod submit;
