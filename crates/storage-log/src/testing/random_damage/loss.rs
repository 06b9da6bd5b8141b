//! Damages the files of a log, and computes the maximum loss.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use rand::RngExt;
use rand::rngs::StdRng;
use streamkeeper_protocol::stream::{Record, StreamId};

use super::{DIR, Files};
use crate::env::Env;
use crate::files::compacted::{CompactedReader, Cover};
use crate::files::format::CURRENT;
use crate::testing::SimEnv;

/// The maximum loss: the content of the damaged parts of files.
#[derive(Debug, Default)]
pub(super) struct ExpectedLoss {
    /// Streams that have lost messages, records or an entry of a footer.
    pub(super) damaged: BTreeSet<StreamId>,
    /// The lost messages, as far as their positions are known.
    pub(super) lost: BTreeMap<StreamId, Vec<(u64, u64)>>,
    /// Streams that may be absent or begin at another position.
    pub(super) unknown: BTreeSet<StreamId>,
}

/// Damages a file. Returns a description.
pub(super) fn damage(rng: &mut StdRng, base: &Files, files: &mut Files) -> String {
    let paths: Vec<PathBuf> = base.keys().filter(|path| !path.ends_with("LOCK")).cloned().collect();
    let path = paths[rng.random_range(0..paths.len())].clone();
    let Some(bytes) = files.get(&path).cloned() else { return "nothing".into() };
    let name = path.strip_prefix(DIR).expect("it is in the log").display().to_string();
    let segment = path.extension().is_some_and(|e| e == "journal" || e == "filed");
    let at = rng.random_range(0..bytes.len().max(1));
    match rng.random_range(0..10) {
        0..=4 => {
            let mut bytes = bytes;
            let Some(byte) = bytes.get_mut(at) else { return "nothing".into() };
            *byte ^= 1 << rng.random_range(0..8);
            let whole = files.insert(path.clone(), bytes);
            if is_newer(files) {
                files.extend(whole.map(|whole| (path, whole)));
                return "nothing".into();
            }
            format!("flip {name} {at}")
        }
        5 => {
            files.insert(path, bytes[..at].to_vec());
            format!("cut {name} at {at}")
        }
        6 => {
            files.insert(path, Vec::new());
            format!("empty {name}")
        }
        7 => {
            files.remove(&path);
            format!("remove {name}")
        }
        8 if segment => {
            // All or a half of a copy, under the name of another segment.
            let extension = path.extension().expect("it has one").to_string_lossy().into_owned();
            let other = match extension.as_str() {
                "journal" => format!("{:016x}.journal", rng.random_range(0..12)),
                _ => {
                    let first = rng.random_range(0..6);
                    let more = rng.random_range(0..4);
                    let generation = rng.random_range(0..3);
                    let cover = Cover { first, last: first + more, generation };
                    cover.path(Path::new("")).display().to_string()
                }
            };
            let other = path.with_file_name(other);
            if files.contains_key(&other) || base.contains_key(&other) {
                return "nothing".into();
            }
            let kept = if rng.random_bool(0.5) { bytes.len() } else { at };
            let description = format!("copy {kept} bytes of {name} to {}", other.display());
            files.insert(other, bytes[..kept].to_vec());
            description
        }
        _ => {
            let mut bytes = bytes;
            let end = bytes.len().min(at + 512);
            bytes[at.min(end)..end].fill(0);
            files.insert(path, bytes);
            format!("zeros in {name} at {at}")
        }
    }
}

/// Whether the file `FORMAT` contains a higher version. No tool changes such a log.
pub(super) fn is_newer(files: &Files) -> bool {
    version(files).is_some_and(|version| version > CURRENT)
}

/// The version in the file `FORMAT`, if the file is well-formed.
pub(super) fn version(files: &Files) -> Option<u64> {
    let text = files.get(&Path::new(DIR).join("FORMAT")).map_or(&[][..], |text| text);
    let number = text.strip_prefix(b"streamkeeper-log ").and_then(|rest| rest.strip_suffix(b"\n"));
    let [digit @ b'1'..=b'9'] = number? else { return None };
    Some(u64::from(digit - b'0'))
}

/// Adds the streams whose bytes have changed, according to the original files.
pub(super) fn loss_of_changes(base: &Files, files: &Files, loss: &mut ExpectedLoss) {
    let manifest = Path::new(DIR).join("MANIFEST");
    let vouched = files.get(&manifest) == base.get(&manifest);
    for (path, right) in base {
        let empty = Vec::new();
        let found = files.get(path).unwrap_or(&empty);
        // Quick where nothing has, as in the large reserve.
        if found == right {
            continue;
        }
        let changed: Vec<usize> =
            (0..right.len()).filter(|at| found.get(*at) != Some(&right[*at])).collect();
        let is_hit = |from: u64, until: u64| {
            let first = changed.partition_point(|at| (*at as u64) < from);
            changed.get(first).is_some_and(|at| (*at as u64) < until)
        };
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("filed") => loss_in_compacted(path, right, &is_hit, loss),
            Some("journal") => loss_in_journal(right, vouched, &is_hit, loss),
            _ => {}
        }
    }
}

fn loss_in_compacted(
    path: &Path,
    bytes: &[u8],
    is_hit: &dyn Fn(u64, u64) -> bool,
    loss: &mut ExpectedLoss,
) {
    let disk = SimEnv::new(1);
    disk.write_file(path, bytes).expect("it is written");
    let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
    let cover = Cover::parse(name).expect("a cover");
    let reader = CompactedReader { cover, file: disk.open(path).expect("it opens") };
    let entries = reader.footer().expect("it was sound");
    let footer = bytes.len() as u64 - 16;
    let footer = u64::from_le_bytes(bytes[footer as usize..][..8].try_into().expect("8 bytes"));
    let has_footer = !is_hit(footer, bytes.len() as u64 - 16) && !is_lost_trailer(bytes, is_hit);
    let has_salt = !(is_hit(32, 48) && is_hit(48, 64));
    let mut at = 64;
    for entry in entries {
        let stretches = entry.live.as_ref().map_or(&[][..], |(.., stretches)| stretches);
        for stretch in stretches {
            let chunks = reader.read(
                stretch,
                stretch.first,
                u64::MAX,
                &crate::files::compacted::BlockCache::NONE,
            );
            let mut offset = stretch.offset;
            for chunk in chunks.expect("it was sound") {
                let size = 8 + u64::from(u32::from_le_bytes(
                    bytes[offset as usize..][..4].try_into().expect("4 bytes"),
                ));
                if is_hit(offset, offset + size) {
                    loss.damaged.insert(entry.id);
                    loss.lost.entry(entry.id).or_default().push((chunk.position, chunk.end()));
                }
                offset += size;
            }
            at = offset;
            if stretch.index > 0 {
                at += frame_at(bytes, stretch.index);
            }
        }
        let copy = frame_at(bytes, at);
        if !has_footer && (is_hit(at, at + copy) || !has_salt) {
            loss.damaged.insert(entry.id);
            loss.unknown.insert(entry.id);
            let lost = stretches.iter().map(|stretch| (stretch.first, stretch.end));
            loss.lost.entry(entry.id).or_default().extend(lost);
        }
        at += copy;
    }
}

/// A trailer that is gone with the end of the file takes the place of the footer with it.
fn is_lost_trailer(bytes: &[u8], is_hit: &dyn Fn(u64, u64) -> bool) -> bool {
    is_hit(bytes.len() as u64 - 16, bytes.len() as u64)
}

fn frame_at(bytes: &[u8], at: u64) -> u64 {
    8 + u64::from(u32::from_le_bytes(bytes[at as usize..][..4].try_into().expect("4 bytes")))
}

/// `vouched`: the manifest contains the length of the segment. Without it, damage to the last batch
/// looks like a batch that was torn by a crash.
fn loss_in_journal(
    bytes: &[u8],
    vouched: bool,
    is_hit: &dyn Fn(u64, u64) -> bool,
    loss: &mut ExpectedLoss,
) {
    let disk = SimEnv::new(1);
    let path = Path::new("/journal/0000000000000000.journal");
    disk.write_file(path, bytes).expect("it is written");
    let file = disk.open(path).expect("it opens");
    let (number, salt) =
        crate::files::journal::read_header(&*file).expect("read").expect("it was sound");
    let segment = crate::files::journal::Segment::found(number, salt, file);
    let scan = crate::files::journal::scan(&segment, true).expect("it was sound");
    let has_header = !(is_hit(0, 32) && is_hit(32, 64));
    let last = scan.records.last().map_or(0, |(offset, ..)| *offset);
    let mut before = 64;
    for (offset, length, frame) in scan.records {
        let end = offset + u64::from(length);
        let batch = if offset == last && !vouched { before } else { offset };
        before = end;
        if has_header && !is_hit(batch, end) {
            continue;
        }
        loss.damaged.insert(frame.id);
        // The other effects of a record are unknown, and so is everything after a lost creation.
        let creates = matches!(frame.record, Record::Created { .. });
        if creates || frame.record.batch().is_none() {
            loss.unknown.insert(frame.id);
        }
        if let Some(batch) = frame.record.batch() {
            let span = (frame.position, frame.position + batch.size());
            loss.lost.entry(frame.id).or_default().push(span);
        }
    }
}
