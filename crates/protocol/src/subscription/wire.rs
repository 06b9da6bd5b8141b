//! The stored form of events: one JSON object per event.

use std::fmt::Write;

use bytes::Bytes;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

use super::{SubscriptionConfig, SubscriptionEvent, WakeId};
use crate::{Batch, json};

/// The stored data is not a valid list of events.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the stored events cannot be read: {0}")]
pub struct MalformedEvents(pub(super) String);

/// Encodes events as messages of a stream; `None` if there are no events.
pub fn encode_events(events: &[SubscriptionEvent]) -> Option<Batch> {
    encode(events)
}

pub(super) fn encode(events: &[impl Serialize]) -> Option<Batch> {
    // Cannot fail, because all stored maps have strings as keys.
    let array = serde_json::to_vec(events).ok()?;
    json::frame(&array).ok()?
}

/// Decodes events from whole messages of a stream, in stored form.
pub fn decode_events(messages: &[Bytes]) -> Result<Vec<SubscriptionEvent>, MalformedEvents> {
    decode(messages)
}

pub(super) fn decode<T: DeserializeOwned>(messages: &[Bytes]) -> Result<Vec<T>, MalformedEvents> {
    if messages.iter().all(Bytes::is_empty) {
        return Ok(Vec::new());
    }
    let array = json::wrap_to_vec(messages);
    serde_json::from_slice(&array).map_err(|error| MalformedEvents(error.to_string()))
}

impl Serialize for SubscriptionConfig {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_value().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SubscriptionConfig {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let members = Map::<String, Value>::deserialize(deserializer)?;
        Self::from_object(&members).map_err(D::Error::custom)
    }
}

impl WakeId {
    /// Formats 128 random bits as an id. Ids of wakes must not be predictable.
    pub(super) fn of(bits: u128) -> Self {
        let mut id = String::with_capacity(34);
        let _ = write!(id, "w_{bits:032x}");
        Self(id)
    }
}
