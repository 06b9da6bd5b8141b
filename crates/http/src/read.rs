//! Reads: GET and HEAD of a stream, live reads, and the list of streams.

pub(crate) mod compression;
mod copied_messages;
mod erasable_cache;
mod file_page;
pub(crate) mod get;
pub(crate) mod group;
pub(crate) mod head;
pub(crate) mod listing;
mod live_readers;
mod long_poll;
pub(crate) mod message_offsets;
mod numbered;
mod page_body;
pub(crate) mod page_cache;
mod raw;
mod selected_page;
pub(crate) mod selection;
mod sse;
mod table_cache;

pub use self::file_page::{FilePage, PagePiece, PagePieces};
pub use self::live_readers::LiveReaderLimits;
pub use self::page_cache::FileCopy;
