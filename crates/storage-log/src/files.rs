//! The files of a log: how each kind is written, read and verified. `FORMAT.md` describes them.

pub(crate) mod crc32c;
pub(crate) mod filed;
pub(crate) mod format;
pub(crate) mod frame;
pub(crate) mod history;
pub(crate) mod journal;
pub(crate) mod magic;
pub(crate) mod manifest;
