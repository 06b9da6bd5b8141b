//! `streamkeeper doctor`: checks a data directory or a server for common problems.

mod subscriptions;

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use bytes::Bytes;
use bytesize::ByteSize;
use clap::Args;
use futures::TryStreamExt;
use http::Request;
use serde_json::Value;
use streamkeeper_client::transport::{Transport, TransportError};
use streamkeeper_server::config::path::written;
use streamkeeper_server::descriptors;
use streamkeeper_server::{Clock, SystemClock, Timestamp};
use tokio::time::{Instant, timeout};

use crate::findings::{Findings, Severity};
use crate::platform;
use crate::remote::address::{has_port, with_scheme};
use crate::remote::connection::Access;
use crate::remote::explain::{CERTIFICATE_HINT, cause};
use crate::remote::server::current_url;
use crate::remote::trust::Trust;
use crate::terminal::block_on;
use crate::terminal::exit::Failure;

/// Check a data directory or a running server
///
/// For a directory, it reports the file system, the free space and the sync time, using a temporary
/// file. For a server, it reports whether the server is ready, and if not, why. It also names
/// the subscriptions whose work has waited too long, as far as your token may read them.
///
/// Exit status: 0 if nothing is wrong, 1 otherwise.
#[derive(Debug, Args)]
pub(crate) struct Doctor {
    /// A data directory, or the URL of a server. Default: the server of STREAM_URL or of the
    /// current context, or http://localhost:4437
    #[arg(value_name = "DIR or URL")]
    target: Option<String>,

    /// Time for which a pending stream of a subscription may wait without a warning
    #[arg(long, value_name = "TIME", default_value = "15m")]
    max_wait: humantime::Duration,

    /// File with the token for listing subscriptions. Default: STREAM_AUTH, or that of the context
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,

    #[command(flatten)]
    trust: Trust,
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
const MOST_READ: usize = 64 << 10;

/// Maximum length of a response that is shown.
const MAX_SHOWN_CHARS: usize = 200;

/// The next step if nothing listens at an address.
const NO_SERVER: &str = "No server runs at this address: `streamkeeper serve` starts one";

/// The next step if a health route does not exist.
const NOT_PASSED_ON: &str = "If a proxy passes on only the streams, use the server's own address, or that of --admin-listen";

impl Doctor {
    pub(crate) fn run(&self) -> ExitCode {
        let given = match self.target.clone().map_or_else(current_url, Ok) {
            Ok(given) => given,
            Err(failure) => return failure.report(),
        };
        let mut findings = Findings::new();
        let version = env!("CARGO_PKG_VERSION");
        findings.report(Severity::Ok, &format!("version: streamkeeper {version} (this command)"));
        if given.contains("://") || has_port(&given) && !Path::new(&given).exists() {
            if let Err(failure) = block_on(self.server(&mut findings, &with_scheme(&given))) {
                findings.report(Severity::Error, &failure.to_string());
            }
        } else {
            machine(&mut findings);
            match written(given.as_ref()) {
                Ok(dir) => directory(&mut findings, &dir),
                Err(error) => findings.report(Severity::Error, &format!("{given}: {error}")),
            }
        }
        if findings.is_fine() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    async fn server(&self, findings: &mut Findings, url: &str) -> Result<(), Failure> {
        let origin = url.split('/').take(3).collect::<Vec<_>>().join("/");
        let transport = self.trust.transport(&origin)?;
        for path in ["/healthz", "/readyz"] {
            let url = format!("{origin}{path}");
            let asked = timeout(TIMEOUT, ask(&*transport, &url)).await;
            let asked = asked.unwrap_or_else(|_| Err(Failure::general("no answer within 3 s")));
            // The other path would fail, too.
            let (status, body) = asked.map_err(|failure| failure.after(url.escape_debug()))?;
            // Some proxies answer like this for paths that they do not know.
            let is_empty = body.is_empty();
            let is_of_portal = path == "/readyz" && !body.contains("\"reasons\"");
            let summary = without_warnings(&body);
            let shown = summary.trim().chars().filter(|c| !c.is_control());
            let shown = match status {
                200 if is_empty => format!("200 without a body. {NOT_PASSED_ON}"),
                200 if is_of_portal => format!("200 without a health report. {NOT_PASSED_ON}"),
                200 => shown.collect(),
                404 => format!("404. {NOT_PASSED_ON}"),
                _ if body.trim().starts_with('<') => format!("{status} with a web page"),
                _ => format!("{status} {}", shown.take(MAX_SHOWN_CHARS).collect::<String>()),
            };
            let is_healthy = status == 200 && !is_empty && !is_of_portal;
            let severity = if is_healthy { Severity::Ok } else { Severity::Error };
            findings.report(severity, &format!("{path}: {shown}"));
            // Both routes have the same warnings.
            if path == "/readyz" {
                report_warnings(findings, &body);
            }
        }
        if findings.is_fine() {
            match Access::new(self.token_file.clone(), self.trust.clone()).client(url) {
                Ok(client) => subscriptions::check(findings, &client, *self.max_wait).await,
                Err(failure) => subscriptions::not_checked(findings, &failure),
            }
        }
        Ok(())
    }
}

/// The response of a health check without its warnings, each of which has a line of its own.
fn without_warnings(body: &str) -> String {
    let health: Value = serde_json::from_str(body).unwrap_or_default();
    if health["warnings"].as_array().is_none_or(Vec::is_empty) {
        return body.to_owned();
    }
    format!(r#"{{"status":{},"reasons":{}}}"#, health["status"], health["reasons"])
}

/// Reports the warnings in the response of a health check, such as that of quarantined streams.
fn report_warnings(findings: &mut Findings, body: &str) {
    let health: Value = serde_json::from_str(body).unwrap_or_default();
    for warning in health["warnings"].as_array().into_iter().flatten() {
        let [code, detail] =
            ["code", "detail"].map(|key| warning[key].as_str().unwrap_or_default());
        let text = format!("{code}: {detail}").replace(char::is_control, " ");
        findings.report(Severity::Warning, &text);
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
            let free = ByteSize(free);
            let size = ByteSize(size);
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

/// The type of the file system and its known problems.
fn file_system(dir: &Path) -> (Severity, String) {
    match platform::file_system(dir).as_deref() {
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
    // The file has no name, so even a kill leaves nothing behind.
    let mut file = tempfile::tempfile_in(dir)?;
    let measured = (0..SYNCS).map(|_| {
        let begun = Instant::now();
        file.write_all(&[0; 4096])?;
        file.sync_data()?;
        Ok(begun.elapsed())
    });
    let mut times = measured.collect::<io::Result<Vec<Duration>>>()?;
    times.sort_unstable();
    Ok((times[SYNCS / 2], times[SYNCS - 1]))
}

/// Sends a GET request, and returns the status and the start of the body.
async fn ask(transport: &dyn Transport, url: &str) -> Result<(u16, String), Failure> {
    let failed = |error: TransportError| {
        let cause = cause(&error);
        let next = match error.is_misunderstanding() {
            true if error.is_about_certificate() => CERTIFICATE_HINT,
            false if cause.contains("refused") => NO_SERVER,
            _ => "",
        };
        Failure::general(cause).then(next)
    };
    let request = Request::get(url).body(Bytes::new()).map_err(Failure::general)?;
    let (head, mut chunks) = transport.send(request).await.map_err(failed)?.into_parts();
    let mut body = Vec::new();
    while body.len() < MOST_READ
        && let Some(chunk) = chunks.try_next().await.map_err(failed)?
    {
        body.extend(chunk);
    }
    Ok((head.status.as_u16(), String::from_utf8_lossy(&body).into_owned()))
}
