//! The rules of the Durable Streams protocol.
//!
//! All code is pure: no clock, no I/O, no async. Callers pass times and random numbers. The
//! specification is PROTOCOL.md of the Durable Streams project. Section numbers in these docs refer
//! to it.

mod batch;
#[doc(hidden)]
pub mod batch_request;
pub mod blank;
mod charset;
mod content_type;
mod cursor;
mod etag;
mod filter;
pub mod header;
pub mod header_name;
pub mod json;
mod name;
mod offset;
mod prefix;
mod prefix_map;
mod splitter;
pub mod sse;
pub mod stream;
pub mod subscription;
mod text;
mod timestamp;
mod trusted;

pub use batch::{Batch, Lengths};
pub use charset::Charset;
pub use content_type::{ContentType, InvalidContentType, MAX_CONTENT_TYPE_BYTES};
pub use cursor::Cursor;
pub use etag::ETag;
pub use filter::{Filter, InvalidFilter, MAX_CONDITIONS, MAX_FILTER_BYTES, MAX_PATH_NAMES};
pub use header::{
    IdempotencyKey, IfMatch, MaxAge, Producer, ProducerId, ProducerNote, StreamSeq, SubOffset, Ttl,
};
pub use json::Fold;
pub use name::{InvalidName, MAX_NAME_BYTES, RESERVED_SEGMENT, StreamName, TRIAL_SUFFIX};
pub use offset::{InvalidOffset, Offset, ReadFrom};
pub use prefix::{InvalidPrefix, Prefix};
#[doc(hidden)]
pub use prefix_map::PrefixMap;
pub use splitter::{MessageSplitter, MessageTooLarge};
pub use sse::SseEncoding;
pub use timestamp::{InvalidTimestamp, Timestamp};
#[doc(hidden)]
pub use trusted::{SystemEnded, Trusted};
