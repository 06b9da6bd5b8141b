//! The bodies of a batch request and of its response, an extension: one request appends to many
//! streams. An entry stands for a single request, and its result for the response to that request.

use std::borrow::Cow;
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde::de::{Error, IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::header_name::{
    PRODUCER_EPOCH, PRODUCER_EXPECTED_SEQ, PRODUCER_ID, PRODUCER_RECEIVED_SEQ, PRODUCER_SEQ,
    STREAM_CLOSED, STREAM_INCARNATION, STREAM_NEXT_OFFSET, STREAM_SEQ,
};

/// The path of a batch request below the mount point.
pub const BATCH_PATH: &str = "/__ds/batch";

/// Maximum number of entries in a request.
pub const MAX_ENTRIES: usize = 1000;

/// The body of a request.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BatchRequest {
    /// The entries.
    #[serde(deserialize_with = "bounded")]
    pub entries: Vec<BatchEntry>,
}

/// An append, a close, or a query of the state. Unknown members are refused, because a misspelt
/// condition must not be ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct BatchEntry {
    /// The percent-encoded path of the stream below the mount point.
    pub stream: String,
    #[serde(skip_serializing_if = "is_default")]
    content_type: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    text: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    base64: Option<Base64>,
    #[serde(skip_serializing_if = "is_default")]
    producer: Option<EntryProducer>,
    /// The value of `Stream-Incarnation`.
    #[serde(skip_serializing_if = "is_default")]
    pub incarnation: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    if_match: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    seq: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    close: bool,
    /// Whether the entry stands for `HEAD` instead of `POST`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub head: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct EntryProducer {
    id: String,
    epoch: u64,
    seq: u64,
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
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
        let request: Self = serde_json::from_slice(body)
            .map_err(|error| InvalidBatch::Malformed(error.to_string()))?;
        if request.entries.len() > MAX_ENTRIES {
            return Err(InvalidBatch::TooManyEntries);
        }
        for (index, entry) in request.entries.iter().enumerate() {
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
        Ok(request)
    }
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
        let options = [&self.content_type, &self.incarnation, &self.if_match, &self.seq];
        let texts = options.into_iter().flatten().chain(self.producer.as_ref().map(|it| &it.id));
        self.data_len() + self.stream.len() + texts.map(String::len).sum::<usize>()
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

/// The body of a response.
#[derive(Debug, Serialize, Deserialize)]
pub struct BatchResponse {
    /// One result for each entry, in their order.
    pub results: Vec<EntryResult>,
}

/// The response that an entry would get as a single request.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EntryResult {
    /// The status code.
    pub status: u16,
    /// The code of an error.
    #[serde(skip_serializing_if = "is_default")]
    pub code: Option<String>,
    /// The explanation of an error.
    #[serde(skip_serializing_if = "is_default")]
    pub detail: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    offset: Option<String>,
    #[serde(default, skip_serializing_if = "is_default")]
    closed: bool,
    /// The value of `Stream-Incarnation`.
    #[serde(skip_serializing_if = "is_default")]
    pub incarnation: Option<String>,
    #[serde(skip_serializing_if = "is_default")]
    producer_epoch: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    producer_seq: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    expected_seq: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    received_seq: Option<u64>,
    #[serde(skip_serializing_if = "is_default")]
    retry_after: Option<u64>,
}

impl EntryResult {
    /// Creates the result for a response. The body is empty, or has problem details.
    pub fn of<'a>(
        status: u16,
        headers: impl Iterator<Item = (&'a str, &'a str)>,
        body: &[u8],
    ) -> Self {
        let problem = (!body.is_empty()).then(|| serde_json::from_slice(body).ok()).flatten();
        let mut result = Self { status, ..problem.unwrap_or_default() };
        for (name, value) in headers {
            match name {
                STREAM_NEXT_OFFSET => result.offset = Some(value.to_owned()),
                STREAM_CLOSED => result.closed = true,
                STREAM_INCARNATION => result.incarnation = Some(value.to_owned()),
                // With 200 they only repeat the entry.
                PRODUCER_EPOCH if status != 200 => result.producer_epoch = value.parse().ok(),
                PRODUCER_SEQ if status != 200 => result.producer_seq = value.parse().ok(),
                PRODUCER_EXPECTED_SEQ => result.expected_seq = value.parse().ok(),
                PRODUCER_RECEIVED_SEQ => result.received_seq = value.parse().ok(),
                "retry-after" => result.retry_after = value.parse().ok(),
                _ => {}
            }
        }
        result
    }

    /// The headers of the response.
    pub fn headers(&self) -> impl Iterator<Item = (&'static str, String)> {
        let text = |number: Option<u64>| number.map(|number| number.to_string());
        present([
            (STREAM_NEXT_OFFSET, self.offset.clone()),
            (STREAM_CLOSED, self.closed.then(|| "true".to_owned())),
            (STREAM_INCARNATION, self.incarnation.clone()),
            (PRODUCER_EPOCH, text(self.producer_epoch)),
            (PRODUCER_SEQ, text(self.producer_seq)),
            (PRODUCER_EXPECTED_SEQ, text(self.expected_seq)),
            (PRODUCER_RECEIVED_SEQ, text(self.received_seq)),
            ("retry-after", text(self.retry_after)),
        ])
    }

    /// Whether the entry may succeed later. The next entries of its stream must not overtake it.
    pub fn is_retryable(&self) -> bool {
        self.status == 429 || self.status >= 500
    }
}

fn present<N, V>(all: impl IntoIterator<Item = (N, Option<V>)>) -> impl Iterator<Item = (N, V)> {
    all.into_iter().filter_map(|(name, value)| Some((name, value?)))
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Keeps at most one entry beyond the limit: a parsed entry takes many times the size of its text.
fn bounded<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<BatchEntry>, D::Error> {
    struct Entries;

    impl<'de> Visitor<'de> for Entries {
        type Value = Vec<BatchEntry>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an array of entries")
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<Self::Value, A::Error> {
            let entries = std::iter::from_fn(|| array.next_element().transpose());
            let entries: Vec<_> = entries.take(MAX_ENTRIES + 1).collect::<Result<_, _>>()?;
            while entries.len() > MAX_ENTRIES && array.next_element::<IgnoredAny>()?.is_some() {}
            Ok(entries)
        }
    }

    deserializer.deserialize_seq(Entries)
}

/// Bytes that JSON has as base64.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Base64(Vec<u8>);

impl Serialize for Base64 {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let decoded = STANDARD.decode(String::deserialize(deserializer)?);
        decoded.map(Self).map_err(|error| Error::custom(format_args!("invalid base64 ({error})")))
    }
}
