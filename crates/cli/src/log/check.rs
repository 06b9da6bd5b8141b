//! `log check`: reports damage in a log and in the keys next to it, and the result of a repair.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use bytesize::ByteSize;
use clap::Args;
use streamkeeper_server::{KeyringError, check_keys, set_keys_aside};
use streamkeeper_storage_log::{CheckReport, Repair, Repaired};

use super::refused;
use crate::progress;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Exit status if the log could not be checked.
const COULD_NOT_LOOK: u8 = 2;

/// Check a log for damage, and repair it
///
/// Reads every byte of the journal and of the compacted segments. Checks that no stream has lost
/// messages, that forks and their sources match, and that the webhook signing keys are readable.
/// In a backup with an inventory, it also checks that no file is missing or shortened. Changes
/// nothing without --repair.
///
/// Exit status: 0 without findings, 1 with findings (repaired or not), 2 if the check failed.
///
/// With --repair it first copies the damaged files unchanged to DIR/quarantine. Then it rewrites
/// them from the intact data, and reads the result again. Intact streams are not changed. A stream
/// that has lost data returns 500 `storage_corrupt` until you choose one of these options, now or
/// in a second run:
///
///   --repair --truncate-damaged   serve the stream up to its first gap; serve a fork from after
///                                 the gap in its inherited data
///   --repair --drop-damaged       drop the stream, but keep the data that its forks inherit
///
/// Damaged webhook signing keys are also moved to DIR/quarantine. The next start creates new ones.
///
/// A stream is not truncated if its forks need data after the gap. If a whole part of the log is
/// unreadable, streams may have lost their last records, or vanished, without being named. The
/// report warns about this.
#[derive(Debug, Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Check {
    /// Directory of the log
    #[arg(value_name = "DIR")]
    dir: PathBuf,

    /// Repair damage. The damaged files are kept in DIR/quarantine
    #[arg(long)]
    repair: bool,

    /// Truncate damaged streams before their first missing message
    #[arg(long, requires = "repair", conflicts_with = "drop_damaged")]
    truncate_damaged: bool,

    /// Delete damaged streams
    #[arg(long, requires = "repair")]
    drop_damaged: bool,
}

impl Check {
    /// Checks the log. The exit status contains the result.
    pub(crate) fn run(self) -> ExitCode {
        let repair = match (self.repair, self.truncate_damaged, self.drop_damaged) {
            (false, ..) => Repair::Nothing,
            (true, true, _) => Repair::Truncate,
            (true, false, true) => Repair::Drop,
            (true, false, false) => Repair::Mark,
        };
        let bar = progress::bytes();
        let checked = streamkeeper_storage_log::check(&self.dir, repair, &mut |done, total| {
            progress::show(&bar, done, total);
        });
        bar.finish_and_clear();
        let report = match checked {
            Ok(report) => report,
            Err(error) => {
                Failure::general(refused(&self.dir, &error)).print();
                return ExitCode::from(COULD_NOT_LOOK);
            }
        };
        let keys = match keys(&self.dir, self.repair) {
            Ok(keys) => keys,
            Err(error) => {
                note(format_args!("streamkeeper: the keys of webhooks: {error}"));
                return ExitCode::from(COULD_NOT_LOOK);
            }
        };
        match print(&mut io::stdout().lock(), &self.dir, &report, &keys) {
            // The reader may have closed the pipe, like `head`.
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                note(format_args!("streamkeeper: cannot write the report: {error}"));
                ExitCode::from(COULD_NOT_LOOK)
            }
            _ if report.is_clean() && keys.is_sound() => ExitCode::SUCCESS,
            _ => ExitCode::FAILURE,
        }
    }
}

/// The state of the webhook signing keys next to the log.
enum Keys {
    Sound,
    Damaged,
    /// The keys were damaged and have been moved to this path.
    SetAside(PathBuf),
}

impl Keys {
    fn is_sound(&self) -> bool {
        matches!(self, Self::Sound)
    }
}

fn keys(dir: &Path, repair: bool) -> Result<Keys, KeyringError> {
    match check_keys(dir) {
        Ok(()) => Ok(Keys::Sound),
        Err(KeyringError::Damaged(_)) if repair => set_keys_aside(dir).map(Keys::SetAside),
        Err(KeyringError::Damaged(_)) => Ok(Keys::Damaged),
        Err(error) => Err(error),
    }
}

fn print(out: &mut impl Write, dir: &Path, report: &CheckReport, keys: &Keys) -> io::Result<()> {
    let CheckReport { streams, messages, journal_segments, filed_segments, .. } = report;
    let size = |bytes| ByteSize::b(bytes).to_string();
    writeln!(out, "{}:", dir.display())?;
    writeln!(
        out,
        "  {streams} streams, {messages} messages of {} together",
        size(report.message_bytes)
    )?;
    writeln!(
        out,
        "  {journal_segments} journal segments, {filed_segments} filed segments, {} in all, {} of it \
         garbage",
        size(report.file_bytes),
        size(report.garbage_bytes)
    )?;
    for note in &report.notes {
        writeln!(out, "  note: {note}")?;
    }
    for finding in &report.findings {
        writeln!(out, "  DAMAGE: {finding}")?;
    }
    if !keys.is_sound() {
        writeln!(
            out,
            "  DAMAGE: the keys of webhooks are damaged, and no server starts with them"
        )?;
    }
    if report.repaired.is_none() {
        print_marked(out, &report.marked)?;
    }
    let findings = report.findings.len() + usize::from(!keys.is_sound());
    if report.repaired.is_some() || matches!(keys, Keys::SetAside(_)) {
        return print_repaired(out, report.repaired.as_ref(), keys);
    }
    match findings {
        0 => writeln!(out, "clean"),
        1 => writeln!(out, "1 finding"),
        count => writeln!(out, "{count} findings"),
    }
}

fn print_repaired(
    out: &mut impl Write,
    repaired: Option<&Repaired>,
    keys: &Keys,
) -> io::Result<()> {
    writeln!(out, "repaired:")?;
    if let Keys::SetAside(path) = keys {
        let path = path.display();
        writeln!(out, "  kept as it was: {path}; the next start makes new keys")?;
    }
    let Some(repaired) = repaired else { return Ok(()) };
    for file in &repaired.quarantined {
        writeln!(out, "  kept as it was: {}", file.display())?;
    }
    for file in &repaired.written {
        writeln!(out, "  written: {}", file.display())?;
    }
    for stream in &repaired.truncated {
        writeln!(out, "  truncated: stream {stream}")?;
    }
    for stream in &repaired.dropped {
        writeln!(out, "  dropped: stream {stream}")?;
    }
    print_marked(out, &repaired.marked)
}

/// Prints the streams that are not served, and the available options.
fn print_marked(out: &mut impl Write, marked: &[String]) -> io::Result<()> {
    for stream in marked {
        writeln!(out, "  not served: stream {stream}")?;
    }
    if marked.is_empty() {
        Ok(())
    } else {
        writeln!(
            out,
            "  --repair --truncate-damaged serves such streams without what is lost; --repair --drop-damaged \
         drops them"
        )
    }
}
