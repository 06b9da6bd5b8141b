//! The path of a commit: validation in batches, then the journal and the index.

pub(super) mod batch;
pub(super) mod commit;
