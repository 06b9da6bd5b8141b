//! `streamkeeper serve`, and `streamkeeper` alone: runs the server.

mod ownership;

use std::io::ErrorKind;
use std::process::ExitCode;
use std::time::Duration;

use streamkeeper_server::config::Settings;
use streamkeeper_server::{RunError, ServerConfig, ServerStartError, logging};
use streamkeeper_storage_log::OpenError;

use crate::log::holder;
use crate::terminal::exit::Failure;
use crate::{allocator, invocation};

/// Time limit for blocking work of other tasks after the server has stopped.
const LINGER: Duration = Duration::from_millis(500);

pub(crate) fn run(settings: Settings, warnings: &[String]) -> ExitCode {
    let _log = logging::start(&settings.config.logging);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    allocator::fit(settings.config.limits.memory);
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::general(error).report(),
    };
    let config = settings.config.clone();
    let ended = runtime.block_on(async {
        tokio::select! {
            ended = streamkeeper_server::run(settings, invocation::settings) => ended,
            never = allocator::return_free_memory() => match never {},
        }
    });
    // Dropping the runtime would wait for blocking work without a time limit.
    runtime.shutdown_timeout(LINGER);
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => explained(&error, &config).report(),
    }
}

/// Adds the next step to the errors of a second server on the same machine, of a read-only data
/// directory, and of files that belong to another user.
fn explained(error: &RunError, config: &ServerConfig) -> Failure {
    match error {
        RunError::Start(ServerStartError::Storage { dir, source: OpenError::InUse }) => {
            let shown = dir.display();
            let holder = holder::name(dir);
            Failure::general(format!(
                "the data directory {shown} is in use by {holder}. To run a second server, give it its own directory and port: --data-dir DIR --listen 127.0.0.1:4440"
            ))
        }
        RunError::Start(ServerStartError::Storage { source: OpenError::Io(cause), .. })
            if cause.kind() == ErrorKind::ReadOnlyFilesystem =>
        {
            Failure::general(error).then(
                "Make it writable, or choose another --data-dir. The systemd service can write \
                 only below /var/lib/streamkeeper, so mount a data disk there",
            )
        }
        RunError::Start(ServerStartError::Listen { flag, source, .. })
            if source.kind() == ErrorKind::AddrInUse =>
        {
            let next = format!("Choose another port with {flag}; 127.0.0.1:0 selects a free one");
            Failure::general(error).then(next)
        }
        _ => match ownership::remedy(&error.to_string(), config) {
            Some(remedy) => Failure::general(error).then(remedy),
            None => Failure::general(error),
        },
    }
}
