//! Exports a cluster while it runs: writes a snapshot in the format of a log's export.
//!
//! An export begins with the number of its streams, and cannot take one back. So if a stream turns
//! out to be corrupt, the output is useless. A backup then writes the other streams again.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::Path;

use futures::{StreamExt, stream};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{StreamId, StreamState};
use streamkeeper_server::config::NatsConfig;
use streamkeeper_storage::{Chunk, NamePages, Range, Storage, StorageError, durable};
use streamkeeper_storage_log::lines::{ExportWriter, Exported, LINE_BYTES};
use streamkeeper_storage_log::{ExportReport, ExportSelection};

use super::losses::{Losses, Unreadable};
use crate::fork_sources::outside_sources;
use crate::progress;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Number of streams that are read concurrently.
const AT_ONCE: usize = 32;
/// Number of names that are listed at once.
const NAMES: usize = 4096;

/// The streams to export, without their states: there may be millions.
type Outlines = BTreeMap<StreamId, Outline>;

#[derive(Debug)]
struct Outline {
    name: StreamName,
    version: u64,
    /// The positions of the messages that the stream stores itself.
    span: (u64, u64),
    /// For a fork: its source, and the last stream whose data it inherits.
    origin: Option<(StreamId, Option<StreamId>)>,
    forks: BTreeSet<StreamId>,
}

impl Outline {
    fn bytes(&self) -> u64 {
        self.span.1 - self.span.0
    }
}

/// The streams of a cluster, ready to be exported.
pub(crate) struct ClusterExport {
    snapshot: Box<dyn Storage>,
    outlines: Outlines,
    /// The streams that have looked corrupt so far. They have no outline.
    corrupt: Unreadable,
    pub(crate) cluster_id: u64,
    pub(crate) webhook_keys: Option<Vec<u8>>,
}

/// Writes the selected streams. Writes the webhook keys to the file `keys`, if the cluster has any.
pub(crate) async fn export(
    nats: &NatsConfig,
    selection: ExportSelection<'_>,
    keys: Option<&Path>,
    output: &mut dyn Write,
) -> Result<ExportReport, Failure> {
    let mut export = ClusterExport::begin(nats, &std::env::temp_dir()).await?;
    let prefix = selection.prefix;
    // The source of an orphan may be a corrupt stream with another prefix.
    if !export.leave_out_orphans().iter().any(|name| name.as_str().starts_with(prefix)) {
        export.corrupt.retain(|name, _| name.as_str().starts_with(prefix));
    }
    let ancestors = choose(&mut export.outlines, prefix);
    selection.allow_sources(&ancestors).map_err(|error| outside_sources(&error))?;
    if let Some((file, keys)) = keys.zip(export.webhook_keys.as_ref()) {
        let written = durable::replace(file, keys, durable::PRIVATE);
        written.map_err(|error| Failure::general(format!("{}: {error}", file.display())))?;
    }
    if !export.corrupt.is_empty() || !export.write(output).await? {
        let failure = export.losses(nats).await.failure().after("the export is incomplete");
        return Err(failure.then("`streamkeeper backup` saves the other streams"));
    }
    let bytes = export.outlines.values().map(Outline::bytes).sum();
    Ok(ExportReport { streams: export.outlines.len() as u64, bytes, ancestors })
}

impl ClusterExport {
    /// Takes a snapshot, and reads the states. Creates a temporary file without a name in the
    /// directory `scratch`.
    pub(crate) async fn begin(nats: &NatsConfig, scratch: &Path) -> Result<Self, Failure> {
        let taken = streamkeeper_server::cluster::snapshot(nats).await;
        let (mut snapshot, keys) = taken.map_err(|error| super::failed(nats, &error))?;
        let prefetch = async { snapshot.prefetch(tempfile::tempfile_in(scratch)?).await };
        if let Err(error) = prefetch.await {
            note(format_args!(
                "copying small streams to a temporary file in {} has failed: {error}. They are \
                 read one by one, which takes longer",
                scratch.display()
            ));
        }
        let mut export = Self {
            cluster_id: snapshot.cluster_id,
            snapshot: Box::new(snapshot),
            outlines: Outlines::new(),
            corrupt: BTreeMap::new(),
            webhook_keys: keys.map(Vec::from),
        };
        export.read_outlines(|_| true).await?;
        Ok(export)
    }

    /// The failure that names the streams which were left out as unreadable, if there are any.
    pub(crate) async fn failure(self, nats: &NatsConfig) -> Option<Failure> {
        if self.corrupt.is_empty() { None } else { Some(self.losses(nats).await.failure()) }
    }

    /// Reads the streams that have looked corrupt again, from a new snapshot.
    pub(super) async fn losses(mut self, nats: &NatsConfig) -> Losses {
        let suspects = std::mem::take(&mut self.corrupt);
        if !suspects.is_empty()
            && let Err(why) = self.read_again(nats, &suspects).await
        {
            note(format_args!("the second attempt to read some streams has failed: {why}"));
        }
        Losses::new(suspects, &self.corrupt)
    }

    async fn read_again(&mut self, nats: &NatsConfig, streams: &Unreadable) -> Result<(), Failure> {
        self.outlines.clear();
        let taken = streamkeeper_server::cluster::snapshot(nats).await;
        let (snapshot, _) = taken.map_err(|error| super::failed(nats, &error))?;
        self.snapshot = Box::new(snapshot);
        self.read_outlines(|name| streams.contains_key(name)).await?;
        self.check().await
    }

    async fn read_outlines(
        &mut self,
        is_wanted: impl Fn(&StreamName) -> bool,
    ) -> Result<(), Failure> {
        let storage = &*self.snapshot;
        let mut pages = NamePages::below(storage, "", None);
        let bar = progress::streams();
        while let Some(mut names) = pages.next(NAMES).await.map_err(Failure::general)? {
            names.retain(&is_wanted);
            bar.inc_length(names.len() as u64);
            let loads = stream::iter(names).map(async |name| (load(storage, &name).await, name));
            let mut loads = loads.buffered(AT_ONCE);
            while let Some((state, name)) = loads.next().await {
                match state {
                    Ok(state) => drop(self.outlines.insert(state.id, Outline::of(name, &state))),
                    Err(StorageError::Corrupt(reason)) => drop(self.corrupt.insert(name, reason)),
                    Err(error) => return Err(unreadable(&name, &error)),
                }
                bar.inc(1);
            }
        }
        bar.finish_and_clear();
        Ok(())
    }

    /// Removes the forks that cannot be exported, prints their names, and returns them.
    pub(crate) fn leave_out_orphans(&mut self) -> Vec<StreamName> {
        let orphans = leave_out_orphans(&mut self.outlines);
        for name in &orphans {
            note(format_args!(
                "left out, because it was created or deleted during the export, or its source is \
                 lost: `{name}`"
            ));
        }
        orphans
    }

    /// Writes the streams. Returns `false` if it has found further corrupt ones. The output then
    /// ends early, and the next call omits them.
    pub(crate) async fn write(&mut self, output: &mut dyn Write) -> Result<bool, Failure> {
        let outlines = &self.outlines;
        let total = outlines.values().map(Outline::bytes).sum();
        let mut writer = Some(ExportWriter::new(output, outlines.len() as u64, total)?);
        let mut write = |part: Part<'_>| match (part, &mut writer) {
            (Part::Stream(stream), Some(writer)) => writer.stream(stream),
            (Part::Messages(chunk), Some(writer)) => writer.messages(chunk),
            _ => {
                writer = None;
                Ok(())
            }
        };
        self.read(&mut write).await?;
        let Some(writer) = writer else { return Ok(false) };
        writer.finish()?;
        Ok(true)
    }

    /// Reads all messages, only to find the corrupt streams.
    pub(super) async fn check(&mut self) -> Result<(), Failure> {
        self.read(&mut |_| Ok(())).await
    }

    async fn read(
        &mut self,
        found: &mut dyn FnMut(Part<'_>) -> io::Result<()>,
    ) -> Result<(), Failure> {
        let storage = &*self.snapshot;
        let total = self.outlines.values().map(Outline::bytes).sum();
        // Most streams are small, so their first pages are read ahead.
        let ahead = stream::iter(&self.outlines);
        let ahead = ahead
            .map(async |(id, outline)| (*id, outline, first_page(storage, *id, outline).await));
        let mut ahead = ahead.buffered(AT_ONCE);
        let bar = progress::bytes();
        let mut done = 0;
        while let Some((id, outline, first)) = ahead.next().await {
            let mut next = match first {
                Ok((stream, chunks)) => found(Part::Stream(&stream)).map(|()| Ok(chunks))?,
                Err(error) => Err(error),
            };
            while let Ok(chunks) = &next
                && let Some(end) = chunks.last().map(Chunk::end)
            {
                for chunk in chunks {
                    found(Part::Messages(chunk))?;
                    done += chunk.batch.size();
                }
                progress::show(&bar, done, total);
                next = page(storage, id, outline, end).await;
            }
            match next {
                Ok(_) => {}
                Err(StorageError::Corrupt(reason)) => {
                    self.corrupt.insert(outline.name.clone(), reason);
                    found(Part::Corruption)?;
                }
                Err(error) => return Err(unreadable(&outline.name, &error)),
            }
        }
        bar.finish_and_clear();
        drop(ahead);
        self.outlines.retain(|_, outline| !self.corrupt.contains_key(&outline.name));
        Ok(())
    }
}

/// A result of reading the streams in order.
enum Part<'a> {
    Stream(&'a Exported),
    Messages(&'a Chunk),
    /// A stream cannot be read to its end.
    Corruption,
}

impl Outline {
    fn of(name: StreamName, state: &StreamState) -> Self {
        let origin = state.origin.as_deref();
        Self {
            name,
            version: state.version,
            span: (state.kept().max(origin.map_or(0, |origin| origin.point())), state.tail),
            origin: origin.map(|it| (it.source_id, it.lineage.last().map(|ancestor| ancestor.id))),
            forks: state.forks.keys().copied().collect(),
        }
    }
}

/// The stream that keeps the inherited data of a fork, and the reference that it must have. That is
/// the source, unless an export by prefix has left it out because it has none of the data.
fn holder(outlines: &Outlines, fork: StreamId) -> Option<(StreamId, StreamId)> {
    let (source, ancestor) = outlines.get(&fork)?.origin?;
    if outlines.contains_key(&source) { Some((source, fork)) } else { Some((ancestor?, source)) }
}

/// Removes the forks whose source lacks their reference, and returns their names.
///
/// A reference is written before its fork, and released after the fork has ended. So such a fork
/// was created or deleted after the source's shard was seen, and an export need not have it. With
/// it, a restored source could get other data at the positions that the fork inherits.
fn leave_out_orphans(outlines: &mut Outlines) -> Vec<StreamName> {
    let mut names = Vec::new();
    loop {
        let is_orphan = |id: &StreamId| {
            holder(outlines, *id).is_some_and(|(holder, reference)| {
                !outlines.get(&holder).is_some_and(|holder| holder.forks.contains(&reference))
            })
        };
        let orphans: Vec<StreamId> = outlines.keys().copied().filter(is_orphan).collect();
        if orphans.is_empty() {
            return names;
        }
        names.extend(orphans.iter().filter_map(|id| Some(outlines.remove(id)?.name)));
    }
}

/// Keeps the streams with a prefix, and their sources. Returns the names of the latter.
fn choose(outlines: &mut Outlines, prefix: &str) -> Vec<String> {
    let has_prefix = |outline: &Outline| outline.name.as_str().starts_with(prefix);
    let mut sources = BTreeSet::new();
    for (id, _) in outlines.iter().filter(|(_, outline)| has_prefix(outline)) {
        let mut fork = *id;
        while let Some((source, _)) = holder(outlines, fork).filter(|it| sources.insert(it.0)) {
            fork = source;
        }
    }
    outlines.retain(|id, outline| has_prefix(outline) || sources.contains(id));
    outlines.values().filter(|it| !has_prefix(it)).map(|it| it.name.to_string()).collect()
}

async fn load(storage: &dyn Storage, name: &StreamName) -> Result<StreamState, StorageError> {
    storage.load(name).await?.ok_or(StorageError::NotFound)
}

async fn first_page(
    storage: &dyn Storage,
    id: StreamId,
    outline: &Outline,
) -> Result<(Exported, Vec<Chunk>), StorageError> {
    let state = load(storage, &outline.name).await?;
    if (state.id, state.version) != (id, outline.version) {
        return Err(StorageError::Conflict);
    }
    let name = outline.name.clone();
    let stream = Exported { name, state, damaged: None, gaps: Vec::new(), omitted: Vec::new() };
    Ok((stream, page(storage, id, outline, outline.span.0).await?))
}

/// Reads the messages that begin exactly at a position; none at the tail.
async fn page(
    storage: &dyn Storage,
    id: StreamId,
    Outline { name, span: (_, until), .. }: &Outline,
    from: u64,
) -> Result<Vec<Chunk>, StorageError> {
    let range =
        Range { name: Some(name.clone()), id, from, until: *until, max_bytes: LINE_BYTES as u64 };
    let chunks = storage.read(range).await?;
    if chunks.first().map_or(*until, |chunk| chunk.position) != from {
        return Err(StorageError::Corrupt(format!("no data at position {from}")));
    }
    Ok(chunks)
}

fn unreadable(name: &StreamName, error: &StorageError) -> Failure {
    Failure::general(format!("stream `{name}`: {error}. Not all streams were read: try again"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(name: char) -> StreamId {
        serde_json::from_value(format!("{:032x}", u32::from(name)).into()).expect("an id")
    }

    /// Streams named by a letter: each with its source and last ancestor, and with its forks.
    fn streams(all: &[(char, &str, &str)]) -> Outlines {
        let outline = |(name, origin, forks): &(char, &str, &str)| {
            let mut origin = origin.chars().map(id);
            let outline = Outline {
                name: StreamName::new(&name.to_string()).expect("a name"),
                version: 1,
                span: (0, 0),
                origin: origin.next().map(|source| (source, origin.next())),
                forks: forks.chars().map(id).collect(),
            };
            (id(*name), outline)
        };
        all.iter().map(outline).collect()
    }

    #[test]
    fn a_fork_is_exported_only_if_its_source_keeps_its_data() {
        for (all, kept) in [
            (&[('a', "", "b"), ('b', "aa", "")][..], "ab"),
            // The source was seen before the fork was created. The fork of the fork goes, too.
            (&[('a', "", ""), ('b', "aa", "c"), ('c', "bb", "")], "a"),
            (&[('b', "aa", "")], ""),
            (&[('a', "", ""), ('c', "ba", "")], "a"),
            // A reference without a fork does no harm.
            (&[('a', "", "b")], "a"),
            // An earlier export by prefix has left out a source that has none of the data.
            (&[('a', "", "b"), ('c', "ba", "")], "ac"),
            (&[('b', "a", "")], "b"),
        ] {
            let mut outlines = streams(all);
            let left_out = leave_out_orphans(&mut outlines);
            let names: String = outlines.values().map(|outline| outline.name.as_str()).collect();
            assert_eq!((&*names, left_out.len()), (kept, all.len() - kept.len()), "{all:?}");
        }
    }

    #[test]
    fn a_prefix_includes_the_sources_of_its_forks() {
        let mut outlines =
            streams(&[('a', "", "b"), ('b', "aa", "c"), ('c', "bb", ""), ('d', "", "")]);
        assert_eq!(choose(&mut outlines, "c"), ["a", "b"]);
        assert_eq!(outlines.len(), 3);
    }
}
