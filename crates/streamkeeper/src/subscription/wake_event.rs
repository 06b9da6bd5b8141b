//! Wake events, written into the wake stream like any other append (PROTOCOL.md section 7.2).

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use streamkeeper_protocol::stream::{Append, StreamId};
use streamkeeper_protocol::subscription::SubscriptionId;
use streamkeeper_protocol::{Batch, Producer, ProducerId, StreamName, Timestamp, json};

use super::SubscriptionSystem;
use crate::error::{AppendError, Unavailable};
use crate::registry::CallError;
use crate::stream::{Handle, Message, Permits};

/// The event of one wake.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WakeEvent {
    /// The stream to write the event into.
    pub wake_stream: StreamName,
    /// The subscription that is woken.
    pub subscription: SubscriptionId,
    /// The subscription's incarnation. Each incarnation starts with new generations.
    pub life: StreamId,
    /// A stream with pending work.
    pub stream: StreamName,
    /// The generation of the wake.
    pub generation: u64,
    /// The time of the decision.
    pub at: Timestamp,
}

impl WakeEvent {
    fn body(&self) -> Vec<u8> {
        let event = serde_json::json!({
            "type": "wake",
            "subscription_id": self.subscription.as_str(),
            "stream": self.stream.as_str(),
            "generation": self.generation,
            "ts": self.at.as_millis(),
        });
        event.to_string().into_bytes()
    }

    /// The event's idempotent producer, with one epoch per wake. A retry after a crash does not
    /// write the event twice.
    fn producer(&self) -> Producer {
        Producer { id: ProducerId::of_subscription(self.life), epoch: self.generation, seq: 0 }
    }

    fn append(&self, handle: &Handle) -> Result<Append, String> {
        let view = handle.view();
        let live = view.live().ok_or("the wake stream does not exist")?;
        let content_type = live.config.content_type.clone();
        let mut body = self.body();
        let batch = if content_type.is_json() {
            json::frame(&body).map_err(|error| error.to_string())?
        } else {
            // Write one event per line.

            body.push(b'\n');
            Batch::one(Bytes::from(body))
        };
        let content_type = Some(content_type);
        let producer = Some(self.producer());
        Ok(Append { content_type, batch, producer, ..Append::default() })
    }
}

/// Writes the event on the system that serves the wake stream. Returns the reason if that fails.
pub(super) async fn write(system: &SubscriptionSystem, event: &WakeEvent) -> Result<(), String> {
    match &system.remote_streams {
        Some(streams) => streams.write(event).await,
        None => write_here(system, event).await,
    }
}

/// Writes the event into a stream of this system.
pub(crate) async fn write_here(
    system: &SubscriptionSystem,
    event: &WakeEvent,
) -> Result<(), String> {
    append_event(system, event).await.map_err(|error| error.to_string())
}

async fn append_event(system: &SubscriptionSystem, event: &WakeEvent) -> Result<(), WriteError> {
    let name = &event.wake_stream;
    let append = Arc::new(event.append(&*system.registry.open(name).await?)?);
    let bytes = append.batch.as_ref().map_or(0, |batch| batch.payload().len());
    let permits = Permits::new(system.runtime.permit(bytes)?, bytes, None);
    let request = |reply| Message::Append { append, bound: None, permits, reply };
    system.registry.call(name, request).await?;
    Ok(())
}

/// The reason why a wake event was not written.
#[derive(Debug, thiserror::Error)]
enum WriteError {
    #[error("{0}")]
    Invalid(String),
    #[error("the wake stream: {0}")]
    Call(#[from] CallError),
    #[error("the wake stream: {0}")]
    Append(#[from] AppendError),
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl From<String> for WriteError {
    fn from(why: String) -> Self {
        Self::Invalid(why)
    }
}
