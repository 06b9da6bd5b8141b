//! `streamkeeper restore`: makes a data directory from object storage, or from a backup directory.

mod target;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use bytesize::ByteSize;
use clap::Args;
use streamkeeper_archive::{ArchiveError, Restore as State, verify};
use streamkeeper_server::Timestamp;
use streamkeeper_storage_log::{HeldLog, Repair, backup_with_progress, check, has_inventory, hold};

use self::target::Target;
use crate::backup::open;
use crate::progress;
use crate::terminal;
use crate::terminal::exit::Failure;
use crate::terminal::notes::{counted, note};

/// Restore a log from object storage or a backup
///
/// Fills the data directory DIR from the newest restore point at URL, and verifies it as `log
/// check` does. You can then start a server with --data-dir DIR. DIR must be new, or empty except
/// for lost+found. The files belong to the user who runs this command. A backup on the same file
/// system shares its immutable files with DIR, by hard links. A backup is refused if a file of
/// its inventory is missing or shortened.
///
/// If the restore is interrupted, run it again. It continues with the files in DIR.partial, or in
/// DIR/restoring if DIR exists. While that folder exists, servers refuse DIR.
///
/// If the old server archives more data after the restore, restore again to include it. If the
/// restore point needs a damaged object, the command fails, and never falls back to an older one.
#[derive(Debug, Args)]
pub(crate) struct Restore {
    /// URL of the archive or the backups, such as s3://BUCKET/PREFIX, or the path of a backup
    url: String,

    /// Data directory to create or fill
    #[arg(value_name = "DIR", required_unless_present = "verify")]
    target: Option<PathBuf>,

    /// Use the newest restore point up to this time, such as 2026-06-01T12:00:00Z
    #[arg(long, value_name = "TIME", value_parser = time)]
    at: Option<Timestamp>,

    /// Only print the restore point's time and size, and the number of requests
    #[arg(long)]
    dry_run: bool,

    /// Only verify the checksums of all objects, and print the times that you can restore
    #[arg(long, conflicts_with_all = ["target", "at", "dry_run"])]
    verify: bool,
}

fn time(text: &str) -> Result<Timestamp, String> {
    Timestamp::parse_rfc3339(text.trim_start_matches('@')).map_err(|error| error.to_string())
}

impl Restore {
    pub(crate) fn run(self) -> ExitCode {
        match self.target.as_deref().map_or_else(|| self.verify(), |target| self.restore(target)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => failure.report(),
        }
    }

    fn verify(&self) -> Result<(), Failure> {
        let bucket = open(&self.url)?;
        let verified = terminal::block_on(async {
            progress::with_time("verifying", verify(&bucket)).await.map_err(Failure::general)
        })?;
        for times in &verified.times {
            writeln!(
                io::stdout(),
                "{} to {}",
                times.start().to_rfc3339(),
                times.end().to_rfc3339()
            )?;
        }
        verified.damage.iter().for_each(|damage| note(format_args!("{damage}")));
        match verified.damage.len() {
            0 => Ok(()),
            count => Err(Failure::general(format!(
                "{}: missing or damaged objects: {count}. Only the listed times can be restored",
                self.url
            ))),
        }
    }

    fn restore(&self, dir: &Path) -> Result<(), Failure> {
        let source = Path::new(&self.url);
        match source.join("FORMAT").try_exists() {
            Ok(has_format) if has_format || has_inventory(source) => self.copy(source, dir),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && source.exists() => {
                Err(target::failure_at(source, &error))
            }
            _ => self.download(dir),
        }
    }

    fn copy(&self, source: &Path, dir: &Path) -> Result<(), Failure> {
        if self.at.is_some() || self.dry_run {
            return Err(Failure::usage(format!(
                "{}: this is a data directory, with only one state. Omit --at and --dry-run",
                self.url
            )));
        }
        let mut target = Target::of(dir)?;
        let copy = target.begin()?.join("copy");
        target::remove(&copy).map_err(|error| target.failure(&error))?;
        expect_all_files(source)?;
        progress::with_bytes("copying", |show| backup_with_progress(source, &copy, show))
            .map_err(Failure::general)?;
        finish(&target, &copy, &format!("a copy of {}", self.url))
    }

    fn download(&self, dir: &Path) -> Result<(), Failure> {
        let bucket = open(&self.url).map_err(|failure| {
            if self.url.contains("://") {
                failure
            } else {
                failure.then("There is no readable backup at this path either")
            }
        })?;
        let mut target = Target::of(dir)?;
        // Mark an existing directory as unfinished before the first request to the store. If that
        // request fails, servers then refuse the directory instead of starting empty.
        let stage = if self.dry_run { None } else { Some(target.begin()?) };
        let bar = progress::bytes();
        let restored = terminal::block_on(async {
            let state = State::find(&bucket, self.at).await.map_err(Failure::general)?;
            let bytes = ByteSize::b(state.bytes());
            let requests = state.requests();
            let Some(stage) = stage else {
                let time = state.time.to_rfc3339();
                writeln!(io::stdout(), "{time}: {bytes} in about {requests} requests")?;
                return Ok(None);
            };
            let mut show = |done, all| progress::show(&bar, done, all);
            let written = state.write(&bucket, &stage, &mut show).await;
            let restored = written.map_err(|error| unfinished(&error, &stage))?;
            Ok(Some((stage, restored)))
        });
        bar.finish_and_clear();
        let Some((stage, restored)) = restored? else { return Ok(()) };
        let read = ByteSize::b(restored.read_bytes);
        let time = restored.time.to_rfc3339();
        finish(&target, &stage, &format!("{read} read, the state of {time}"))
    }
}

/// Refuses a source that is known to lack files, because its copy would seem intact.
fn expect_all_files(source: &Path) -> Result<(), Failure> {
    let files = hold(source).map_err(Failure::general)?;
    // If the source has an inventory, `hold` has already compared the files' lengths with it.
    if has_inventory(source) && holds_whole_journal(source, &files) {
        return Ok(());
    }
    let has_segments = !files.journal.is_empty() || !files.filed.is_empty();
    if has_segments && (!source.join("MANIFEST").exists() || checked(source)?) {
        return Ok(());
    }
    Err(Failure::general(format!(
        "{}: it lacks files or is damaged, so nothing was restored. Use another backup, or repair \
         this one with `streamkeeper log check`",
        source.display()
    )))
}

/// Whether a copy would contain every byte of the journal. A copy omits trailing zeros as unwritten
/// space. But they may also be missing data, if a transfer preallocated the file and was then
/// interrupted.
fn holds_whole_journal(source: &Path, files: &HeldLog) -> bool {
    let held: u64 = files.journal.iter().map(|segment| segment.file.length()).sum();
    let stored = fs::read_dir(source.join("journal")).and_then(|entries| {
        entries.map(|entry| Ok(entry?.metadata()?.len())).sum::<io::Result<u64>>()
    });
    stored.is_ok_and(|stored| stored == held)
}

/// Checks a staged log, and moves it into place. A damaged log is moved too, so that the operator
/// can repair it there.
fn finish(target: &Target<'_>, log: &Path, summary: &str) -> Result<(), Failure> {
    let is_clean = checked(log)?;
    target.finish(log)?;
    let dir = target.dir.display();
    note(format_args!("{dir}: {summary}"));
    if is_clean {
        return Ok(());
    }
    Err(Failure::general(format!(
        "{dir}: the log was damaged when it was backed up: run `streamkeeper log check {dir}` for details"
    )))
}

/// Checks a log, and returns whether it is clean.
fn checked(dir: &Path) -> Result<bool, Failure> {
    let checked = progress::with_bytes("checking", |show| check(dir, Repair::Nothing, show));
    let report =
        checked.map_err(|error| Failure::general(format!("{}: {error}", dir.display())))?;
    if report.is_clean() {
        let streams = counted(report.streams, "stream");
        note(format_args!("{streams}, {}: clean", counted(report.messages, "message")));
    }
    Ok(report.is_clean())
}

/// Adds how to continue.
fn unfinished(error: &ArchiveError, partial: &Path) -> Failure {
    let is_full = matches!(
        error,
        ArchiveError::Disk { source, .. } if source.kind() == io::ErrorKind::StorageFull
    );
    let first = if is_full { "Free some space. " } else { "" };
    let partial = partial.display();
    Failure::general(format!(
        "{error}. {first}Run the same command again to continue with {partial}, or remove that directory"
    ))
}
