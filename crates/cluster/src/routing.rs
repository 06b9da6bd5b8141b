//! Routes the requests of clients to the nodes that can answer them.

pub(crate) mod batch;
pub(crate) mod bound;
pub(crate) mod gather;
pub(crate) mod group;
mod keys;
pub(crate) mod listing;
pub(crate) mod router;
pub(crate) mod service;
