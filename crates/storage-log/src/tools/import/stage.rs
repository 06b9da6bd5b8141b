//! Staging: writes the lines of an export as a log to a directory that is not in use yet.

use std::io::BufRead;
use std::path::Path;
use std::sync::Arc;

use streamkeeper_storage::Totals;

use super::{ImportError, ImportPhase, ImportReport};
use crate::OpenError;
use crate::codec;
use crate::engine::{Engine, FileBounds, LOCK, LogOptions};
use crate::env::Env;
use crate::files::format::Format;
use crate::tools::check::{Repair, check_in};
use crate::tools::lines::{ExportReader, Piece};
use crate::tools::series::SegmentSeries;

/// Writes a log from the lines of an export, and opens it again to verify it. After an error, the
/// caller must remove the content of the directory.
pub(super) fn stage(
    env: &Arc<dyn Env>,
    input: &mut dyn BufRead,
    dir: &Path,
    progress: &mut dyn FnMut(ImportPhase, (u64, u64)),
) -> Result<ImportReport, ImportError> {
    for folder in ["filed", "journal"] {
        env.create_dir_all(&dir.join(folder)).map_err(ImportError::Write)?;
    }
    let lock = env.lock(&dir.join(LOCK)).map_err(ImportError::Write)?;
    let mut series = SegmentSeries::new(&**env, dir, 0, None, FileBounds::of(&**env, dir));
    let mut export = ExportReader::new(input)?;
    let mut totals = Totals::default();
    let mut all_bytes = 0;
    while let Some(stream) = export.next_stream()? {
        let bytes_before = all_bytes;
        let mut state = codec::encode_state(&stream.state);
        if let Some(reason) = &stream.damaged {
            state = codec::mark_corrupt(reason, &state).into_vec();
        }
        let mut writer =
            series.stream(stream.state.id, &stream.name, &state).map_err(ImportError::Write)?;
        while let Some(piece) = export.next_piece()? {
            let written = match piece {
                Piece::Omitted(gap) => writer.add_gap(gap),
                Piece::Messages(chunk) => {
                    all_bytes += chunk.batch.size();
                    writer.add(&chunk)
                }
            };
            written.map_err(ImportError::Write)?;
            progress(ImportPhase::Writing, (all_bytes, export.total_bytes()));
        }
        writer.end().map_err(ImportError::Write)?;
        totals.add(stream.name.as_str(), all_bytes - bytes_before);
    }
    let report = ImportReport { streams: totals.streams, bytes: totals.bytes, replaced: None };
    // The reader holds the names of all streams, and the check needs that memory.
    drop(export);
    series.finish().map_err(ImportError::Write)?;
    Format::Missing.mark(&**env, dir).map_err(ImportError::Write)?;
    env.sync_dir(dir).map_err(ImportError::Write)?;
    drop(lock);
    verify(env, dir, report.streams, &mut |done, total| {
        progress(ImportPhase::Checking, (done, total))
    })?;
    Ok(report)
}

fn verify(
    env: &Arc<dyn Env>,
    dir: &Path,
    streams: u64,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(), ImportError> {
    let checked = check_in(env.clone(), dir, Repair::Nothing, progress)?;
    if let Some(first) = checked.findings.first() {
        return Err(ImportError::Unsound(first.to_string()));
    }
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    let (_, opened) = Engine::open(env.clone(), dir, options)?;
    if opened.streams as u64 == streams && opened.damage.is_empty() {
        Ok(())
    } else {
        Err(OpenError::Io(std::io::Error::other(
            "the written log has other streams than the export when it is opened",
        ))
        .into())
    }
}
