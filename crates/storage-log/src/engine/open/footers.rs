//! Reading the footers of all compacted segments, with all processors.

use std::collections::BTreeMap;
use std::num::NonZero;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;

use bytes::Bytes;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;
use streamkeeper_storage::StorageError;

use crate::OpenError;
use crate::codec::{self, Malformed};
use crate::engine::index::slot::Slot;
use crate::engine::index::stream::Stream;
use crate::engine::index::usage::Usage;
use crate::engine::{CompactedSegment, Stretches};
use crate::files::compacted::{
    CompactedState, Cover, FooterEntry, Stretch, entries, entry_bytes, identity, read_footer,
};
use crate::files::format;

/// The entry of a stream in the footer of a compacted segment.
pub(crate) enum StreamEntry {
    /// The stream existed when the segment was written. Includes the location of its messages.
    Live(Arc<Stream>),
    Ended(StreamId),
}

impl StreamEntry {
    /// The id of the stream, if the entry is a tombstone.
    pub(crate) fn tombstone(&self) -> Option<StreamId> {
        match self {
            Self::Live(_) => None,
            Self::Ended(id) => Some(*id),
        }
    }
}

/// The footer of a segment.
pub(crate) struct Footer {
    pub(crate) cover: Cover,
    pub(crate) entries: Vec<StreamEntry>,
    /// The usage of its streams, as if there were no other segment.
    pub(crate) usage: Usage,
}

/// The sums over the entries of a footer.
#[derive(Default)]
struct Totals {
    stretches: Stretches,
    usage: Usage,
}

/// The entries of a footer, each decoded or with the reason why its state is unreadable.
type Decoded = (Vec<Result<StreamEntry, OpenError>>, Totals);

/// Reads the footers, oldest first, and passes their entries to `take`. Returns descriptions of the
/// damage. The entries of a damaged footer are read from their copies. Fails if a newer build wrote
/// one of the states. The producers of states from `large_bytes` on stay on the disk.
///
/// Only this thread reads the disk, sequentially. Several threads decode.
pub(crate) fn read(
    compacted: &mut BTreeMap<Cover, CompactedSegment>,
    large_bytes: usize,
    mut take: impl FnMut(Footer),
) -> Result<Vec<String>, OpenError> {
    let mut damage = Vec::new();
    let width = thread::available_parallelism().map_or(1, NonZero::get);
    let mut compacted: Vec<&mut CompactedSegment> = compacted.values_mut().collect();
    for group in compacted.chunks_mut(width) {
        let bodies: Vec<_> = group.iter().map(|segment| segment.reader.footer_body()).collect();
        let decoded: Vec<_> = thread::scope(|scope| {
            let decode = |(compacted, body): (
                &&mut CompactedSegment,
                Result<(u64, Bytes), StorageError>,
            )| {
                let cover = compacted.reader.cover;
                scope.spawn(move || {
                    body.map(|(offset, body)| decode(cover, offset, &body, large_bytes))
                })
            };
            let threads: Vec<_> = group.iter().zip(bodies).map(decode).collect();
            threads.into_iter().map(|thread| thread.join()).collect()
        });
        for (compacted, decoded) in group.iter_mut().zip(decoded) {
            let decoded = decoded.unwrap_or(Ok(Err(Malformed("its decoding has panicked"))));
            let (entries, Totals { stretches, usage }) = match decoded {
                Ok(Ok(decoded)) => decoded,
                Err(error @ StorageError::Unavailable(_)) => return Err(error.into()),
                Ok(Err(_)) | Err(_) => salvage(compacted, &mut damage)?,
            };
            compacted.stretches = stretches;
            let entries = entries.into_iter().collect::<Result<_, _>>()?;
            take(Footer { cover: compacted.reader.cover, entries, usage });
        }
    }
    Ok(damage)
}

/// Recovers the remains of a damaged footer. The segment stays unchanged, for a repair.
fn salvage(
    segment: &mut CompactedSegment,
    damage: &mut Vec<String>,
) -> Result<Decoded, StorageError> {
    let cover = segment.reader.cover;
    let unavailable = |error: std::io::Error| StorageError::Unavailable(error.to_string());
    let name = cover.path(Path::new("filed"));
    let other = identity(&*segment.reader.file).map_err(unavailable)?;
    if let Some(other) = other.filter(|other| *other != cover) {
        let other = other.path(Path::new("filed"));
        damage.push(format!("{} is a copy of {}", name.display(), other.display()));
        segment.damaged.store(true, Ordering::Relaxed);
        return Ok((Vec::new(), Totals::default()));
    }
    let footer = read_footer(cover, &segment.reader.file, false).map_err(unavailable)?;
    let descriptions =
        footer.damage.iter().map(|(byte, what)| format!("{}, byte {byte}: {what}", name.display()));
    damage.extend(descriptions);
    segment.damaged.store(true, Ordering::Relaxed);
    let mut all = Totals::default();
    let entries = footer.entries.iter().map(|FooterEntry { id, live }| {
        let live = live
            .as_ref()
            .map(|(name, state, stretches)| (name.clone(), &**state, stretches.clone()));
        decode_entry(cover, None, &mut all, id, live)
    });
    let entries = entries.collect();
    Ok((entries, all))
}

/// Decodes a footer that begins at `offset` of its file.
fn decode(
    cover: Cover,
    offset: u64,
    body: &[u8],
    large_bytes: usize,
) -> Result<Decoded, Malformed> {
    let mut all = Totals::default();
    let entries = entries(body, |id, live| {
        let is_large = live.as_ref().is_some_and(|(_, state, _)| state.len() >= large_bytes);
        decode_entry(cover, is_large.then_some((offset, body)), &mut all, id, live)
    })?;
    Ok((entries, all))
}

/// Decodes an entry. If its state is large, `large` is its intact footer, with the offset.
fn decode_entry(
    cover: Cover,
    large: Option<(u64, &[u8])>,
    all: &mut Totals,
    id: StreamId,
    live: Option<(StreamName, &[u8], Vec<Stretch>)>,
) -> Result<StreamEntry, OpenError> {
    let Some((name, state, stretches)) = live else { return Ok(StreamEntry::Ended(id)) };
    format::expect_known_state(&name, state)?;
    let rest = large.and_then(|_| codec::without_producers(state).ok());
    let mut slot = match large.zip(rest.filter(|rest| rest.len() < state.len())) {
        Some(((offset, body), rest)) => {
            let offset = offset + (state.as_ptr().addr() - body.as_ptr().addr()) as u64;
            let mut slot = Slot::cold(&rest);
            slot.producers = Some((cover, CompactedState::new(offset, state)));
            slot
        }
        None => Slot::cold(state),
    };
    slot.entries = vec![(cover, entry_bytes(&name, state, &stretches))];
    slot.compacted = stretches.iter().map(|stretch| (cover, *stretch)).collect();
    let needed = all.usage.add(id, &slot);
    all.stretches.add(&stretches, needed);
    Ok(StreamEntry::Live(Stream::new(id, name, &slot)))
}
