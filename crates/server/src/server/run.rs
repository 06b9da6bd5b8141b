//! Runs a server as the binary does: with signals, metrics, traces and messages to systemd.

use std::pin::pin;

use sd_notify::NotifyState;
use tokio::sync::oneshot;

use super::Server;
use crate::config::Settings;
use crate::error::{RunError, ServerStartError};
use crate::operators::shutdown::{INTERRUPTED, Signals};
use crate::telemetry::metrics::Exposition;
use crate::telemetry::otlp::Otlp;

/// Notifies systemd of the state of the process, if systemd has started it.
fn notify_systemd(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify systemd (NOTIFY_SOCKET)");
    }
}

/// Runs a server until SIGTERM or Ctrl-C, as the binary does. A second signal ends the process at
/// once. `source` reads its settings again, see [`Server::with_settings`].
///
/// # Errors
///
/// The server does not start, or ends by itself.
pub async fn run(
    settings: Settings,
    source: impl Fn() -> Result<Settings, String> + Send + Sync + 'static,
) -> Result<(), RunError> {
    let config = settings.config.clone();
    settings
        .warnings()
        .iter()
        .for_each(|warning| tracing::warn!(name: streamkeeper::server::SETTING_EVENT, "{warning}"));
    let mut signals = Signals::install().map_err(ServerStartError::Signals)?;
    let otlp = Otlp::from_environment();
    // Before anything is counted.
    let is_measured = config.connections.admin_listen.is_some() || otlp.has_metrics();
    let exposition = is_measured.then(|| Exposition::install(&otlp)).flatten();
    // A start can wait for an archive or a cluster without end. It may be interrupted anywhere.
    let mut needs_reload = false;
    let server = tokio::select! {
        biased;
        server = Server::open(&config, &settings.sources.rules) => server?,
        () = signals.stopped(|| needs_reload = true) => {
            tracing::info!("stopped before the start was complete");
            otlp.stop().await;
            return Ok(());
        }
    };
    let mut server = server.with_settings(settings, source);
    server.listeners.traces =
        otlp.traces(if config.tls.is_on() { "https" } else { "http" }, &config.routes.base_path);
    let metrics = exposition.map(|exposition| {
        let labelled = config.operation.metrics_subscription.clone();
        let scraped = exposition.of(server.health.clone(), labelled);
        (exposition, scraped)
    });
    if let Some((_, scraped)) = &metrics {
        server = server.with_admin_routes(scraped.clone().routes());
    }
    server.announce(&config);
    notify_systemd(NotifyState::Ready);
    let reload = server.reload();
    if needs_reload {
        reload.request();
    }
    let (stop, stopped) = oneshot::channel();
    let watch = async {
        signals.stopped(|| reload.request()).await;
        notify_systemd(NotifyState::Stopping);
        // The server may have ended.
        let _ = stop.send(());
        signals.stopped(|| ()).await;
        tracing::warn!("second signal: exiting immediately");
    };
    let mut run = pin!(server.run(async move { drop(stopped.await) }));
    let upkeep = async {
        match metrics {
            Some((exposition, scraped)) => exposition.run(&scraped).await,
            None => std::future::pending().await,
        }
    };
    let ended = tokio::select! {
        ended = &mut run => ended,
        () = upkeep => unreachable!("upkeep has no end"),
        () = watch => std::process::exit(INTERRUPTED),
    };
    otlp.stop().await;
    ended
}
