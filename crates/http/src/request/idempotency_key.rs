//! `Idempotency-Key`, an extension. Only an ordinary append takes it. Every other write is refused,
//! because its sender relies on the key. A read is safe to repeat anyway.

use http::{HeaderMap, Method};
use streamkeeper::{IdempotencyKey, Producer};

use crate::{Operation, Problem, header};

/// The error code of every refusal.
const INVALID: &str = "invalid_idempotency_key";

/// Whether a request has a key.
pub fn has_idempotency_key(headers: &HeaderMap) -> bool {
    // A scan of the few headers is faster than a lookup.
    headers.keys().any(|name| name == header::IDEMPOTENCY_KEY)
}

/// Checks that no write but an ordinary append has a key.
pub(crate) fn check(
    method: &Method,
    operation: Operation,
    headers: &HeaderMap,
) -> Result<(), Problem> {
    let takes_key = matches!(operation, Operation::Append { is_live: false, .. });
    if takes_key || method.is_safe() || !has_idempotency_key(headers) {
        return Ok(());
    }
    let detail = "only a POST that appends its body to one stream takes Idempotency-Key, and \
        nothing was done. Omit the header in other writes, live appends and batches. If the stream \
        may be missing, create it with an empty PUT first";
    Err(Problem::invalid(INVALID, detail))
}

/// The producer that stands for a key. `given` is the producer of the request's own headers.
pub(crate) fn producer(key: &[u8], given: Option<&Producer>) -> Result<Producer, Problem> {
    if given.is_some() {
        let detail = "Idempotency-Key cannot be combined with Producer-Id, and nothing was written. \
            Omit one of them";
        return Err(Problem::invalid(INVALID, detail));
    }
    let key = IdempotencyKey::parse(key).map_err(|error| Problem::invalid(INVALID, error))?;
    Ok(key.producer())
}
