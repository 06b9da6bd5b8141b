//! The protocol's header names as HTTP header names, and how values are read and written.

use bytes::Bytes;
use http::header::{HeaderMap, HeaderName, HeaderValue, VARY};
use streamkeeper_protocol::{ContentType, ETag, Offset, header_name as name};

use crate::HttpConfig;

/// Declares a [`HeaderName`] for each header, and lists those of responses for CORS.
macro_rules! headers {
    (
        only_in_requests { $($request:ident = $request_name:expr,)* }
        in_responses { $($response:ident = $response_name:expr,)* }
    ) => {
        $(pub(crate) const $request: HeaderName = HeaderName::from_static($request_name);)*
        $(pub(crate) const $response: HeaderName = HeaderName::from_static($response_name);)*

        const ONLY_IN_REQUESTS: &[&str] = &[$($request_name),*];

        /// The names of the response headers, apart from those that HTTP defines.
        pub(crate) const IN_RESPONSES: &[&str] = &[$($response_name),*];
    };
}

// A new name belongs in the crate `protocol` only if other crates use it too.
headers! {
    only_in_requests {
        STREAM_FORKED_FROM = name::STREAM_FORKED_FROM,
        STREAM_FORK_OFFSET = name::STREAM_FORK_OFFSET,
        STREAM_FORK_SUB_OFFSET = name::STREAM_FORK_SUB_OFFSET,
        STREAM_ERASE = name::STREAM_ERASE,
        STREAM_BATCH = name::STREAM_BATCH,
        IDEMPOTENCY_KEY = name::IDEMPOTENCY_KEY,
    }
    in_responses {
        // In every response, so that clients can distinguish it from that of a proxy.
        STREAM_SERVER = "stream-server",
        STREAM_NEXT_OFFSET = name::STREAM_NEXT_OFFSET,
        STREAM_START_OFFSET = name::STREAM_START_OFFSET,
        STREAM_UP_TO_DATE = name::STREAM_UP_TO_DATE,
        STREAM_CLOSED = name::STREAM_CLOSED,
        STREAM_CURSOR = name::STREAM_CURSOR,
        STREAM_TTL = name::STREAM_TTL,
        STREAM_EXPIRES_AT = name::STREAM_EXPIRES_AT,
        STREAM_EARLIEST_OFFSET = name::STREAM_EARLIEST_OFFSET,
        STREAM_SSE_DATA_ENCODING = name::STREAM_SSE_DATA_ENCODING,
        STREAM_RETENTION_MAX_AGE = name::STREAM_RETENTION_MAX_AGE,
        STREAM_RETENTION_MAX_MESSAGES = name::STREAM_RETENTION_MAX_MESSAGES,
        STREAM_RETENTION_MAX_BYTES = name::STREAM_RETENTION_MAX_BYTES,
        STREAM_MAX_BYTES = name::STREAM_MAX_BYTES,
        STREAM_RETENTION_RULE = name::STREAM_RETENTION_RULE,
        STREAM_CREATED_AT = name::STREAM_CREATED_AT,
        STREAM_MESSAGE_COUNT = name::STREAM_MESSAGE_COUNT,
        STREAM_BYTES = name::STREAM_BYTES,
        STREAM_FORK_COUNT = "stream-fork-count",
        // The extensions of the protocol that the server supports (section 11), as a list.
        STREAM_EXTENSIONS = "stream-extensions",
        STREAM_NEXT_MESSAGE = name::STREAM_NEXT_MESSAGE,
        STREAM_EARLIEST_MESSAGE = name::STREAM_EARLIEST_MESSAGE,
        STREAM_FOLD = name::STREAM_FOLD,
        STREAM_FILTERED = name::STREAM_FILTERED,
        STREAM_INCARNATION = name::STREAM_INCARNATION,
        STREAM_BATCH_NAME = name::STREAM_BATCH_NAME,
        STREAM_PEER_PORT = name::STREAM_PEER_PORT,
        STREAM_LIVE = name::STREAM_LIVE,
        STREAM_APPEND = name::STREAM_APPEND,
        // The fields of draft-ietf-httpapi-ratelimit-headers.
        RATELIMIT = "ratelimit",
        RATELIMIT_POLICY = "ratelimit-policy",
        PRODUCER_EPOCH = name::PRODUCER_EPOCH,
        PRODUCER_SEQ = name::PRODUCER_SEQ,
        PRODUCER_NOTE = name::PRODUCER_NOTE,
        PRODUCER_EXPECTED_SEQ = name::PRODUCER_EXPECTED_SEQ,
        PRODUCER_RECEIVED_SEQ = name::PRODUCER_RECEIVED_SEQ,
        IDEMPOTENT_REPLAYED = name::IDEMPOTENT_REPLAYED,
    }
}

/// Whether the protocol or one of our extensions defines a header.
pub(crate) fn is_known(header: &HeaderName) -> bool {
    [ONLY_IN_REQUESTS, IN_RESPONSES, &[name::STREAM_SEQ]]
        .iter()
        .any(|names| names.contains(&header.as_str()))
}

/// The extensions of a server; only the last one can be turned off. Live appends and raw reads are
/// announced in separate headers.
const EXTENSIONS: &str = "retention, max-bytes, if-match, metadata, content-encoding, long-poll-timeout, \
    last-event-id, time-offsets, relative-offsets, page-size, message-offsets, fork-url, holds, \
    idempotency-key, listing";

/// The value of [`STREAM_EXTENSIONS`].
pub(crate) fn extensions(options: &HttpConfig) -> HeaderValue {
    if options.listing {
        const { HeaderValue::from_static(EXTENSIONS) }
    } else {
        HeaderValue::from_static(EXTENSIONS.trim_end_matches(", listing"))
    }
}

/// Removes `idempotency-key` from the extensions of a response if `is_ignored` returns true. It is
/// called only for a response that lists extensions.
pub fn withdraw_idempotency_keys(headers: &mut HeaderMap, is_ignored: impl FnOnce() -> bool) {
    if let Some(extensions) = headers.get_mut(STREAM_EXTENSIONS)
        && is_ignored()
    {
        *extensions =
            value(extensions.to_str().unwrap_or_default().replace(", idempotency-key", ""));
    }
}

/// The methods of a stream.
pub(crate) const METHODS: HeaderValue =
    HeaderValue::from_static("GET, HEAD, PUT, POST, PATCH, DELETE, OPTIONS");

/// `true`, the value of every protocol header that is either present or absent.
pub(crate) const TRUE: HeaderValue = HeaderValue::from_static("true");

/// The raw value of a header, if it is present.
pub(crate) fn get<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a [u8]> {
    headers.get(name).map(HeaderValue::as_bytes)
}

/// The names and values of the headers that are text.
pub(crate) fn texts(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    headers.iter().filter_map(|(name, value)| Some((name.as_str(), value.to_str().ok()?)))
}

/// The value of an offset.
pub(crate) fn offset(offset: Offset) -> HeaderValue {
    HeaderValue::from_bytes(&offset.token()).unwrap_or(HeaderValue::from_static(""))
}

/// The length of an offset in a header.
const TOKEN_BYTES: usize = 33;

/// The value of an offset, and the offset as an entity tag, for `If-Match` of the next append. Both
/// share one allocation.
pub(crate) fn offset_and_tag(offset: Offset) -> (HeaderValue, HeaderValue) {
    let token: [u8; TOKEN_BYTES] = offset.token();
    let mut tag = [b'"'; TOKEN_BYTES + 2];
    tag[1..=TOKEN_BYTES].copy_from_slice(&token);
    let tag = Bytes::from_owner(tag);
    let value = |bytes: Bytes| {
        HeaderValue::from_maybe_shared(bytes).unwrap_or(HeaderValue::from_static(""))
    };
    (value(tag.slice(1..=TOKEN_BYTES)), value(tag))
}

/// The value of a content type.
pub(crate) fn content_type(content_type: &ContentType) -> HeaderValue {
    match content_type.as_static() {
        // Constants are validated at compile time.
        Some("application/json") => const { HeaderValue::from_static("application/json") },
        Some("text/plain") => const { HeaderValue::from_static("text/plain") },
        Some("application/octet-stream") => {
            const { HeaderValue::from_static("application/octet-stream") }
        }
        _ => HeaderValue::from_str(content_type.as_str()).unwrap_or(HeaderValue::from_static("")),
    }
}

/// The value of an entity tag.
pub(crate) fn etag(etag: ETag) -> HeaderValue {
    HeaderValue::try_from(etag.into_string()).unwrap_or(HeaderValue::from_static(""))
}

/// A header value from text of the server, which is always valid in HTTP.
pub(crate) fn value(text: impl ToString) -> HeaderValue {
    // From bytes, because the conversion of a string refuses the UTF-8 that a path may contain.
    HeaderValue::try_from(text.to_string().into_bytes()).unwrap_or(HeaderValue::from_static(""))
}

/// Adds names to the `Vary` header of a response. It stays one line, because some caches, such as
/// nginx before 1.23, read only the last one.
pub fn add_vary(headers: &mut HeaderMap, names: &'static str) {
    let all = match headers.get(VARY).and_then(|known| known.to_str().ok()) {
        Some(known) => value(format_args!("{known}, {names}")),
        None => HeaderValue::from_static(names),
    };
    headers.insert(VARY, all);
}
