//! `streamkeeper doctor`: checks a data directory or a server for common problems.

use std::fs::{self, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use bytesize::ByteSize;
use clap::Args;
use streamkeeper_server::config::path::written;
use streamkeeper_server::descriptors;
use streamkeeper_server::{Clock, SystemClock, Timestamp};
use tokio::time::Instant;

use crate::findings::{Findings, Severity};
use crate::verbs::address::has_port;
use crate::verbs::server::current_url;

/// Check a data directory or a running server
///
/// For a directory it reports the file system, its free space, and the duration of a sync; for a
/// server, whether it is ready and why not. The only change is a temporary file, which is removed
/// again.
///
/// Exit status: 0 if nothing is wrong, 1 otherwise.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// A data directory, or the http URL of a server (that of --admin-listen, if clients speak TLS
    /// with it). Default: the server of STREAM_URL or of the current context, or
    /// http://localhost:4437
    #[arg(value_name = "DIR or URL")]
    target: Option<String>,
}

/// Number of syncs that are measured.
const SYNCS: usize = 50;

/// Free bytes below which a disk counts as nearly full.
const LEAST_FREE: u64 = 1 << 30;

/// Duration above which a sync counts as slow: each durable append waits for one.
const SLOW_SYNC: Duration = Duration::from_millis(20);

/// Limit of descriptors below which a server can have few connections only.
const LEAST_DESCRIPTORS: u64 = 4096;

/// The start of 2026. A clock that shows an earlier time was never set.
const BUILT: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// Time limit for a response.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum bytes that are read of a response.
const MOST_READ: u64 = 64 << 10;

/// Maximum length of a response that is shown.
const MAX_SHOWN_CHARS: usize = 200;

impl Doctor {
    pub(crate) fn run(&self) -> ExitCode {
        let given = match self.target.clone().map_or_else(current_url, Ok) {
            Ok(given) => given,
            Err(failure) => return failure.report(),
        };
        let mut findings = Findings::new();
        let version = env!("CARGO_PKG_VERSION");
        findings.report(Severity::Ok, &format!("version: streamkeeper {version}"));
        let is_server = has_port(&given) && !Path::new(&given).exists();
        let target = given.strip_prefix("http://");
        match target.or(Some(given.as_str()).filter(|_| is_server)) {
            Some(rest) => server(&mut findings, rest.split('/').next().unwrap_or_default()),
            None if given.contains("://") => {
                let text = "only http is spoken here: give the address of --admin-listen";
                findings.report(Severity::Error, text);
            }
            None => {
                machine(&mut findings);
                match written(given.as_ref()) {
                    Ok(dir) => directory(&mut findings, &dir),
                    Err(error) => findings.report(Severity::Error, &format!("{given}: {error}")),
                }
            }
        }
        if findings.is_fine() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }
}

fn machine(findings: &mut Findings) {
    let limit = descriptors::raise_limit();
    let connections = descriptors::connections_within(limit);
    let severity = if limit < LEAST_DESCRIPTORS { Severity::Warning } else { Severity::Ok };
    findings.report(severity, &format!("descriptors: {limit}, which is {connections} connections"));
    let now = SystemClock.now();
    let severity = if now < BUILT { Severity::Error } else { Severity::Ok };
    findings.report(severity, &format!("clock: {}", now.to_rfc3339()));
}

fn directory(findings: &mut Findings, dir: &Path) {
    let shown = dir.display();
    match fs::metadata(dir) {
        Ok(found) if found.is_dir() => {}
        Ok(_) => return findings.report(Severity::Error, &format!("{shown}: not a directory")),
        Err(error) => return findings.report(Severity::Error, &format!("{shown}: {error}")),
    }
    match streamkeeper_storage_log::check_format(dir) {
        Ok(None) => {}
        Ok(Some(version)) => {
            findings.report(Severity::Ok, &format!("format: streamkeeper-log {version}"));
        }
        // Nothing is written to a directory of a newer version, not even to measure a sync.
        Err(error) => return findings.report(Severity::Error, &error.to_string()),
    }
    match rustix::fs::statvfs(dir) {
        Ok(found) => {
            let free = found.f_bavail.saturating_mul(found.f_frsize);
            let size = found.f_blocks.saturating_mul(found.f_frsize);
            let severity = if free < LEAST_FREE { Severity::Warning } else { Severity::Ok };
            let (free, size) = (ByteSize(free), ByteSize(size));
            findings.report(severity, &format!("space: {free} free of {size}"));
        }
        Err(error) => findings.report(Severity::Error, &format!("space: {error}")),
    }
    let (severity, text) = file_system(dir);
    findings.report(severity, &format!("file system: {text}"));
    match sync_times(dir) {
        Ok((median, longest)) => {
            let severity = if median > SLOW_SYNC { Severity::Warning } else { Severity::Ok };
            findings.report(
                severity,
                &format!("sync of 4 KiB: {median:.1?} (median), {longest:.1?} (longest)"),
            );
        }
        Err(error) => {
            findings.report(Severity::Error, &format!("{shown}: cannot be written: {error}"))
        }
    }
}

/// The type of the file system and its known problems. The longest matching mount point determines
/// it.
fn file_system(dir: &Path) -> (Severity, String) {
    let mounts = fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let dir = fs::canonicalize(dir).unwrap_or_else(|_| dir.to_owned());
    let mounted = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ').skip(1);
        // The file writes spaces in names as octal escapes.
        let point = PathBuf::from(words.next()?.replace("\\040", " "));
        let kind = words.next()?;
        dir.starts_with(&point).then_some((point.as_os_str().len(), kind))
    });
    // Of two mounts at one point, the later hides the earlier.
    match mounted.max_by_key(|(length, _)| *length).map(|(_, kind)| kind) {
        None => (Severity::Warning, "not known".to_owned()),
        Some(kind @ ("tmpfs" | "ramfs")) => (
            Severity::Warning,
            format!("{kind}, which is memory: a restart of the machine loses it"),
        ),
        Some(kind @ ("btrfs" | "zfs")) => {
            (Severity::Warning, format!("{kind} copies on write: use --journal-ahead 0"))
        }
        Some(kind) if kind.starts_with("nfs") || kind.starts_with("cifs") || kind == "fuse" => (
            Severity::Warning,
            format!(
                "{kind}, which is a network: its syncs and locks may not hold what they promise"
            ),
        ),
        Some(kind) => (Severity::Ok, kind.to_owned()),
    }
}

/// The median and the maximum time to sync 4 KiB to disk.
fn sync_times(dir: &Path) -> io::Result<(Duration, Duration)> {
    let path = dir.join(format!(".doctor-{}", std::process::id()));
    let mut file = OpenOptions::new().write(true).create_new(true).open(&path)?;
    let measured = (0..SYNCS).map(|_| {
        let begun = Instant::now();
        file.write_all(&[0; 4096])?;
        file.sync_data()?;
        Ok(begun.elapsed())
    });
    let measured: io::Result<Vec<Duration>> = measured.collect();
    fs::remove_file(&path)?;
    let mut times = measured?;
    times.sort_unstable();
    Ok((times[SYNCS / 2], times[SYNCS - 1]))
}

fn server(findings: &mut Findings, authority: &str) {
    for path in ["/healthz", "/readyz"] {
        match ask(authority, path) {
            Ok((200, body)) => findings.report(Severity::Ok, &format!("{path}: {}", body.trim())),
            Ok((status, body)) => {
                let body = body.trim().chars().filter(|c| !c.is_control());
                let body: String = body.take(MAX_SHOWN_CHARS).collect();
                let body = if body.starts_with('<') { "with a web page" } else { &body };
                findings.report(Severity::Error, &format!("{path}: {status} {body}"));
            }
            Err(error) => {
                let authority = authority.escape_debug();
                findings.report(Severity::Error, &format!("{path}: http://{authority}: {error}"));
                if error.kind() == io::ErrorKind::ConnectionRefused {
                    // The other path would be refused, too.
                    return findings.report(Severity::Error, NO_SERVER);
                }
            }
        }
    }
}

/// The next step if nothing listens at an address.
const NO_SERVER: &str = "no server runs at this address: `streamkeeper serve` starts one";

/// Sends a GET request, and returns the status and the body of the response.
fn ask(authority: &str, path: &str) -> io::Result<(u16, String)> {
    // An IPv6 address has colons within its brackets.
    let has_port = authority.rsplit(']').next().is_some_and(|rest| rest.contains(':'));
    let with_port = if has_port { authority.to_owned() } else { format!("{authority}:80") };
    let address = with_port.to_socket_addrs()?.next().ok_or(io::ErrorKind::AddrNotAvailable)?;
    let mut socket = TcpStream::connect_timeout(&address, TIMEOUT)?;
    socket.set_read_timeout(Some(TIMEOUT))?;
    socket.set_write_timeout(Some(TIMEOUT))?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {authority}\r\nConnection: close\r\n\r\n");
    socket.write_all(request.as_bytes())?;
    let mut answer = Vec::new();
    socket.take(MOST_READ).read_to_end(&mut answer)?;
    let answer = String::from_utf8_lossy(&answer).into_owned();
    let parsed = answer.split_once("\r\n\r\n").and_then(|(head, body)| {
        let status = head.strip_prefix("HTTP/1.")?.split(' ').nth(1)?;
        Some((status.parse().ok()?, body.to_owned()))
    });
    parsed.ok_or_else(|| io::Error::other("the response is not HTTP"))
}
