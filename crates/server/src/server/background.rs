//! Background tasks of a running server: reloads, renewals, and checks once a second.

use std::time::Duration;

use streamkeeper::server::SETTING_EVENT;
use streamkeeper_http::StreamService;
use streamkeeper_observer::ObserverPages;

use crate::access::tls::{ServerTls, keep_valid};
use crate::backend::Backend;
use crate::backend::webhooks::{SharedKeys, keep_shared};
use crate::config::memory::Caches;
use crate::config::{ServerConfig, Settings};
use crate::operators::reload::{Reload, Reloader, SettingsSource, keep_fresh};
use crate::retention::clock::{self, AnchorFile, ClockStart};
use crate::retention::setting_checks::PrefixSettings;
use crate::telemetry::health::Health;

/// Time after its start at which a node expects all shards to have an owner.
const JOIN_TIME: Duration = Duration::from_secs(10);

/// The state of the background tasks.
pub(super) struct Background {
    /// Requests reloads.
    pub(super) reload: Reload,
    /// The configuration as texts, and its source, if it can be reloaded.
    pub(super) settings: Option<(Settings, SettingsSource)>,
    /// The webhook signing keys, if other servers have the same.
    shared_keys: Option<SharedKeys>,
    caches: Caches,
    anchor: Option<AnchorFile>,
    /// The settings at the start, which are compared with the streams.
    prefixes: PrefixSettings,
}

impl Background {
    pub(super) fn new(
        config: &ServerConfig,
        clock: ClockStart,
        shared_keys: Option<SharedKeys>,
    ) -> Self {
        let caches = Caches::of(config);
        let anchor = config.storage.directory().and_then(|dir| AnchorFile::new(dir, clock));
        let prefixes = PrefixSettings::of(config);
        Self { reload: Reload::default(), settings: None, shared_keys, caches, anchor, prefixes }
    }

    /// Stores the rules and the clock for the next start, before any request depends on them.
    pub(super) async fn remember_start(&mut self, backend: &Backend) {
        backend.protections.check().await;
        if let Some(anchor) = &mut self.anchor {
            anchor.update(&backend.keeper).await;
        }
    }

    /// The work of each second: readiness, samples for the observer, and cache sizes.
    pub(super) fn each_second(
        &self,
        health: Health,
        observer: ObserverPages,
        streams: StreamService,
    ) -> impl FnMut() + use<> {
        let caches = self.caches;
        move || {
            let Backend { keeper, storage, .. } = &health.backend;
            health.readiness.check_permits(keeper);
            observer.sample();
            caches.resize(keeper, &**storage, &streams);
        }
    }

    /// Reloads files, renews the certificate, and keeps the webhook keys, the protections and the
    /// file of the clock up to date. Never returns.
    pub(super) async fn run(self, reloader: Reloader, tls: Option<ServerTls>, backend: &Backend) {
        tokio::join!(
            keep_fresh(reloader, self.reload),
            keep_valid(tls.as_ref()),
            keep_shared(self.shared_keys),
            backend.protections.run(),
            clock::keep_anchored(self.anchor, &backend.keeper),
            warn_after_start(self.prefixes, backend),
        );
    }
}

async fn warn_after_start(prefixes: PrefixSettings, backend: &Backend) {
    if backend.node.is_some() {
        tokio::time::sleep(JOIN_TIME).await;
    }
    let mut warnings = clock::warnings(&backend.keeper);
    warnings.extend(prefixes.warnings(&backend.keeper, backend.node.as_deref()).await);
    for warning in warnings {
        tracing::warn!(name: SETTING_EVENT, "{warning}");
    }
}
