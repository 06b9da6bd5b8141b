//! The errors of JetStream, and their meaning for the request.
//!
//! The numbers are those of `server/errors.json` in nats-server 2.15. The meanings are derived from
//! the code in `server/stream.go`, `server/jetstream_cluster.go` and `server/jetstream_api.go` that
//! sends them.

use std::fmt::Display;

use serde_json::Value;
use streamkeeper_storage::StorageError;

/// A failure of JetStream or of another node.
pub(crate) fn failed(error: impl Display) -> StorageError {
    StorageError::Unavailable(error.to_string())
}

/// The meaning of an error for its request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// Another message has the expected sequence number: one of another writer, or of an earlier
    /// attempt.
    Overtaken,
    /// A temporary condition. The request was not carried out: send it again.
    Retry,
    /// There is no space, or a limit is reached. The request was not carried out: reject it.
    Reject,
    /// The same request fails every time, and was not carried out: never send it again.
    Never,
    /// The request may have been carried out.
    Unknown,
}

use Meaning::{Never, Overtaken, Reject, Retry, Unknown};

/// Sorted by number. The meaning of all other errors follows from their status, see
/// [`Meaning::of`].
const TABLE: &[(u64, Meaning)] = &[
    (10002, Reject),    // resource limits exceeded for account
    (10004, Retry),     // incomplete results
    (10005, Retry),     // no suitable peers: servers that were just started do not know each other
    (10007, Retry),     // JetStream cluster not assigned to this server
    (10008, Retry),     // JetStream system temporarily unavailable
    (10009, Retry),     // JetStream cluster can not handle request: this server does not lead
    (10010, Never),     // JetStream clustering support required
    (10023, Reject),    // insufficient resources
    (10026, Reject),    // maximum consumers limit reached
    (10027, Reject),    // maximum number of streams reached
    (10028, Reject),    // insufficient memory resources available
    (10036, Never),     // not currently supported in clustered mode
    (10039, Never),     // JetStream not enabled for account
    (10047, Reject),    // insufficient storage resources available
    (10052, Never),     // invalid stream configuration
    (10063, Unknown),   // expected stream sequence does not match: the server resets the stream
    (10071, Overtaken), // wrong last sequence: {seq}
    (10074, Never),     // replicas > 1 not supported in non-clustered mode
    (10118, Retry),     // stream is offline
    (10158, Retry),     // duplicate message id is in process
    (10163, Retry),     // expected last sequence per subject temporarily unavailable
    (10164, Overtaken), // wrong last sequence
    (10167, Retry),     // too many requests
    (10176, Retry), // atomic publish batch is incomplete: one of its messages was lost, or refused unseen
    (10194, Retry), // stream is offline: {err}
    (10210, Retry), // atomic publish too many inflight
];

/// An atomic batch is incomplete: the server dropped it.
const INCOMPLETE: u64 = 10176;
/// An atomic batch has more messages than the server accepts.
const TOO_LARGE_BATCH: u64 = 10199;
/// The message that should be deleted does not exist.
const NO_SUCH_SEQUENCE: u64 = 10043;
/// A message cannot be deleted. The text shows whether it exists.
const DELETION_FAILED: u64 = 10057;
/// The store refused a message because of a limit of the stream or because of the disk.
const STORE_FAILED: u64 = 10077;

/// An error in an answer of JetStream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) meaning: Meaning,
    code: u64,
    pub(crate) text: String,
}

impl Meaning {
    /// The meaning of an error number. `status` is the HTTP status that each error has, too.
    pub(crate) fn of(code: u64, status: u64) -> Self {
        match TABLE.binary_search_by_key(&code, |(code, _)| *code) {
            Ok(at) => TABLE[at].1,
            Err(_) => match status {
                408 | 409 | 429 | 503 => Retry,
                400..500 => Never,
                _ => Unknown,
            },
        }
    }
}

impl ApiError {
    /// Reads the member `error` of an answer.
    pub(crate) fn read(error: &Value) -> Self {
        let number = |name: &str| error.get(name).and_then(Value::as_u64).unwrap_or(0);
        let code = number("err_code");
        let text = error.get("description").and_then(Value::as_str);
        let text = text.unwrap_or("an error without a description").to_owned();
        let meaning = match code {
            // "maximum bytes exceeded", "maximum messages exceeded": limits of the stream.
            STORE_FAILED if text.contains("maximum") => Reject,
            // "message to large"
            STORE_FAILED if text.contains("large") => Never,
            STORE_FAILED => Unknown,
            _ => Meaning::of(code, number("code")),
        };
        Self { meaning, code, text }
    }

    /// A refusal by the client itself, for a request that the server would not accept.
    pub(crate) fn never(text: String) -> Self {
        Self { meaning: Never, code: 0, text }
    }

    /// Whether the server dropped a batch without reporting which message was the cause.
    pub(crate) fn is_incomplete_batch(&self) -> bool {
        self.code == INCOMPLETE
    }

    /// Whether a deletion has failed only because the message is gone already.
    pub(crate) fn is_missing_message(&self) -> bool {
        self.code == NO_SUCH_SEQUENCE
            || (self.code == DELETION_FAILED && self.text.contains("no message found"))
    }

    /// Whether the leader has failed to delete a message, or may not delete any.
    pub(crate) fn is_failed_deletion(&self) -> bool {
        self.code == DELETION_FAILED
    }

    /// The maximum number of messages in a batch, if the batch had too many.
    pub(crate) fn most_messages(&self) -> Option<usize> {
        let number = self.text.rsplit(' ').next().filter(|_| self.code == TOO_LARGE_BATCH)?;
        number.parse().ok().filter(|most| *most > 0)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_table_is_sorted_and_has_each_error_once() {
        assert!(TABLE.is_sorted_by(|(one, _), (next, _)| one < next));
    }

    #[test]
    fn only_passing_conditions_are_tried_again() {
        let meaning = |code: u64, status: u64, text: &str| {
            let error = json!({ "err_code": code, "code": status, "description": text });
            ApiError::read(&error).meaning
        };
        for code in [10071, 10164] {
            assert_eq!(meaning(code, 400, "wrong last sequence"), Overtaken);
        }
        for (code, status) in [(10008, 503), (10176, 400), (10210, 429), (10167, 429)] {
            assert_eq!(meaning(code, status, "later"), Retry, "{code}");
        }
        for (code, status) in [(10002, 400), (10023, 503), (10047, 500)] {
            assert_eq!(meaning(code, status, "limits"), Reject, "{code}");
        }
        // Message too large, sealed stream, batches disabled, batch too large, and errors of later
        // versions.
        for code in [10054, 10109, 10174, 10199, 19999] {
            assert_eq!(meaning(code, 400, "refused"), Never, "{code}");
        }
        assert_eq!(meaning(10077, 503, "maximum bytes exceeded"), Reject);
        assert_eq!(meaning(10077, 503, "message to large"), Never);
        assert_eq!(meaning(10077, 503, "write: input/output error"), Unknown);
        assert_eq!(meaning(19999, 500, "something new"), Unknown);
        assert_eq!(ApiError::read(&json!({})).meaning, Unknown);
    }

    #[test]
    fn a_server_says_how_large_a_batch_may_be() {
        let most = |code: u64, text: &str| {
            ApiError::read(&json!({ "err_code": code, "description": text })).most_messages()
        };
        assert_eq!(most(10199, "atomic publish batch is too large: 1000"), Some(1000));
        assert_eq!(most(10199, "atomic publish batch is too large: 0"), None);
        assert_eq!(most(10199, "atomic publish batch is too large"), None);
        assert_eq!(most(10071, "wrong last sequence: 1000"), None);
    }
}
