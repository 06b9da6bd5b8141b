//! `log import`: reads streams from the input, and prints a summary.

use std::fs::File;
use std::io::{self, BufRead, Seek, Write};
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use bytesize::ByteSize;
use clap::Args;
use streamkeeper_server::config::NatsConfig;
use streamkeeper_storage_log::lines::OF_SERVER;
use streamkeeper_storage_log::{ImportError, ImportPhase, ImportReport};

use super::text;
use super::{Location, ONLY_FOR_CLUSTERS, ended, refused, remote_import};
use crate::cluster::{self, NatsFlags};
use crate::progress;
use crate::remote::connection::{AT_ONCE, Access};
use crate::terminal;
use crate::terminal::exit::Failure;
use crate::terminal::notes::{counted, note};

/// Create a log from an export, or write its streams to a server
///
/// An import into a directory is atomic: the log is written to DIR.importing (or to DIR/importing,
/// if DIR exists), checked, and then moved to DIR. It needs an export of a directory.
///
/// An import into a URL creates each stream and writes its data exactly once. Existing streams are
/// not changed, but after a lost response, an empty one with the same settings counts as new. The
/// whole file is checked before anything is written. It needs an export of a URL, or of a directory
/// without forks. It assigns new offsets, and omits erased JSON messages. Unless a stream is JSON,
/// it joins the messages into larger ones.
///
/// If the connection is lost, repeat the command, for a URL with --replace. Input from a pipe needs
/// room for a copy in TMPDIR.
///
/// An import into nats://HOST fills an empty cluster whose nodes are stopped, and keeps offsets,
/// producers, forks and subscriptions. No node starts until it is complete; repeat it if it was
/// interrupted. It needs an export of a directory or of a cluster, without damaged streams. A
/// repeated import starts over, with the first attempt's number of shards.
///
/// With --replace, existing streams are deleted only after the server has accepted a trial copy of
/// each replacement. Streams with forks are not replaced.
///
/// The check for forks needs read permission, and a Streamkeeper server. The trial copy of NAME is
/// NAME/streamkeeper-import.tmp. It needs disk space, and readers of a prefix may see it. The
/// patterns of Streamkeeper's subscriptions never match it.
///
/// The import refuses a file that is truncated, damaged, or in a newer format.
#[derive(Debug, Args)]
pub(crate) struct Import {
    /// File from `export`, or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,

    /// Directory of the log, URL of a server, such as http://localhost:4437, or URLs of NATS. The
    /// directory is created if necessary. An existing one must be empty, except for lost+found
    #[arg(value_name = "DIR|URL")]
    target: PathBuf,

    /// Replace existing data. A log in DIR is moved to DIR.replaced-1 (or -2, ...; if DIR is a
    /// mount point, to DIR/replaced-1). On a server, existing streams are deleted and created again
    #[arg(long)]
    replace: bool,

    /// For a cluster: file with the keys that sign its webhooks, such as DIR/keys/webhook-keys.json
    #[arg(long, value_name = "FILE")]
    webhook_keys: Option<PathBuf>,

    #[command(flatten)]
    access: Access,

    #[command(flatten)]
    nats: NatsFlags,
}

impl Import {
    /// Imports from a file or from standard input.
    pub(crate) fn run(self) -> ExitCode {
        ended(match (self.nats.of(&self.target), Location::of(&self.target)) {
            (Some(_), _) if self.replace => Err(Failure::usage(
                "--replace does not work with a cluster: import under another --cluster-name",
            )),
            (Some(nats), _) => self.to_cluster(&nats),
            _ if self.webhook_keys.is_some() => Err(Failure::usage(ONLY_FOR_CLUSTERS)),
            (_, Location::Directory(dir)) => self.to_directory(dir),
            (_, Location::Server(url)) => self.to_server(url),
        })
    }

    fn to_cluster(&self, nats: &NatsConfig) -> Result<(), Failure> {
        let file = self.open_seekable()?;
        let input = || (&file).rewind().map(|()| text::of(&file));
        let import = cluster::import(nats, self.webhook_keys.as_deref(), &self.file, input);
        let ImportReport { streams, bytes, .. } = terminal::block_on(import)?;
        let streams = counted(streams, "stream");
        let bytes = ByteSize::b(bytes);
        let name = &nats.cluster_name;
        note(format_args!("imported {streams}, {bytes} of messages, into cluster {name}"));
        Ok(())
    }

    /// Opens the export so that it can be read several times, which a pipe does not allow.
    fn open_seekable(&self) -> Result<File, Failure> {
        let mut file = self.open()?;
        if file.metadata()?.is_dir() {
            let name = self.file.display();
            return Err(Failure::usage(format!(
                "{name} is a directory: make an export of it with `log export`"
            )));
        }
        if self.reads_stdin() || !file.metadata()?.is_file() {
            let copy = tempfile::tempfile()
                .and_then(|mut copy| io::copy(&mut file, &mut copy).map(|_| copy));
            file = copy.map_err(|error| {
                let from = self.file.display();
                let to = std::env::temp_dir();
                Failure::general(format!(
                    "cannot copy {from} to {} (TMPDIR): {error}",
                    to.display()
                ))
            })?;
        }
        Ok(file)
    }

    fn to_server(&self, url: &str) -> Result<(), Failure> {
        let (client, summary) = terminal::block_on(async {
            let client = self.access.concurrent(&self.access.client(url)?, AT_ONCE)?;
            let file = self.open_seekable()?;
            let summary = remote_import::write(&client, &self.file, &file, self.replace).await?;
            Ok((client, summary))
        })?;
        let streams = counted(summary.streams, "stream");
        let bytes = ByteSize::b(summary.bytes);
        note(format_args!("imported {streams}, {bytes} of messages, into {}", client.url()));
        Ok(())
    }

    fn to_directory(&self, dir: &Path) -> Result<(), Failure> {
        let mut input = text::of(self.open()?);
        let ImportReport { streams, bytes, replaced } = self.read(dir, &mut input)?;
        let shown = dir.display();
        let mut out = io::stdout().lock();
        let streams = counted(streams, "stream");
        writeln!(out, "imported {streams}, {} of messages, into {shown}", ByteSize::b(bytes))?;
        if let Some(replaced) = replaced {
            writeln!(out, "the log that was there is now {}", replaced.display())?;
        }
        Ok(())
    }

    fn reads_stdin(&self) -> bool {
        self.file == Path::new("-")
    }

    fn open(&self) -> Result<File, Failure> {
        let file = if self.reads_stdin() {
            io::stdin().as_fd().try_clone_to_owned().map(File::from)
        } else {
            File::open(&self.file)
        };
        file.map_err(|error| self.unreadable(&error))
    }

    fn unreadable(&self, error: &io::Error) -> Failure {
        Failure::general(format!("{}: {error}", self.file.display()))
    }

    fn read(&self, dir: &Path, input: &mut dyn BufRead) -> Result<ImportReport, Failure> {
        // Peeking at the buffer does not consume the line.
        let begin = input.fill_buf().map_err(|error| self.unreadable(&error))?;
        let of_server = format!("{{\"format\":\"{OF_SERVER}\"");
        if begin.starts_with(of_server.as_bytes()) {
            return Err(Failure::general(format!(
                "{}: this was exported from a URL, so it lacks the offsets and producers that a directory needs. Start a server on {} and import into its URL",
                self.file.display(),
                dir.display(),
            )));
        }
        let bar = progress::bytes();
        let mut check_bar = None;
        let mut show = |phase, (done, total)| {
            let bar = match phase {
                ImportPhase::Writing => &bar,
                ImportPhase::Checking => check_bar.get_or_insert_with(|| {
                    bar.finish_and_clear();
                    progress::labelled("checking")
                }),
            };
            progress::show(bar, done, total);
        };
        let done = streamkeeper_storage_log::import(input, dir, self.replace, &mut show);
        check_bar.unwrap_or(bar).finish_and_clear();
        done.map_err(|error| match error {
            ImportError::Open(error) => Failure::general(refused(dir, &error)),
            error @ (ImportError::Line { .. } | ImportError::Unsound(_) | ImportError::Read(_)) => {
                Failure::general(format!("{}: {error}", self.file.display()))
            }
            error @ ImportError::Write(_) => {
                Failure::general(format!("{}: {error}", dir.display()))
            }
            error => Failure::general(error),
        })
    }
}
