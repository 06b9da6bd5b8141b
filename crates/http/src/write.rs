//! Writes: creates, appends to, closes, trims, erases in and deletes streams.

mod binding;
pub(crate) mod delete;
mod erase;
pub(crate) mod live;
mod parameters;
mod position;
pub(crate) mod post;
pub(crate) mod put;
mod retention;
pub(crate) mod trim;
