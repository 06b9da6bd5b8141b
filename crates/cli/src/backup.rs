//! `streamkeeper backup`: copies a log, even while a server uses it.

mod download;
mod of_cluster;
mod upload;

use std::env;
use std::fs;
use std::path::{self, Path, PathBuf};
use std::process::ExitCode;

use bytesize::ByteSize;
use clap::Args;
use streamkeeper_archive::Lineage;
use streamkeeper_archive::bucket::Bucket;
use streamkeeper_storage_log::{
    BackupReport, Repair, Workspace, backup_with_progress, check, check_format,
};
use url::Url;

pub(crate) use self::upload::open;
use crate::cluster::NatsFlags;
use crate::log::Location;
use crate::progress;
use crate::remote::address::admin_base;
use crate::remote::admin::selected_url;
use crate::remote::connection::authorization_of_operator;
use crate::remote::trust::Trust;
use crate::terminal;
use crate::terminal::exit::Failure;
use crate::terminal::notes::{counted, note};

/// Back up a running server or cluster
///
/// The copy contains everything that was acknowledged before the backup started. The command
/// verifies the copy, as `log check` does.
///
/// TARGET is a normal data directory. To restore it, run `restore TARGET DIR`.
///
/// If the source is a directory on the same file system, immutable files are shared by hard links.
/// To protect against disk failures, copy TARGET to another disk, or run the backup from the URL on
/// another machine.
///
/// If TARGET is an object storage URL, only new data is uploaded. Use `restore` to create a data
/// directory from it. Credentials come from the environment, such as AWS_ACCESS_KEY_ID.
///
/// Files that compaction has rewritten are uploaded again, and the uploads of an interrupted backup
/// are reused. The command refuses a prefix that holds another server's data, or newer data than
/// the source. From an admin listener, it first downloads all data to TMPDIR.
///
/// If the command is killed, it leaves a folder whose name ends with .partial, beside TARGET or in
/// TMPDIR. The next backup that uses the same parent directory removes it. On a network share,
/// another machine's folder remains, with a warning, until it has not changed for 12 hours.
///
/// To back up over HTTP, use the address of --admin-listen, such as http://127.0.0.1:4438. The
/// command gives up if that server is silent for two minutes.
///
/// To back up a cluster, use nats://HOST. The result is also a data directory. To restore a cluster
/// from it, use `log export` and `log import`.
#[derive(Debug, Args)]
pub(crate) struct Backup {
    /// Data directory, URL of a server's admin listener, or URLs of NATS
    #[arg(value_name = "DIR|URL")]
    source: PathBuf,

    /// Directory to create, or URL of object storage, such as s3://BUCKET/PREFIX
    target: PathBuf,

    /// Do not verify the copy
    #[arg(long)]
    unchecked: bool,

    /// File with the token for the URL. The token needs the grant admin:*. Alternatively, set the
    /// token itself in STREAM_AUTH, which is sent only to the host and port of STREAM_URL, or else
    /// of STREAM_ADMIN_URL, or else to localhost:4438
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,

    #[command(flatten)]
    trust: Trust,

    #[command(flatten)]
    nats: NatsFlags,
}

impl Backup {
    pub(crate) fn run(self) -> ExitCode {
        if let Some(dir) = data_directory_around(&self.target) {
            note(format_args!(
                "warning: {} is inside the data directory {}. The backup is lost with that \
                 directory, and keeps erased messages in it. Move the backup elsewhere.",
                self.target.display(),
                dir.display()
            ));
        }
        match self.back_up() {
            Ok(()) => ExitCode::SUCCESS,
            Err(failure) => failure.report(),
        }
    }

    fn back_up(&self) -> Result<(), Failure> {
        let target = &self.target;
        if let Some(url) = target.to_str().filter(|target| target.contains("://")) {
            return self.send(&open(url)?);
        }
        let incomplete = match Location::of(&self.source) {
            Location::Directory(dir) => {
                let done =
                    progress::with_bytes("copying", |show| backup_with_progress(dir, target, show));
                let BackupReport { copied_bytes, linked_bytes, .. } =
                    done.map_err(Failure::general)?;
                let copied = ByteSize::b(copied_bytes);
                let linked = ByteSize::b(linked_bytes);
                note(format_args!("{}: {copied} copied, {linked} linked", target.display()));
                None
            }
            Location::Server(url) => self.fetch(url, target)?,
        };
        if !self.unchecked {
            self.verify()?;
        }
        incomplete.map_or(Ok(()), Err)
    }

    fn verify(&self) -> Result<(), Failure> {
        let target = &self.target;
        let checked = progress::with_bytes("checking", |show| check(target, Repair::Nothing, show));
        let named = |text: &dyn std::fmt::Display| {
            Failure::general(format!("{}: {text}", target.display()))
        };
        let report = checked.map_err(|error| named(&error))?;
        if !report.is_clean() {
            return Err(named(
                &"the log is damaged, and so is the copy: run `streamkeeper log check` for details",
            ));
        }
        let streams = counted(report.streams, "stream");
        note(format_args!("{streams}, {}: clean", counted(report.messages, "message")));
        Ok(())
    }

    /// Copies the streams of a server or a cluster into a new directory. If the copy lacks corrupt
    /// streams, returns the failure that names them.
    fn fetch(&self, url: &str, target: &Path) -> Result<Option<Failure>, Failure> {
        if fs::symlink_metadata(target).is_ok() {
            let target = target.display();
            return Err(Failure::general(format!(
                "{target}: already exists; a backup needs a new directory"
            )));
        }
        if let Some(nats) = self.nats.of(&self.source) {
            return terminal::block_on(of_cluster::copy(&nats, target));
        }
        let url = admin_base(url);
        let authorization =
            authorization_of_operator(&url, &selected_url(None), self.token_file.as_ref())?;
        terminal::block_on(download::copy(&url, &self.trust, authorization, target)).map(|()| None)
    }

    /// Sends a log to object storage. That of a server is first downloaded to a temporary
    /// directory.
    fn send(&self, bucket: &Bucket) -> Result<(), Failure> {
        let url = match Location::of(&self.source) {
            Location::Directory(dir) => return upload::upload(dir, Lineage::Log, bucket),
            Location::Server(url) => url,
        };
        let failed =
            |error| Failure::general(format!("{} (TMPDIR): {error}", env::temp_dir().display()));
        let workspace = Workspace::temporary("backup").map_err(failed)?;
        let copy = workspace.path().join("log");
        let lineage = self.nats.of(&self.source).map_or(Lineage::Log, |_| Lineage::Snapshots);
        let incomplete = self.fetch(url, &copy)?;
        upload::upload(&copy, lineage, bucket)?;
        incomplete.map_or(Ok(()), Err)
    }
}

/// Returns the data directory that contains a target, which is a path or a `file://` URL. It is
/// recognized by its files, because the source of a backup may be a URL.
fn data_directory_around(target: &Path) -> Option<PathBuf> {
    let url = target.to_str().and_then(|target| Url::parse(target).ok());
    let target = match url.filter(Url::has_authority) {
        Some(url) if url.scheme() == "file" => url.to_file_path().ok()?,
        Some(_) => return None,
        None => path::absolute(target).ok()?,
    };
    // The target and its parents may not exist yet.
    let existing = target.ancestors().skip(1).find_map(|dir| fs::canonicalize(dir).ok())?;
    existing.ancestors().find(|dir| matches!(check_format(dir), Ok(Some(_)))).map(Path::to_owned)
}
