//! `log export`: writes streams to the output, and prints a summary.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use bytesize::ByteSize;
use clap::Args;
use streamkeeper_storage::durable::{self, Draft};
use streamkeeper_storage_log::{ExportError, ExportReport, ExportSelection};

use super::{Location, ONLY_FOR_CLUSTERS, ended, refused, remote_export};
use crate::cluster::{self, NatsFlags};
use crate::fork_sources::outside_sources;
use crate::progress;
use crate::remote::connection::{AT_ONCE, Access};
use crate::remote::name::bounded_prefix;
use crate::terminal;
use crate::terminal::exit::Failure;
use crate::terminal::notes::{counted, for_shell, note};

/// Export the streams of a data directory or a server as JSON lines
///
/// An export of a directory is complete: messages (base64), producers, TTL, closure and forks. A
/// damaged log is not exported; see `log check`.
///
/// An export of a URL contains what any client can read: data, content type, TTL, retention and
/// closure. Forks become independent streams, and producers and offsets start again. Reading
/// restarts the TTL of a stream. The server must support listing.
///
/// An export of nats://HOST is as complete as that of a directory. The cluster may be running: the
/// export has everything that was acknowledged before it began.
///
/// The last line contains a checksum, which detects truncated files.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Data directory of a stopped server, URL of a running server, such as http://localhost:4437,
    /// or URLs of NATS
    #[arg(value_name = "DIR|URL")]
    source: PathBuf,

    /// Only export the streams below a prefix such as users/ada/. For all names that begin with a
    /// text, add a star: 'logs-*'
    ///
    /// An export of a directory or a cluster refuses a fork that inherits from a stream without the
    /// prefix. Export it from a URL, where it becomes an independent stream, or add --with-sources.
    #[arg(long, value_name = "PREFIX")]
    prefix: Option<String>,

    /// For a directory or a cluster: also export the sources of forks that lack the prefix, with
    /// all their messages, even those that the forks cannot read
    #[arg(long, requires = "prefix")]
    with_sources: bool,

    /// Output: a new file, which only you can read, a device, a FIFO, or - for standard output
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    output: PathBuf,

    /// Replace an existing file
    #[arg(long)]
    force: bool,

    /// For a cluster: also write the keys that sign its webhooks to this new file
    #[arg(long, value_name = "FILE")]
    webhook_keys: Option<PathBuf>,

    #[command(flatten)]
    access: Access,

    #[command(flatten)]
    nats: NatsFlags,
}

impl Export {
    /// Exports to a file, a device, a FIFO or standard output. A file is only created if the export
    /// succeeds.
    pub(crate) fn run(self) -> ExitCode {
        ended(self.export())
    }

    fn export(&self) -> Result<(), Failure> {
        let prefix = self.prefix.as_deref().map(bounded_prefix).transpose();
        let prefix =
            prefix.map_err(|failure| failure.then("To export all streams, omit --prefix"))?;
        // As in the path of a URL, a slash in front is not a part of the name.
        let prefix = prefix.as_deref().unwrap_or_default().trim_start_matches('/');
        // Never replaced, not even with `--force`: a file of this name may have the API keys.
        if let Some(keys) =
            self.webhook_keys.as_ref().filter(|it| it.exists() || **it == self.output)
        {
            return Err(Failure::usage(format!(
                "--webhook-keys {}: the file must not exist yet",
                keys.display()
            )));
        }
        let target = target(&self.output, self.force)?;
        if let (Target::File(path), Location::Directory(dir)) =
            (&target, Location::of(&self.source))
            && is_inside(path, dir)
        {
            let path = path.display();
            let dir = dir.display();
            return Err(Failure::general(format!(
                "cannot write to {path}: it is in {dir}, which is exported"
            )));
        }
        let ExportReport { streams, bytes, ancestors } = match target {
            Target::Stdout => self.write(prefix, &mut BufWriter::new(io::stdout().lock()))?,
            Target::Special(file) => self.write(prefix, &mut BufWriter::new(file))?,
            Target::File(path) => self.write_file(prefix, &path)?,
        };
        // To standard error, because standard output may be the export.
        let streams = counted(streams, "stream");
        note(format_args!("exported {streams}, {} of messages", ByteSize::b(bytes)));
        for ancestor in ancestors {
            note(format_args!(
                "included with all its messages, because forks inherit from it: `{ancestor}`"
            ));
        }
        Ok(())
    }

    fn write_file(&self, prefix: &str, path: &Path) -> Result<ExportReport, Failure> {
        let with_name = |error: io::Error| {
            Failure::general(format!("cannot write {}: {error}", durable::partial(path).display()))
        };
        let (draft, file) = Draft::file(path, durable::PRIVATE).map_err(with_name)?;
        let mut file = BufWriter::new(file);
        let summary = self.write(prefix, &mut file)?;
        file.flush().map_err(with_name)?;
        draft.finish().map_err(with_name)?;
        Ok(summary)
    }

    fn write(&self, prefix: &str, output: &mut impl Write) -> Result<ExportReport, Failure> {
        let mut output = NamedOutput { output, name: self.output.display().to_string() };
        let selection = ExportSelection { prefix, with_sources: self.with_sources };
        match (self.nats.of(&self.source), Location::of(&self.source)) {
            (Some(nats), _) => {
                let keys = self.webhook_keys.as_deref();
                terminal::block_on(cluster::export(&nats, selection, keys, &mut output))
            }
            _ if self.webhook_keys.is_some() => Err(Failure::usage(ONLY_FOR_CLUSTERS)),
            (_, Location::Directory(dir)) => write_log(dir, selection, &mut output),
            _ if self.with_sources => Err(Failure::usage(
                "--with-sources is only for a directory or a cluster: in an export of a URL, forks \
                 become independent streams",
            )),
            (_, Location::Server(url)) => terminal::block_on(async {
                let client = self.access.concurrent(&self.access.client(url)?, AT_ONCE)?;
                remote_export::write(&client, prefix, &mut output).await
            }),
        }
    }
}

fn write_log(
    dir: &Path,
    selection: ExportSelection<'_>,
    output: &mut impl Write,
) -> Result<ExportReport, Failure> {
    let bar = progress::bytes();
    let mut show = |done, total| progress::show(&bar, done, total);
    let done = streamkeeper_storage_log::export(dir, selection, output, &mut show);
    bar.finish_and_clear();
    match done {
        Ok(report) => Ok(report),
        Err(ExportError::Open(error)) if !dir.exists() => {
            let name = dir.to_string_lossy();
            let prefix = format!("{name}*");
            let prefix = for_shell(&prefix);
            let name = for_shell(&name);
            Err(Failure::general(refused(dir, &error)).then(format!(
                "The source is a data directory or a URL. For streams of a running server, use \
                 `streamkeeper log export http://localhost:4437 --prefix {prefix}`; `streamkeeper read {name}` prints the data of one"
            )))
        }
        Err(ExportError::Open(error)) => Err(Failure::general(refused(dir, &error))),
        Err(ExportError::Write(error)) => Err(error.into()),
        Err(error @ ExportError::OutsideSources { .. }) => Err(outside_sources(&error)),
        Err(error) => Err(Failure::general(format!("{}: {error}", dir.display()))),
    }
}

/// A writer that adds the name of the output to its errors.
struct NamedOutput<'a, W> {
    output: &'a mut W,
    name: String,
}

impl<W> NamedOutput<'_, W> {
    fn with_name(&self, error: io::Error) -> io::Error {
        let message = format!("cannot write to {}: {error}", self.name);
        io::Error::new(error.kind(), message)
    }
}

impl<W: Write> Write for NamedOutput<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.output.write(bytes);
        written.map_err(|error| self.with_name(error))
    }

    fn flush(&mut self) -> io::Result<()> {
        let flushed = self.output.flush();
        flushed.map_err(|error| self.with_name(error))
    }
}

/// The kind of the output.
enum Target {
    Stdout,
    /// A special file, which is written to but never replaced.
    Special(File),
    /// The path of a regular file or of a new file, with symbolic links resolved.
    File(PathBuf),
}

fn target(output: &Path, force: bool) -> Result<Target, Failure> {
    if output == Path::new("-") {
        return Ok(Target::Stdout);
    }
    let shown = output.display();
    let cannot = |error: io::Error| Failure::general(format!("cannot write to {shown}: {error}"));
    // `/dev/stdout` may refer to a regular file, which is already open.
    let is_open = ["/dev", "/proc"].iter().any(|dir| output.starts_with(dir));
    match fs::metadata(output) {
        Ok(found) if found.is_dir() => {
            Err(Failure::general(format!("cannot write to {shown}: it is a directory")))
        }
        Ok(found) if !found.is_file() || is_open => {
            let file = OpenOptions::new().write(true).open(output);
            file.map(Target::Special).map_err(cannot)
        }
        Ok(_) if !force => {
            Err(Failure::general(format!("{shown} exists already; --force replaces it")))
        }
        Ok(_) => fs::canonicalize(output).map(Target::File).map_err(cannot),
        Err(error) if error.kind() == ErrorKind::NotFound => free_name(output).map_err(cannot),
        Err(error) => Err(cannot(error)),
    }
}

/// Returns the path of a new file. If `output` is a chain of symbolic links without a target, the
/// file is created as their target.
fn free_name(output: &Path) -> io::Result<Target> {
    let mut path = output.to_owned();
    // Circular links have already caused an error.
    while let Ok(link) = fs::read_link(&path) {
        path = path.parent().unwrap_or(Path::new("")).join(link);
    }
    Ok(Target::File(path))
}

/// Whether a file is in a directory, or would be created in it.
fn is_inside(file: &Path, dir: &Path) -> bool {
    let parent = file.parent().filter(|parent| !parent.as_os_str().is_empty());
    let parent = fs::canonicalize(parent.unwrap_or(Path::new(".")));
    parent.ok().zip(fs::canonicalize(dir).ok()).is_some_and(|(parent, dir)| parent.starts_with(dir))
}
