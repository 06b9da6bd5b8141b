//! The content of one file: its durable and its cached bytes, and the effect of a power loss on
//! them.

use std::collections::BTreeMap;
use std::io;

use super::extents::Extents;
use super::rng::Rng;

/// Number of bytes that a disk writes atomically.
pub(super) const SECTOR: u64 = 512;

/// Maximum length of a file in bytes, so that a wrong offset cannot exhaust the memory.
pub(super) const LONGEST: u64 = 1 << 32;

/// A change since the last sync.
#[derive(Debug)]
enum Change {
    Write { offset: u64, bytes: Vec<u8> },
    SetLen(u64),
}

impl Change {
    fn length_after(&self, length: u64) -> u64 {
        match self {
            Self::Write { offset, bytes } => length.max(offset + bytes.len() as u64),
            Self::SetLen(length) => *length,
        }
    }
}

/// The content of a file.
#[derive(Debug, Default)]
pub(super) struct Content {
    durable: Vec<u8>,
    /// The bytes that reads return: the durable bytes with all pending changes, unless a sync
    /// failed.
    cached: Vec<u8>,
    pending: Vec<Change>,
    allocated: Extents,
}

/// The effect of a power loss on the pending writes of a file. `Sectors` alone includes every
/// possible result, but would hardly ever produce the extreme cases, in which bugs hide.
enum Mode {
    Lost,
    Kept,
    /// Writes are kept in order up to this one, which is torn.
    InOrder(usize),
    /// Each write is kept, lost or torn.
    Writes,
    /// Each sector of each write is kept or lost.
    Sectors,
}

impl Content {
    /// Creates a file with durable bytes.
    pub(super) fn durable(bytes: Vec<u8>) -> Self {
        let mut allocated = Extents::default();
        allocated.insert(0, bytes.len() as u64);
        Self { cached: bytes.clone(), durable: bytes, pending: Vec::new(), allocated }
    }

    pub(super) fn cached(&self) -> &[u8] {
        &self.cached
    }

    pub(super) fn synced(&self) -> &[u8] {
        &self.durable
    }

    /// Number of changes since the last sync.
    pub(super) fn pending(&self) -> usize {
        self.pending.len()
    }

    /// The memory of both copies of the bytes, and of the changes that are not synced.
    pub(super) fn memory(&self) -> usize {
        let written = self.pending.iter().map(|change| match change {
            Change::Write { bytes, .. } => bytes.capacity(),
            Change::SetLen(_) => 0,
        });
        self.durable.capacity() + self.cached.capacity() + written.sum::<usize>()
    }

    /// Disk space of the file in bytes.
    pub(super) fn space(&self) -> u64 {
        self.allocated.total()
    }

    /// Number of bytes, out of `length` at `offset`, that can be written with `free` bytes of
    /// space.
    pub(super) fn fitting(&self, offset: u64, length: u64, free: u64) -> u64 {
        self.allocated.fitting(offset, length, free)
    }

    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> usize {
        let start = usize::try_from(offset).unwrap_or(usize::MAX).min(self.cached.len());
        let rest = &self.cached[start..];
        let length = rest.len().min(buffer.len());
        buffer[..length].copy_from_slice(&rest[..length]);
        length
    }

    pub(super) fn write(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        let end = within(offset.checked_add(bytes.len() as u64))?;
        put(&mut self.cached, offset, bytes);
        self.allocated.insert(offset, end);
        self.pending.push(Change::Write { offset, bytes: bytes.to_vec() });
        Ok(())
    }

    pub(super) fn set_len(&mut self, length: u64) -> io::Result<()> {
        within(Some(length))?;
        resize(&mut self.cached, length as usize);
        self.allocated.cut(length);
        self.pending.push(Change::SetLen(length));
        Ok(())
    }

    pub(super) fn sync(&mut self) {
        for change in self.pending.drain(..) {
            match change {
                Change::Write { offset, bytes } => put(&mut self.durable, offset, &bytes),
                Change::SetLen(length) => resize(&mut self.durable, length as usize),
            }
        }
    }

    /// A failed sync. Some of the changes may be durable. In two of three cases, the rest is
    /// dropped ("fsyncgate"): the cache considers it clean, so later syncs succeed without writing
    /// it. In half of these cases, the cache drops the data, too, and reads return the old bytes.
    /// The cached length stays, because it is metadata.
    pub(super) fn fail_sync(&mut self, rng: &mut Rng) {
        self.durable = self.survivor(rng);
        if rng.below(3) == 0 {
            return;
        }
        self.pending.clear();
        if self.durable.len() != self.cached.len() {
            self.pending.push(Change::SetLen(self.cached.len() as u64));
        }
        if rng.coin() {
            let length = self.cached.len();
            self.cached.clone_from(&self.durable);
            resize(&mut self.cached, length);
        }
    }

    /// Simulates a power loss.
    pub(super) fn crash(&mut self, rng: &mut Rng) {
        if !self.pending.is_empty() {
            self.durable = self.survivor(rng);
            self.pending.clear();
        }
        self.cached.clone_from(&self.durable);
        self.allocated.cut(self.durable.len() as u64);
    }

    /// Flips a bit of a byte, on the disk and in the cache. Returns `false` if the file is too
    /// short.
    pub(super) fn flip(&mut self, offset: u64, bit: u8) -> bool {
        let Ok(at) = usize::try_from(offset) else { return false };
        let mut found = false;
        for copy in [&mut self.durable, &mut self.cached] {
            if let Some(byte) = copy.get_mut(at) {
                *byte ^= 1 << (bit % 8);
                found = true;
            }
        }
        found
    }

    /// A possible content of the disk if the power fails now.
    ///
    /// Each sector has its state after some pending change, independently of other sectors, because
    /// the cache writes back whole sectors at any time. The length is the one after some pending
    /// change, or on the way to the next one if that appends. Sectors below it that were never
    /// written read as zeros. A truncation survives together with the length: the truncated bytes
    /// are gone if and only if the length survives, and data written over them later survives only
    /// in that case.
    fn survivor(&self, rng: &mut Rng) -> Vec<u8> {
        let count = self.pending.len();
        let mode = match rng.below(6) {
            0 => Mode::Lost,
            1 => Mode::Kept,
            2 => Mode::InOrder(rng.up_to(count)),
            3 | 4 => Mode::Writes,
            _ => Mode::Sectors,
        };
        // The surviving length is the one after this number of changes.
        let lengths_kept = match mode {
            Mode::Lost => 0,
            Mode::Kept => count,
            Mode::InOrder(torn) => torn,
            Mode::Writes | Mode::Sectors if rng.coin() => count,
            Mode::Writes | Mode::Sectors => rng.up_to(count),
        };
        let length = self.surviving_length(lengths_kept, !matches!(mode, Mode::Lost), rng);
        let kept = self.surviving_sectors(&mode, lengths_kept, rng);

        let mut image = self.durable.clone();
        for (index, change) in self.pending.iter().enumerate() {
            match change {
                Change::Write { offset, bytes } => {
                    for (sector, start, piece) in pieces(*offset, bytes) {
                        if kept.get(&sector).is_some_and(|&kept| index < kept) {
                            put(&mut image, start, piece);
                        }
                    }
                }
                Change::SetLen(length) if index < lengths_kept => {
                    image.truncate(*length as usize);
                }
                Change::SetLen(_) => {}
            }
        }
        resize(&mut image, length as usize);
        image
    }

    /// The length after a number of pending changes, possibly on the way to the next one.
    fn surviving_length(&self, changes: usize, may_tear: bool, rng: &mut Rng) -> u64 {
        let length = self.pending[..changes]
            .iter()
            .fold(self.durable.len() as u64, |length, change| change.length_after(length));
        match self.pending.get(changes) {
            Some(next @ Change::Write { .. }) if may_tear && rng.coin() => {
                let most = next.length_after(length);
                let sectors = (most - length).div_ceil(SECTOR);
                let grown = (length / SECTOR + rng.below(sectors + 1)) * SECTOR;
                grown.clamp(length, most)
            }
            _ => length,
        }
    }

    /// For each sector, the number of pending changes that it includes.
    fn surviving_sectors(
        &self,
        mode: &Mode,
        lengths_kept: usize,
        rng: &mut Rng,
    ) -> BTreeMap<u64, usize> {
        let mut kept = BTreeMap::new();
        // Data written beyond this offset is in space that a lost truncation has not released.
        let mut floor = u64::MAX;
        let mut length = self.durable.len() as u64;
        for (index, change) in self.pending.iter().enumerate() {
            let before = length;
            length = change.length_after(length);
            match change {
                Change::SetLen(_) if length >= before => {}
                Change::SetLen(_) if index >= lengths_kept => floor = floor.min(length),
                Change::SetLen(_) => {
                    // The last sector is written with zeros after the new end.
                    if !length.is_multiple_of(SECTOR) {
                        kept.insert(length / SECTOR, index + 1);
                    }
                }
                Change::Write { offset, bytes } => {
                    let fate = match mode {
                        Mode::Lost => 0,
                        Mode::Kept => 1,
                        Mode::InOrder(torn) if index == *torn => 2,
                        Mode::InOrder(torn) => u64::from(index < *torn),
                        Mode::Writes => rng.below(3),
                        Mode::Sectors => 2,
                    };
                    for (sector, _, _) in pieces(*offset, bytes) {
                        let survives = fate == 1 || fate == 2 && rng.coin();
                        if survives && (sector + 1) * SECTOR <= floor {
                            kept.insert(sector, index + 1);
                        }
                    }
                }
            }
        }
        kept
    }
}

/// Splits a write into sectors: the number of the sector, the offset in the file, and the bytes.
fn pieces(offset: u64, bytes: &[u8]) -> impl Iterator<Item = (u64, u64, &[u8])> {
    let mut at = offset;
    let mut rest = bytes;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let room = (SECTOR - at % SECTOR) as usize;
        let (piece, after) = rest.split_at(room.min(rest.len()));
        let item = (at / SECTOR, at, piece);
        at += piece.len() as u64;
        rest = after;
        Some(item)
    })
}

/// Writes into a buffer, which is extended with zeros if necessary.
fn put(target: &mut Vec<u8>, offset: u64, bytes: &[u8]) {
    let start = offset as usize;
    let end = start + bytes.len();
    if target.len() < end {
        resize(target, end);
    }
    target[start..end].copy_from_slice(bytes);
}

/// Like [`Vec::resize`] with zeros, which writes each byte in a loop unless it is optimised.
fn resize(bytes: &mut Vec<u8>, length: usize) {
    bytes.truncate(length);
    bytes.extend_from_slice(&vec![0; length - bytes.len()]);
}

fn within(end: Option<u64>) -> io::Result<u64> {
    end.filter(|end| *end <= LONGEST).ok_or_else(|| io::ErrorKind::FileTooLarge.into())
}
