//! The stored format: the names in JetStream, and the headers and bodies of its messages.

pub(crate) mod group;
pub(crate) mod label;
pub(crate) mod limits;
pub(crate) mod names;
