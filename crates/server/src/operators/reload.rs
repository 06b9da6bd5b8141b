//! Reloads keys, certificates and the configuration while the server runs.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper::server::SETTING_EVENT;
use streamkeeper_http::StreamService;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;

use crate::access::auth::Gatekeeper;
use crate::access::tls::ServerTls;
use crate::backend::Backend;
use crate::cluster::ClusterNode;
use crate::config::derived::set_restart_policies;
use crate::config::reload_report::ReloadReport;
use crate::config::settings::Settings;
use crate::config::{ServerConfig, retention_rule};
use crate::connection::{ConnectionCaps, ConnectionLimits};
use crate::retention::setting_checks::PrefixSettings;
use crate::telemetry::health::Health;
use crate::telemetry::logging;

/// Interval between checks for changed files.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Makes a running server reload its files: keys, certificates, and the configuration if the server
/// knows its source ([`Server::with_settings`](crate::Server::with_settings)).
#[derive(Debug, Clone, Default)]
pub struct Reload(Arc<Notify>);

impl Reload {
    /// Requests a reload and returns immediately. The result is logged.
    pub fn request(&self) {
        self.0.notify_one();
    }
}

/// Loads the current settings from their source.
pub(crate) type SettingsSource = Box<dyn Fn() -> Result<Settings, String> + Send + Sync>;

/// Reloads all files. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Reloader {
    inner: Arc<Inner>,
}

/// The parts whose settings can change while the server runs.
pub(crate) struct RunningParts {
    pub(crate) connections: ConnectionCaps,
    pub(crate) streams: StreamService,
    pub(crate) health: Health,
}

/// The certificates that can be reloaded.
pub(crate) struct Certificates {
    /// The server certificate.
    pub(crate) server: Option<ServerTls>,
    /// The node, which trusts the certificates of `--cluster-ca`.
    pub(crate) node: Option<Arc<dyn ClusterNode>>,
}

struct Inner {
    parts: RunningParts,
    gatekeeper: Gatekeeper,
    certificates: Certificates,
    source: Option<SettingsSource>,
    /// The settings in effect.
    settings: Mutex<Option<Settings>>,
    /// Only one reload at a time, so that older values never replace newer ones.
    reloading: tokio::sync::Mutex<()>,
}

impl fmt::Debug for Reloader {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Reloader").finish_non_exhaustive()
    }
}

impl Reloader {
    pub(crate) fn new(
        parts: RunningParts,
        gatekeeper: Gatekeeper,
        certificates: Certificates,
        source: Option<(Settings, SettingsSource)>,
    ) -> Self {
        let (settings, source) = source.unzip();
        let settings = Mutex::new(settings);
        let reloading = tokio::sync::Mutex::default();
        Self {
            inner: Arc::new(Inner { parts, gatekeeper, certificates, source, settings, reloading }),
        }
    }

    /// Reloads everything. Invalid files are reported; the previous values stay in effect.
    pub(crate) async fn reload(&self) -> ReloadReport {
        let mut report = ReloadReport::default();
        let reloading = self.inner.reloading.lock().await;
        if self.inner.source.is_some() {
            let reloader = self.clone();
            let read = tokio::task::spawn_blocking(move || reloader.read_settings()).await;
            let read = read.unwrap_or_else(|error| Err(error.to_string()));
            self.inner.parts.health.readiness.note_reload(read.is_err());
            match read {
                Ok(settings) => {
                    self.apply(&settings, &mut report);
                    self.review(&settings, &mut report).await;
                }
                Err(reason) => {
                    tracing::error!(
                        reason,
                        "cannot reload the configuration; the previous one stays in effect"
                    );
                    report.note("configuration", Err(reason));
                }
            }
        }
        self.inner.gatekeeper.quotas().first_count().await;
        drop(reloading);
        self.reload_files(true, &mut report).await;
        report
    }

    /// Reloads the API keys after this process has changed them.
    pub(crate) async fn read_keys(&self) {
        self.inner.gatekeeper.refresh(true, &mut ReloadReport::default()).await;
    }

    /// Reloads files: all of them, or only those that have changed.
    async fn reload_files(&self, all: bool, report: &mut ReloadReport) {
        self.inner.gatekeeper.refresh(all, report).await;
        let Certificates { server, node } = &self.inner.certificates;
        if let Some(tls) = server {
            report.note("certificates", tls.refresh(all).await);
        }
        if let Some(node) = node {
            report.note("cluster-ca", node.refresh_certificates(all).await);
        }
    }

    fn read_settings(&self) -> Result<Settings, String> {
        let source = self.inner.source.as_ref().ok_or("there is no source")?;
        let settings = source()?;
        // Validate all settings before applying any.
        settings.config.check().map_err(|error| error.to_string())?;
        Ok(settings)
    }

    /// Applies the settings that can change while the server runs.
    fn apply(&self, new: &Settings, report: &mut ReloadReport) {
        let mut current = self.inner.settings.lock();
        let Some(current) = current.as_mut() else { return };
        // Also if the rules are the same, because their source may have changed.
        let rules = retention_rule::all(&new.config.operation.retention_rule).collect();
        self.inner.parts.health.backend.protections.reload(&rules, &new.sources.rules);
        for name in current.differences(new) {
            if self.change(&name, &new.config) {
                tracing::info!(setting = name, "setting changed");
                current.take_over(&name, new);
                report.reloaded.push(name);
            } else {
                tracing::warn!(setting = name, "changed setting needs a restart");
                report.needs_restart.push(name);
            }
        }
        // A server that has started without any restriction has no authorizer yet.
        if self.inner.gatekeeper.is_needed() {
            self.inner.parts.streams.internals().ensure_authorizer(self.inner.gatekeeper.clone());
        }
    }

    /// Remembers the new rules, and warns about settings that are lost or have no effect.
    async fn review(&self, new: &Settings, report: &mut ReloadReport) {
        let backend = &self.inner.parts.health.backend;
        backend.protections.check().await;
        report.warnings = new.warnings().to_vec();
        let prefixes = PrefixSettings::of(&new.config);
        report.warnings.extend(prefixes.warnings(&backend.keeper, backend.node.as_deref()).await);
        report.warnings.iter().for_each(|warning| tracing::warn!(name: SETTING_EVENT, "{warning}"));
        // Protections write to the log themselves.
        report.warnings.extend(backend.protections.list().into_iter().map(|lost| lost.detail));
        report.warnings.extend(backend.protections.unstored().map(str::to_owned));
    }

    /// Applies the new value of one flag. Returns `false` if that needs a restart.
    fn change(&self, flag: &str, config: &ServerConfig) -> bool {
        let RunningParts { connections, streams, health } = &self.inner.parts;
        let Backend { keeper, node, .. } = &health.backend;
        let gatekeeper = &self.inner.gatekeeper;
        let ServerConfig { limits, operation, .. } = config;
        match flag {
            "max-connections" | "max-connections-per-address" | "max-connection-rate" => {
                connections.set(&ConnectionLimits::of(config, Duration::ZERO));
            }
            "max-live-readers" => {
                streams
                    .internals()
                    .live_reader_limits()
                    .set_max_live_readers(limits.max_live_readers);
            }
            "max-stream-readers" => {
                streams
                    .internals()
                    .live_reader_limits()
                    .set_max_stream_readers(limits.max_stream_readers);
            }
            "max-request-rate" => gatekeeper.set_request_rate(limits),
            "max-append-rate" => gatekeeper.set_append_rate(limits),
            "quota" => {
                gatekeeper.quotas().set(&limits.quota);
                node.iter().for_each(|node| node.announce_quotas(&limits.quota));
            }
            "restart-policy" => set_restart_policies(keeper, config),
            "retention-rule" => {
                let rules = retention_rule::to_text(&operation.retention_rule);
                tracing::info!(rules, "retention rules in effect");
            }
            "log-level" => return logging::set_level(&config.logging.log_level),
            _ => return false,
        }
        true
    }
}

/// Reloads files when they change, and everything on request. Never returns.
pub(crate) async fn keep_fresh(reloader: Reloader, reload: Reload) {
    tokio::join!(reloader.inner.gatekeeper.run(), watch_files(&reloader, &reload));
}

async fn watch_files(reloader: &Reloader, reload: &Reload) {
    let mut interval = tokio::time::interval(CHECK_INTERVAL);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = interval.tick() => reloader.reload_files(false, &mut ReloadReport::default()).await,
            () = reload.0.notified() => drop(reloader.reload().await),
        }
    }
}
