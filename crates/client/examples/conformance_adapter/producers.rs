//! Commands for exactly-once writers. A writer lives from its first command until it fails or is
//! detached.

use std::time::Duration;

use serde_json::json;
use streamkeeper_client::{Stream, Writer, WriterError};

use crate::adapter::{Adapter, Outcome};
use crate::command::Command;
use crate::failure::Failure;

impl Adapter {
    fn key(command: &Command) -> (String, String, u64) {
        let id = command.producer_id.clone().unwrap_or_default();
        (command.path.clone(), id, command.epoch)
    }

    fn writer(&mut self, command: &Command) -> Result<Writer, Failure> {
        let key = Self::key(command);
        if let Some(writer) = self.writers.get(&key) {
            return Ok(writer.clone());
        }
        let stream = self.prepare(command)?.stream;
        let writer = start(&stream, command, |builder| builder)?;
        self.writers.insert(key, writer.clone());
        Ok(writer)
    }

    /// Drops the writer after an error, because it cannot write any more. The next command starts a
    /// new one.
    fn checked<T>(
        &mut self,
        command: &Command,
        result: Result<T, WriterError>,
    ) -> Result<T, Failure> {
        if result.is_err() {
            self.writers.remove(&Self::key(command));
        }
        Ok(result?)
    }

    pub(crate) async fn idempotent_append(&mut self, command: Command) -> Outcome {
        let writer = self.writer(&command)?;
        let data = command.data.clone().unwrap_or_default();
        let appended = async {
            let receipt = writer.append_acked(data).await?;
            writer.flush().await?;
            receipt.await
        };
        let receipt = self.checked(&command, appended.await)?;
        Ok(json!({
            "status": if receipt.duplicate { 204 } else { 200 },
            "offset": receipt.next_offset.map(|offset| offset.to_string()),
            "duplicate": receipt.duplicate,
        }))
    }

    pub(crate) async fn idempotent_append_batch(&mut self, command: Command) -> Outcome {
        let stream = self.prepare(&command)?.stream;
        let in_flight = command.max_in_flight.unwrap_or(1);
        let concurrent = in_flight > 1;
        let writer = start(&stream, &command, |builder| {
            if concurrent {
                // Batches of one item, so that there are several batches in flight.
                builder.max_in_flight(in_flight).max_batch_items(1).linger(Duration::ZERO)
            } else {
                builder.max_in_flight(1).linger(Duration::from_secs(1))
            }
        })?;
        for item in command.items {
            writer.append(item).await?;
        }
        writer.detach().await?;
        Ok(json!({ "status": 200 }))
    }

    pub(crate) async fn idempotent_close(&mut self, command: Command) -> Outcome {
        let writer = self.writer(&command)?;
        let closed = match command.data.clone() {
            Some(data) => writer.close_with(data).await,
            None => writer.close().await,
        };
        let offset = self.checked(&command, closed)?;
        Ok(json!({ "status": 200, "finalOffset": offset.map(|offset| offset.to_string()) }))
    }

    pub(crate) async fn idempotent_detach(&mut self, command: Command) -> Outcome {
        let writer = self.writer(&command)?;
        self.writers.remove(&Self::key(&command));
        writer.detach().await?;
        Ok(json!({ "status": 200 }))
    }
}

fn start(
    stream: &Stream,
    command: &Command,
    options: impl FnOnce(streamkeeper_client::WriterBuilder) -> streamkeeper_client::WriterBuilder,
) -> Result<Writer, Failure> {
    let id = command.producer_id.clone().unwrap_or_default();
    let builder = stream.writer(id).epoch(command.epoch).auto_claim(command.auto_claim);
    Ok(options(builder).start()?)
}
