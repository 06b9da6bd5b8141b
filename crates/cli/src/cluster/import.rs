//! Imports the export of a log into a cluster, with all ids and positions.
//!
//! Only [`import`] knows of JetStream. The rest works with any storage that can import.

use std::collections::{HashMap, VecDeque};
use std::fmt::Display;
use std::fs;
use std::io::{self, BufRead};
use std::path::Path;

use streamkeeper_protocol::stream::{Marks, Producers, StreamId, StreamState};
use streamkeeper_server::config::NatsConfig;
use streamkeeper_storage::{Commit, Storage};
use streamkeeper_storage_log::lines::{ExportReader, Exported};
use streamkeeper_storage_log::{ImportError, ImportReport};

use super::failed;
use crate::progress;
use crate::terminal::exit::Failure;

/// Maximum size of the parts in flight, in bytes.
const WINDOW: u64 = 32 << 20;
/// Estimated size of a state in bytes, and of each of its producers.
const STATE_BYTES: (u64, u64) = (4096, 128);

/// The result of checking an export.
#[derive(Default)]
struct Checked {
    report: ImportReport,
    /// The number of messages of each stream that has several lines of them.
    counts: HashMap<StreamId, u64>,
}

/// Checks the whole export, and then reads it again to import it. `keys` has webhook keys.
pub(crate) async fn import<R: BufRead>(
    nats: &NatsConfig,
    keys: Option<&Path>,
    name: &Path,
    input: impl Fn() -> io::Result<R>,
) -> Result<ImportReport, Failure> {
    let named =
        |file: &Path, error: &dyn Display| Failure::general(format!("{}: {error}", file.display()));
    let keys = keys.map(|file| fs::read(file).map_err(|error| named(file, &error))).transpose()?;
    let checked = check(input()?).map_err(|error| named(name, &error))?;
    let begun = streamkeeper_server::cluster::begin_import(nats, keys).await;
    let import = begun.map_err(|error| failed(nats, &error))?;
    let incomplete =
        |error| failed(nats, &error).then("No node starts until the import is repeated");
    write(&import.storage, input()?, &checked.counts).await.map_err(incomplete)?;
    import.finish().await.map_err(incomplete)?;
    Ok(checked.report)
}

fn check(input: impl BufRead) -> Result<Checked, ImportError> {
    let mut reader = ExportReader::new(input)?;
    let mut checked = Checked::default();
    let mut totals = streamkeeper_storage::Totals::default();
    let bar = progress::bytes();
    while let Some(stream) = reader.next_stream()? {
        let Exported { name, state, damaged, gaps, .. } = &*stream;
        if damaged.is_some() || !gaps.is_empty() {
            let why = format!("a repair has found `{name}` damaged: delete it and its forks first");
            return Err(ImportError::Unsound(why));
        }
        let mut bytes = 0;
        let mut lines = 0;
        let mut count = 0;
        while let Some(chunk) = reader.next_messages()? {
            (lines, count) = (lines + 1, count + chunk.batch.count());
            bytes += chunk.batch.size();
            progress::show(&bar, totals.bytes + bytes, reader.total_bytes());
        }
        if lines > 1 {
            checked.counts.insert(state.id, count);
        }
        totals.add(name.as_str(), bytes);
    }
    bar.finish_and_clear();
    checked.report = ImportReport { streams: totals.streams, bytes: totals.bytes, replaced: None };
    Ok(checked)
}

async fn write(
    storage: &dyn Storage,
    input: impl BufRead,
    counts: &HashMap<StreamId, u64>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    let mut reader = ExportReader::new(input)?;
    let bar = progress::bytes();
    let mut done = 0;
    let mut in_flight = VecDeque::<(Commit, u64)>::new();
    let mut bytes = 0;
    while let Some(stream) = reader.next_stream()? {
        let Exported { name, state, .. } = &*stream;
        let mut remaining = counts.get(&state.id).copied().unwrap_or(0);
        // Only the last part needs the large fields of the state.
        let producers = Producers::default();
        let marks = Marks::default();
        let slim = (remaining > 0).then(|| StreamState { producers, marks, ..state.clone() });
        let last = loop {
            let chunk = reader.next_messages()?;
            done += chunk.as_ref().map_or(0, |chunk| chunk.batch.size());
            progress::show(&bar, done, reader.total_bytes());
            let (chunk, slim) = match (chunk, &slim) {
                (Some(chunk), Some(slim)) if chunk.end() < state.tail => (chunk, slim.clone()),
                (last, _) => break last.map(|chunk| chunk.batch),
            };
            // Readers find message numbers by the states between the messages.
            remaining = remaining.saturating_sub(chunk.batch.count());
            let tail = chunk.end();
            let messages = state.messages.saturating_sub(remaining);
            let earliest = slim.earliest.min(tail);
            let dropped = slim.dropped.min(messages);
            let so_far = StreamState { tail, messages, earliest, dropped, ..slim };
            storage.import(name.clone(), so_far, Some(chunk.batch)).await?;
        };
        let state_bytes = STATE_BYTES.0 + STATE_BYTES.1 * state.producers.len() as u64;
        let size = state_bytes + last.as_ref().map_or(0, |batch| batch.size());
        in_flight.push_back((storage.import(name.clone(), state.clone(), last), size));
        bytes += size;
        while bytes > WINDOW
            && let Some((commit, size)) = in_flight.pop_front()
        {
            commit.await?;
            bytes -= size;
        }
    }
    for (commit, _) in in_flight {
        commit.await?;
    }
    bar.finish_and_clear();
    Ok(())
}
