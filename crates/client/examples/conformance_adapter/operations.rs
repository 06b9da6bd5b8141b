//! Commands that send a single request.

use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::json;

use crate::adapter::{Adapter, Outcome};
use crate::command::Command;
use crate::failure::Failure;

impl Adapter {
    pub(crate) async fn create(&mut self, command: Command) -> Outcome {
        let stream = self.prepare(&command)?.stream;
        let content_type =
            command.content_type.unwrap_or_else(|| "application/octet-stream".to_owned());
        let mut create = stream.create().content_type(&content_type);
        if let Some(seconds) = command.ttl_seconds {
            create = create.ttl(Duration::from_secs(seconds));
        }
        if let Some(time) = command.expires_at {
            create = create.expires_at(time);
        }
        if command.closed {
            create = create.closed();
        }
        let created = create.data(command.data.unwrap_or_default()).await?;
        self.content_types.insert(command.path, content_type);
        let status = if created.created { 201 } else { 200 };
        let offset = created.next_offset.map(|offset| offset.to_string());
        Ok(json!({ "status": status, "offset": offset }))
    }

    pub(crate) async fn connect(&mut self, command: Command) -> Outcome {
        self.head(command).await
    }

    pub(crate) async fn head(&mut self, command: Command) -> Outcome {
        let found = self.prepare(&command)?.stream.head().await?;
        self.content_types.insert(command.path, found.content_type.clone());
        Ok(json!({
            "status": 200,
            "offset": found.next_offset.as_str(),
            "contentType": found.content_type,
            "ttlSeconds": found.ttl.map(|ttl| ttl.as_secs()),
            "expiresAt": found.expires_at,
            "streamClosed": found.closed,
        }))
    }

    pub(crate) async fn append(&mut self, command: Command) -> Outcome {
        let prepared = self.prepare(&command)?;
        let text = command.data.unwrap_or_default();
        let data = if !command.binary {
            Bytes::from(text)
        } else {
            STANDARD
                .decode(text)
                .map_err(|error| Failure::new("INVALID_ARGUMENT", None, error))?
                .into()
        };
        // The suite expects a plain append to be retried after a 500.
        let mut append = prepared.stream.append(data).repeat();
        if let Some(seq) = command.seq {
            append = append.seq(seq.to_string());
        }
        if let (Some(id), Some(epoch), Some(seq)) =
            (command.producer_id, command.producer_epoch, command.producer_seq)
        {
            append = append.producer(id, epoch, seq);
        }
        let appended = append.await?;
        Ok(json!({
            "status": 200,
            "offset": appended.next_offset.map(|offset| offset.to_string()),
            "duplicate": appended.duplicate,
            "producerEpoch": appended.producer_epoch,
            "producerSeq": appended.producer_seq,
            "headersSent": prepared.headers_sent,
            "paramsSent": prepared.parameters_sent,
        }))
    }

    pub(crate) async fn delete(&mut self, command: Command) -> Outcome {
        self.prepare(&command)?.stream.delete().await?;
        self.content_types.remove(&command.path);
        Ok(json!({ "status": 200 }))
    }

    pub(crate) async fn close(&mut self, command: Command) -> Outcome {
        let stream = self.prepare(&command)?.stream;
        let mut close = stream.append(command.data.unwrap_or_default()).close();
        if let Some(content_type) = command.content_type {
            close = close.content_type(content_type);
        }
        let closed = close.await?;
        Ok(json!({ "finalOffset": closed.next_offset.map(|offset| offset.to_string()) }))
    }
}
