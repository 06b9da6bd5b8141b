//! The lines of a server's export, which are also the part of a log's export that a server can
//! import. Pure.
//!
//! ```text
//! {"format":"durable-streams-export","version":1,"streams":2}
//! {"stream":"chat/1","content_type":"text/plain","ttl_seconds":60,"closed":true}
//! {"bytes":"aGVsbG8gd29ybGQ="}
//! {"stream":"orders","content_type":"application/json","closed":false}
//! {"bytes":"eyJpZCI6MX0s"}
//! {"end":true,"streams":2,"crc32c":"8a9136aa"}
//! ```
//!
//! The data of a stream follows its line, in base64; that of JSON streams is its messages, each
//! ended by a comma. The last line has the number of streams and the CRC-32C of all bytes before
//! it. The lines of a log's export have the same keys and more.

use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

/// Name prefix of the server's internal streams, which include the subscriptions.
const RESERVED: &str = "__ds/";
const SUBSCRIPTIONS: &str = "__ds/subscriptions/";

/// The messages of a JSON array in stored form, without the blanks of erased and left out ones.
/// Only its padding distinguishes a blank from a value, and a server removes that from an append.
pub(super) fn without_blanks(array: &[u8]) -> serde_json::Result<Vec<&RawValue>> {
    let mut messages: Vec<&RawValue> = serde_json::from_slice(array)?;
    messages.retain(|message| {
        let text = message.get();
        let end = text.as_ptr().addr() - array.as_ptr().addr() + text.len();
        !(matches!(text, "null" | "0") && matches!(array.get(end), Some(b' ' | b'\t')))
    });
    Ok(messages)
}

/// A stream.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct StreamLine {
    pub(super) stream: String,
    pub(super) content_type: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ttl_seconds: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) expires_at: Option<Time>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_age_seconds: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_age_millis: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_messages: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) max_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) size_limit: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) folded: bool,
    pub(super) closed: bool,
    /// Of a log only: the stream was deleted, but forks still refer to it.
    #[serde(default, skip_serializing)]
    pub(super) soft_deleted: bool,
    /// Of a log only: the source, if the stream is a fork.
    #[serde(default, skip_serializing)]
    pub(super) origin: Option<Value>,
    /// Of a log only: the reason why the stream is not served.
    #[serde(default, skip_serializing)]
    pub(super) damaged: Option<String>,
}

/// A time: RFC 3339 from a server, milliseconds since 1970 from a log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Time {
    Text(String),
    Millis(u64),
}

impl StreamLine {
    /// The reason why a server skips this valid stream: it does not hold data of clients.
    pub(super) fn left_out(&self) -> Option<String> {
        let name = &self.stream;
        match (&self.damaged, name.strip_prefix(SUBSCRIPTIONS)) {
            (_, Some(id)) => Some(format!(
                "the subscription `{id}`: create it on the server with `streamkeeper sub create`"
            )),
            _ if name.starts_with(RESERVED) => {
                Some(format!("`{name}`, which belongs to its server"))
            }
            (Some(why), _) => Some(format!("`{name}`, because it is damaged ({why})")),
            _ if self.soft_deleted => Some(format!("`{name}`, because it was deleted")),
            _ => None,
        }
    }

    /// Fails if the stream depends on another one: only a data directory can import that.
    pub(super) fn expect_whole(&self) -> Result<(), String> {
        match self.origin {
            None => Ok(()),
            Some(_) => Err(format!(
                "`{}` is a fork, so this export cannot be imported into a URL. Import into a directory, serve it, \
                 and export from its URL: that writes forks as whole streams",
                self.stream
            )),
        }
    }

    /// Maximum age of messages in milliseconds.
    pub(super) fn max_age(&self) -> Option<u64> {
        let seconds = self.max_age_seconds.map(|seconds| seconds.saturating_mul(1000));
        self.max_age_millis.or(seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_a_log_is_read_as_far_as_a_server_can_take_it() {
        let line = r#"{"stream":"a","id":"01","content_type":"application/json","expires_at":7,
            "max_age_seconds":2,"closed":true,"soft_deleted":false,"tail":2,"forks":[],
            "origin":{"source":"b"}}"#;
        let stream: StreamLine = serde_json::from_str(line).unwrap();
        assert_eq!((&stream.expires_at, stream.max_age()), (&Some(Time::Millis(7)), Some(2000)));
        assert!(stream.closed && stream.expect_whole().is_err());
    }
}
