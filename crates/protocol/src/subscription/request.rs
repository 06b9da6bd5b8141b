//! Parses the JSON of requests to a subscription (PROTOCOL.md sections 6.4, 7.1 and 7.2).

use std::collections::BTreeSet;
use std::fmt;

use percent_encoding::percent_decode_str;
use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

use crate::json::replace_lone_halves;
use crate::{InvalidName, Offset, StreamName};

/// Maximum length of a worker's name in bytes.
pub const MAX_WORKER_BYTES: usize = 256;

/// Maximum number of streams that a subscription may list by name. They need not exist, so there is
/// no other limit.
pub const MAX_NAMED_STREAMS: usize = 10_000;

/// Maximum number of streams that a new subscription links, and number of streams with pending work
/// at which a pattern links no further ones. Streams whose work is acknowledged do not count.
pub const MAX_LINKED_STREAMS: usize = 100_000;

/// Reason why a body is not a valid request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidRequest {
    /// The body is not a JSON object.
    #[error("the body must be a JSON object")]
    NotAnObject,
    /// A member is unknown: it is misspelt, or newer than this server.
    #[error("there is no member {name:?}; there are: {known}")]
    Unknown {
        /// The name of the member.
        name: String,
        /// The known members.
        known: String,
    },
    /// A member occurs twice, so its value is ambiguous.
    #[error("the member {0:?} is given more than once")]
    Repeated(String),
    /// A member that must be a text has another type.
    #[error("`{0}` must be a text")]
    NotText(&'static str),
    /// `streams` is not a list of names.
    #[error("`streams` must be a list of stream names")]
    NotStreams,
    /// The request lists more streams than a subscription may have.
    #[error("a subscription names at most {MAX_NAMED_STREAMS} streams; a pattern links more")]
    TooManyStreams,
    /// The name of a stream is invalid.
    #[error("`{name}` is not the name of a stream: {why}")]
    Name {
        /// The name as received.
        name: String,
        /// The reason.
        why: InvalidName,
    },
    /// The worker of a claim is missing or invalid.
    #[error("`worker` must be a text of 1 to {MAX_WORKER_BYTES} bytes")]
    Worker,
    /// The id or the generation of the wake is missing.
    #[error("`wake_id` must be a text and `generation` a whole number")]
    Wake,
    /// An ack is malformed.
    #[error("`acks` must be a list of objects with `stream` and `offset`")]
    Acks,
    /// The offset of an ack is invalid.
    #[error("`{0}` is not an offset to acknowledge")]
    Offset(String),
    /// A member that must be a boolean has another type.
    #[error("`{0}` must be true or false")]
    NotBoolean(&'static str),
    /// A member of the request `work` is missing, unknown or invalid.
    #[error("invalid request for work: {0}")]
    Work(String),
}

/// A worker's request to claim work of a pull-wake subscription.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimRequest {
    /// The name of the worker. Other workers see it while it holds the lease.
    pub worker: String,
}

/// A worker's ack or callback. It also extends the lease.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AckRequest {
    /// The id of the worker's wake.
    pub wake_id: String,
    /// The generation of the wake.
    pub generation: u64,
    /// The processed offsets.
    pub acks: Vec<Ack>,
    /// Whether the worker has finished.
    pub done: bool,
}

/// The progress of a worker in one stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ack {
    /// The stream.
    pub stream: StreamName,
    /// The offset after the last processed message.
    pub offset: Offset,
}

/// A worker's request to release its work.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReleaseRequest {
    /// The id of the worker's wake.
    pub wake_id: String,
    /// The generation of the wake.
    pub generation: u64,
}

impl ClaimRequest {
    /// Parses the body of a request.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidRequest> {
        let members = object(body)?;
        let worker = members.get("worker").and_then(Value::as_str);
        let worker = worker.filter(|worker| (1..=MAX_WORKER_BYTES).contains(&worker.len()));
        Ok(Self { worker: worker.ok_or(InvalidRequest::Worker)?.to_owned() })
    }
}

impl AckRequest {
    /// Parses the body of a request. An ack may name its stream as `stream` or as `path`.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidRequest> {
        let members = object(body)?;
        let (wake_id, generation) = wake(&members)?;
        let acks = match members.get("acks").filter(|acks| !acks.is_null()) {
            None => Vec::new(),
            Some(Value::Array(acks)) => acks.iter().map(ack).collect::<Result<_, _>>()?,
            Some(_) => return Err(InvalidRequest::Acks),
        };
        let done = match members.get("done").filter(|done| !done.is_null()) {
            None => false,
            Some(done) => done.as_bool().ok_or(InvalidRequest::NotBoolean("done"))?,
        };
        Ok(Self { wake_id, generation, acks, done })
    }
}

impl ReleaseRequest {
    /// Parses the body of a request.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidRequest> {
        let (wake_id, generation) = wake(&object(body)?)?;
        Ok(Self { wake_id, generation })
    }
}

/// Parses the streams that a request adds.
pub fn streams_from_json(body: &[u8]) -> Result<BTreeSet<StreamName>, InvalidRequest> {
    let members = object(body)?;
    let streams = members.get("streams").ok_or(InvalidRequest::NotStreams)?;
    check_count(streams)?;
    stream_names(streams)
}

/// Parses the stream name at the end of a request's path. It is percent-encoded; slashes may be
/// encoded or not.
pub fn stream_from_path(path: &str) -> Result<StreamName, InvalidName> {
    stream_name(&percent_decode_str(path).decode_utf8().map_err(|_| InvalidName::NotUtf8)?)
}

pub(super) fn object(body: &[u8]) -> Result<Map<String, Value>, InvalidRequest> {
    let body = replace_lone_halves(body);
    let Members(all) = serde_json::from_slice(&body).map_err(|_| InvalidRequest::NotAnObject)?;
    let mut members = Map::new();
    for (name, value) in all {
        if members.contains_key(&name) {
            return Err(InvalidRequest::Repeated(name));
        }
        members.insert(name, value);
    }
    Ok(members)
}

/// Rejects unknown members.
pub(super) fn check_known(
    members: &Map<String, Value>,
    known: &[&str],
) -> Result<(), InvalidRequest> {
    match members.keys().find(|name| !known.contains(&name.as_str())) {
        None => Ok(()),
        Some(name) => Err(InvalidRequest::Unknown { name: name.clone(), known: known.join(", ") }),
    }
}

/// The members of a JSON object in their original order, including duplicates.
struct Members(Vec<(String, Value)>);

impl<'de> Deserialize<'de> for Members {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Each;

        impl<'de> Visitor<'de> for Each {
            type Value = Members;

            fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
                formatter.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Members, A::Error> {
                let members = std::iter::from_fn(|| map.next_entry().transpose());
                members.collect::<Result<_, _>>().map(Members)
            }
        }

        deserializer.deserialize_map(Each)
    }
}

/// Checks the number of streams before their names are parsed.
pub(super) fn check_count(streams: &Value) -> Result<(), InvalidRequest> {
    if streams.as_array().is_some_and(|names| names.len() > MAX_NAMED_STREAMS) {
        Err(InvalidRequest::TooManyStreams)
    } else {
        Ok(())
    }
}

pub(super) fn stream_names(value: &Value) -> Result<BTreeSet<StreamName>, InvalidRequest> {
    let names = value.as_array().ok_or(InvalidRequest::NotStreams)?;
    let name = |value: &Value| {
        let name = value.as_str().ok_or(InvalidRequest::NotStreams)?;
        stream_name(name).map_err(|why| InvalidRequest::Name { name: name.into(), why })
    };
    names.iter().map(name).collect()
}

/// Parses a name relative to the root of all streams. Some clients send a leading slash.
pub(super) fn stream_name(name: &str) -> Result<StreamName, InvalidName> {
    StreamName::new(name.trim_start_matches('/'))
}

fn wake(members: &Map<String, Value>) -> Result<(String, u64), InvalidRequest> {
    let id = members.get("wake_id").and_then(Value::as_str);
    let generation = members.get("generation").and_then(Value::as_u64);
    id.map(str::to_owned).zip(generation).ok_or(InvalidRequest::Wake)
}

fn ack(value: &Value) -> Result<Ack, InvalidRequest> {
    let text = |key: &str| value.get(key).and_then(Value::as_str);
    let stream = text("stream").or(text("path")).ok_or(InvalidRequest::Acks)?;
    let offset = text("offset").ok_or(InvalidRequest::Acks)?;
    let name = stream_name(stream);
    let stream = name.map_err(|why| InvalidRequest::Name { name: stream.into(), why })?;
    let offset = offset.parse().map_err(|_| InvalidRequest::Offset(offset.into()))?;
    Ok(Ack { stream, offset })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_read() {
        let worker = ClaimRequest::from_json(br#"{"worker":"w"}"#).unwrap().worker;
        assert_eq!(worker, "w");
        let body = br#"{"wake_id":"w_1","generation":7,"done":true,"acks":[
            {"stream":"/a","offset":"0000000000000000_0000000000000042"},
            {"path":"b/c","offset":"0000000000000000_0000000000000001"}]}"#;
        let request = AckRequest::from_json(body).unwrap();
        let acks: Vec<_> =
            request.acks.iter().map(|a| (a.stream.as_str(), a.offset.position())).collect();
        assert_eq!((acks, request.done), (vec![("a", 42), ("b/c", 1)], true));
        let release = ReleaseRequest::from_json(br#"{"wake_id":"w_1","generation":7}"#).unwrap();
        assert_eq!((release.wake_id.as_str(), release.generation), ("w_1", 7));
        assert_eq!(stream_from_path("manual%2Fb").unwrap().as_str(), "manual/b");
        assert_eq!(streams_from_json(br#"{"streams":["a","a"]}"#).unwrap().len(), 1);
        let many = |count| format!(r#"{{"streams":[{}"a"]}}"#, r#""a","#.repeat(count - 1));
        assert!(streams_from_json(many(MAX_NAMED_STREAMS).as_bytes()).is_ok());
        let too_many = streams_from_json(many(MAX_NAMED_STREAMS + 1).as_bytes());
        assert_eq!(too_many, Err(InvalidRequest::TooManyStreams));
    }

    #[test]
    fn other_bodies_are_refused() {
        let long = format!(r#"{{"worker":"{}"}}"#, "x".repeat(MAX_WORKER_BYTES + 1));
        let twice = r#"{"worker":"a","worker":"b"}"#;
        for body in ["", "1", "{}", r#"{"worker":""}"#, r#"{"worker":1}"#, twice, long.as_str()] {
            assert!(ClaimRequest::from_json(body.as_bytes()).is_err(), "{body}");
        }
        for rest in [
            r#""done":1"#,
            r#""acks":{}"#,
            r#""acks":[{"stream":"a"}]"#,
            r#""acks":[{"stream":"a","offset":"-1"}]"#,
            r#""acks":[{"stream":"__ds","offset":"0000000000000000_0000000000000042"}]"#,
        ] {
            let body = format!(r#"{{"wake_id":"w","generation":1,{rest}}}"#);
            assert!(AckRequest::from_json(body.as_bytes()).is_err(), "{body}");
        }
        for body in [r#"{"wake_id":"w"}"#, r#"{"wake_id":"w","generation":-1}"#] {
            assert_eq!(ReleaseRequest::from_json(body.as_bytes()), Err(InvalidRequest::Wake));
        }
        for body in ["{}", r#"{"streams":"a"}"#, r#"{"streams":[1]}"#, r#"{"streams":[""]}"#] {
            assert!(streams_from_json(body.as_bytes()).is_err(), "{body}");
        }
    }
}
