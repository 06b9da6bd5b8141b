//! The messages that commands read and write: positions, selection, splitting and printing.

pub(crate) mod conditions;
pub(crate) mod epochs;
pub(crate) mod incoming;
pub(crate) mod input;
pub(crate) mod items;
pub(crate) mod offsets;
pub(crate) mod position;
pub(crate) mod printer;
pub(crate) mod reader;
pub(crate) mod selection;
