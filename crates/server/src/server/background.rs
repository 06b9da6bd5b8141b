//! Background tasks of a running server: reloads, renewals, and checks once a second.

use streamkeeper_http::StreamService;
use streamkeeper_observer::ObserverPages;

use crate::backend::Backend;
use crate::config::{ServerConfig, Settings};
use crate::memory::Caches;
use crate::reload::{Reload, Reloader, SettingsSource, keep_fresh};
use crate::telemetry::health::Health;
use crate::tls::{ServerTls, keep_valid};
use crate::webhooks::{SharedKeys, keep_shared};

/// The state of the background tasks.
pub(super) struct Background {
    /// Requests reloads.
    pub(super) reload: Reload,
    /// The configuration as texts, and its source, if it can be reloaded.
    pub(super) settings: Option<(Settings, SettingsSource)>,
    /// The webhook signing keys, if other servers have the same.
    shared_keys: Option<SharedKeys>,
    caches: Caches,
}

impl Background {
    pub(super) fn new(config: &ServerConfig, shared_keys: Option<SharedKeys>) -> Self {
        let caches = Caches::of(config);
        Self { reload: Reload::default(), settings: None, shared_keys, caches }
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

    /// Reloads files, renews the certificate, and keeps the webhook keys up to date. Never returns.
    pub(super) async fn run(self, reloader: Reloader, tls: Option<ServerTls>) {
        tokio::join!(
            keep_fresh(reloader, self.reload),
            keep_valid(tls.as_ref()),
            keep_shared(self.shared_keys),
        );
    }
}
