//! `streamkeeper probe`: the probes of the Helm chart, and the health check of the image, which has
//! no shell.
//!
//! `/readyz` fails if writes fail, which is right if another node can take them. The chart has only
//! one server, so that would also stop the reads and the deletions that free a full disk.

use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use futures::TryStreamExt;
use http::Request;
use serde::Deserialize;
use tokio::time::timeout;

use crate::remote::address::admin_base;
use crate::remote::explain::cause;
use crate::remote::trust::Trust;
use crate::terminal::exit::Failure;

/// The only reason for unreadiness that a restart can fix. After `storage_gone`, a restart would
/// begin an empty log, and after `storage_fenced` it could take the archive from its new owner.
const NEEDS_RESTART: &str = "storage_failed";

/// Reasons for unreadiness with which a server still serves reads, so clients should reach it.
const STILL_SERVING: [&str; 4] = [NEEDS_RESTART, "storage_full", "storage_shortage", "overloaded"];

/// Time limit for the response. Kubernetes must allow more, because its own timeout is a failure.
const TIMEOUT: Duration = Duration::from_secs(4);

/// Answer a probe of Kubernetes or Docker for a single server. Exits with 1 if the probe fails
#[derive(Debug, Args)]
pub(crate) struct Probe {
    /// The question of the probe
    kind: ProbeKind,

    /// Address of the server's --admin-listen
    url: String,

    /// The server has completed its start, so `live` also fails if it does not respond
    #[arg(long)]
    started: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ProbeKind {
    /// Whether clients should reach the server
    Ready,
    /// Whether the server can continue without a restart
    Live,
    /// Whether the server is both ready and live, for Docker's single health check
    Healthy,
}

/// The body of `/readyz`.
#[derive(Deserialize)]
struct HealthReport {
    reasons: Vec<Reason>,
}

#[derive(Deserialize)]
struct Reason {
    code: String,
    detail: String,
}

impl Reason {
    fn stops_reads(&self) -> bool {
        !STILL_SERVING.contains(&self.code.as_str())
    }

    fn needs_restart(&self) -> bool {
        self.code == NEEDS_RESTART
    }
}

impl Probe {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let url = format!("{}/readyz", admin_base(&self.url));
        let silent = || Failure::general("no response within 4 s");
        let reasons = match timeout(TIMEOUT, reasons(&url)).await {
            Ok(reasons) => reasons,
            Err(_) if self.started => return Err(silent().after(&url)),
            Err(_) => Err(silent()),
        };
        let failure = match self.kind {
            ProbeKind::Ready => reasons
                .map_err(|failure| failure.after(&url))?
                .into_iter()
                .find(Reason::stops_reads),
            // Swarm restarts an unhealthy container, which cures a failed storage.
            ProbeKind::Healthy => {
                let mut reasons = reasons.map_err(|failure| failure.after(&url))?.into_iter();
                reasons.find(|reason| reason.stops_reads() || reason.needs_restart())
            }
            // A server does not respond while it restores its archive, which can take hours.
            ProbeKind::Live => reasons.unwrap_or_default().into_iter().find(Reason::needs_restart),
        };
        match failure {
            Some(Reason { code, detail }) => Err(Failure::general(format!("{code}: {detail}"))),
            None => Ok(()),
        }
    }
}

/// Asks a server why it is not ready.
async fn reasons(url: &str) -> Result<Vec<Reason>, Failure> {
    let failed = |error| Failure::general(cause(&error));
    let request = Request::get(url).body(Bytes::new()).map_err(Failure::usage)?;
    let response = Trust::default().transport(url)?.send(request).await.map_err(failed)?;
    let chunks: Vec<Bytes> = response.into_body().try_collect().await.map_err(failed)?;
    let report: HealthReport = serde_json::from_slice(&chunks.concat()).map_err(|error| {
        Failure::general(format!("the response is not a health report: {error}"))
    })?;
    Ok(report.reasons)
}
