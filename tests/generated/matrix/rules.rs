//! The rules. Each one starts a server, checks its cells, and returns the server.

pub(super) mod access;
pub(super) mod headers;
pub(super) mod lifecycle;
pub(super) mod limits;

use super::requests::{Mode, Row};

/// Whether a request can be held open: it is live, or has a body.
fn can_last(row: &Row) -> bool {
    row.mode != Mode::Short || !row.body.is_empty()
}

/// Whether a request stays open for the streams in its URL.
fn is_live(row: &Row) -> bool {
    !matches!(row.mode, Mode::Short | Mode::LiveBatch)
}
