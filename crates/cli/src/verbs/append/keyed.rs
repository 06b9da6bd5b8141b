//! `append --key`: one message, which a stream stores once however often it is sent.

use bytes::Bytes;
use serde::de::IgnoredAny;
use streamkeeper_client::Stream;
use streamkeeper_protocol::IdempotencyKey;

use crate::messages::items::is_json;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Checks the value of `--key`, which is empty if a script's variable is not set.
pub(super) fn parse_key(key: &str) -> Result<String, &'static str> {
    if IdempotencyKey::parse(key.as_bytes()).is_err() || key.trim() != key {
        return Err("expected 1 to 256 printable ASCII characters, and no space at either end");
    }
    Ok(key.to_owned())
}

pub(super) async fn append(
    stream: &Stream,
    content_type: &str,
    message: Bytes,
    key: &str,
    closes: bool,
) -> Result<(), Failure> {
    let append = stream.append(body(message, content_type)?).idempotency_key(key);
    let appended = if closes { append.close().await? } else { append.await? };
    if !appended.is_new() {
        note("skipped: the stream already has a message with this --key");
    }
    Ok(())
}

/// The body of the request that stores one message.
fn body(message: Bytes, content_type: &str) -> Result<Bytes, Failure> {
    let refusal =
        |why| Failure::general(why).then("--key appends exactly one message. Nothing was written");
    if message.is_empty() {
        return Err(refusal("the input is empty".to_owned()));
    }
    if !is_json(content_type) {
        return Ok(message);
    }
    if let Err(error) = serde_json::from_slice::<IgnoredAny>(&message) {
        return Err(refusal(format!("the input is not one JSON value: {error}")));
    }
    // The server stores each element of the outer array as a message.
    Ok([b"[", message.trim_ascii(), b"]"].concat().into())
}
