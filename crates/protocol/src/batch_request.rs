//! The bodies of a batch request and of its response, an extension: one request appends to many
//! streams. An entry stands for a single request, and its result for the response to that request.

mod json;
mod response;

use std::borrow::Cow;
use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::{Deserialize, Serialize};

use self::json::Base64;
pub use self::response::{BatchResponse, EntryResult};
use crate::header_name::{
    PRODUCER_CLAIM, PRODUCER_EPOCH, PRODUCER_ID, PRODUCER_NOTE, PRODUCER_SEQ, STREAM_CLOSED,
    STREAM_INCARNATION, STREAM_SEQ,
};
use crate::{Charset, ContentType};

/// The path of a batch request below the mount point.
pub const BATCH_PATH: &str = "/__ds/batch";

/// Maximum number of entries in a request.
pub const MAX_ENTRIES: usize = 1000;

/// The body of a request.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BatchRequest {
    /// The entries.
    #[serde(deserialize_with = "json::entries")]
    pub entries: Vec<BatchEntry>,
}

/// A line in the body of a live batch.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BatchLine {
    /// The client's number for the line, which its answer repeats.
    pub id: u64,
    /// The entries.
    #[serde(deserialize_with = "json::entries")]
    pub entries: Vec<BatchEntry>,
}

/// An append, a close, or a query of the state. Unknown members are refused, because a misspelt
/// condition must not be ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct BatchEntry {
    /// The percent-encoded path of the stream below the mount point.
    pub stream: String,
    /// The value of `Content-Type`.
    #[serde(skip_serializing_if = "is_default")]
    pub content_type: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    text: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    base64: Option<Base64>,
    /// The idempotent producer.
    #[serde(default, deserialize_with = "json::producer", skip_serializing_if = "is_default")]
    pub producer: Option<EntryProducer>,
    /// The value of `Producer-Note`.
    #[serde(skip_serializing_if = "is_default")]
    pub note: Option<String>,
    /// The value of `Producer-Claim`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub claim: bool,
    /// The value of `Stream-Incarnation`.
    #[serde(skip_serializing_if = "is_default")]
    pub incarnation: Option<String>,
    /// The value of `If-Match`.
    #[serde(skip_serializing_if = "is_default")]
    pub if_match: Option<String>,
    /// The value of `Stream-Seq`.
    #[serde(skip_serializing_if = "is_default")]
    pub seq: Option<String>,
    /// The value of `Stream-Closed`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub close: bool,
    /// Whether the entry stands for `HEAD` instead of `POST`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub head: bool,
}

/// The producer of an entry, not checked yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EntryProducer {
    /// The value of `Producer-Id`.
    pub id: String,
    /// The value of `Producer-Epoch`.
    pub epoch: u64,
    /// The value of `Producer-Seq`.
    pub seq: u64,
}

/// Reason why a whole request is refused.
#[derive(Debug, thiserror::Error)]
pub enum InvalidBatch {
    /// The request has more than [`MAX_ENTRIES`] entries.
    #[error("the batch has more than {MAX_ENTRIES} entries")]
    TooManyEntries,
    /// The body does not have the form of a request. The reason may quote it, so it is cut.
    #[error("the batch is malformed: {0:.300}")]
    Malformed(String),
}

impl BatchRequest {
    /// Parses a body. The values that stand for headers are checked later, for each entry.
    pub fn parse(body: &[u8]) -> Result<Self, InvalidBatch> {
        let request: Self = json::parse(body).map_err(InvalidBatch::Malformed)?;
        check(&request.entries).map(|()| request)
    }
}

impl BatchLine {
    /// Parses a line, by the rules for the body of a request.
    pub fn parse(line: &[u8]) -> Result<Self, InvalidBatch> {
        let line: Self = json::parse(line).map_err(InvalidBatch::Malformed)?;
        check(&line.entries).map(|()| line)
    }
}

fn check(entries: &[BatchEntry]) -> Result<(), InvalidBatch> {
    if entries.len() > MAX_ENTRIES {
        return Err(InvalidBatch::TooManyEntries);
    }
    for (index, entry) in entries.iter().enumerate() {
        let is_for_write = |(name, _)| name != STREAM_INCARNATION;
        let reason = if entry.text.is_some() && entry.base64.is_some() {
            "has both `text` and `base64`"
        } else if entry.head && (entry.data_len() > 0 || entry.headers().any(is_for_write)) {
            "has `head`, which takes only `stream` and `incarnation`"
        } else {
            continue;
        };
        return Err(InvalidBatch::Malformed(format!("entry {index} {reason}")));
    }
    Ok(())
}

impl BatchEntry {
    /// Creates the entry for a `POST` with this body and these headers.
    pub fn of(stream: &str, data: &[u8], header: impl Fn(&str) -> Option<String>) -> Self {
        let text = std::str::from_utf8(data).ok().map(str::to_owned);
        let number = |name| header(name)?.parse().ok();
        let producer = header(PRODUCER_ID).zip(number(PRODUCER_EPOCH)).zip(number(PRODUCER_SEQ));
        Self {
            stream: stream.to_owned(),
            content_type: header("content-type"),
            base64: text.is_none().then(|| Base64(data.to_vec())),
            text,
            producer: producer.map(|((id, epoch), seq)| EntryProducer { id, epoch, seq }),
            note: header(PRODUCER_NOTE),
            claim: header(PRODUCER_CLAIM).is_some(),
            incarnation: header(STREAM_INCARNATION),
            if_match: header("if-match"),
            seq: header(STREAM_SEQ),
            close: header(STREAM_CLOSED).is_some(),
            head: false,
        }
    }

    /// The headers of the single request.
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, &(dyn fmt::Display + Sync))> {
        let producer = self.producer.as_ref();
        present([
            ("content-type", self.content_type.as_ref().map(|text| text as _)),
            (PRODUCER_ID, producer.map(|producer| &producer.id as _)),
            (PRODUCER_EPOCH, producer.map(|producer| &producer.epoch as _)),
            (PRODUCER_SEQ, producer.map(|producer| &producer.seq as _)),
            (PRODUCER_NOTE, self.note.as_ref().map(|text| text as _)),
            (PRODUCER_CLAIM, self.claim.then_some(&true as _)),
            (STREAM_INCARNATION, self.incarnation.as_ref().map(|text| text as _)),
            ("if-match", self.if_match.as_ref().map(|text| text as _)),
            (STREAM_SEQ, self.seq.as_ref().map(|text| text as _)),
            (STREAM_CLOSED, self.close.then_some(&true as _)),
        ])
    }

    /// The length of the body of the single request.
    pub fn data_len(&self) -> usize {
        let decoded = self.base64.as_ref().map(|data| data.0.len());
        decoded.or(self.text.as_ref().map(String::len)).unwrap_or(0)
    }

    /// The length of the data and of all texts, in bytes.
    pub fn size(&self) -> usize {
        let options =
            [&self.content_type, &self.incarnation, &self.if_match, &self.seq, &self.note];
        let texts = options.into_iter().flatten().chain(self.producer.as_ref().map(|it| &it.id));
        self.data_len() + self.stream.len() + texts.map(String::len).sum::<usize>()
    }

    /// Whether readers of this content type would misread the entry's `text`, which is stored as
    /// UTF-8.
    pub fn has_text_of_other_charset(&self, content_type: &ContentType) -> bool {
        let Some(text) = &self.text else { return false };
        match content_type.charset() {
            // JSON is always UTF-8, and streams of ASCII accept UTF-8.
            None | Some(Charset::Utf8 | Charset::Ascii) => false,
            Some(_) if content_type.is_json() => false,
            Some(Charset::Other(name)) if is_wide(name) => !text.is_empty(),
            Some(Charset::Latin1 | Charset::Other(_)) => !text.is_ascii(),
        }
    }

    /// The body of the single request.
    pub fn into_data(self) -> Vec<u8> {
        self.base64.map(|data| data.0).or(self.text.map(String::into_bytes)).unwrap_or_default()
    }
}

/// Percent-encodes the characters that the path of a URL cannot have. Keeps existing escapes.
pub fn escape_path(path: &str) -> Cow<'_, str> {
    const ESCAPED: &AsciiSet =
        &CONTROLS.add(b' ').add(b'"').add(b'#').add(b'<').add(b'>').add(b'?').add(b'`');
    utf8_percent_encode(path, ESCAPED).into()
}

/// Whether a charset encodes even ASCII characters in several bytes.
fn is_wide(charset: &str) -> bool {
    let charset = charset.to_ascii_lowercase().replace('-', "");
    ["utf16", "utf32", "ucs"].iter().any(|wide| charset.starts_with(wide))
}

fn present<N, V>(all: impl IntoIterator<Item = (N, Option<V>)>) -> impl Iterator<Item = (N, V)> {
    all.into_iter().filter_map(|(name, value)| Some((name, value?)))
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
