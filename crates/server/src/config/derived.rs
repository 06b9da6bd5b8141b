//! Derives the settings of the server's parts from its configuration.

use std::time::Duration;

use http::Uri;
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::server::ServerExt;
use streamkeeper::{Builder, NoStorage, Prefix, Streamkeeper, SystemConfig};
use streamkeeper_http::{AllowedHosts, AllowedOrigins, CacheVisibility, HttpConfig};

use crate::config::{AuthConfig, Cache, ServerConfig};
use crate::config::{memory, restart_rule};

/// The longest that a live read takes if its client reads, jitter included.
pub(crate) fn longest_live(config: &ServerConfig) -> Duration {
    let sse = config.reads.sse_lifetime.saturating_mul(3) / 2;
    sse.max(config.reads.long_poll_timeout)
}

/// A builder of the stream system with its limits, restart policies and retention rules.
pub(crate) fn system_builder(config: &ServerConfig, rules: &RetentionRules) -> Builder<NoStorage> {
    let mut builder = Streamkeeper::builder().config(system_config(config));
    let policies = restart_rule::resolve(&config.operation.restart_policy);
    for resolved in policies {
        let prefix = Prefix::from_plain(&resolved.prefix).to_string();
        builder = builder
            .policy_for(&prefix, resolved.policy)
            .quarantine_time_for(&prefix, resolved.quarantine_time);
    }
    rules.iter().cloned().fold(builder, Builder::retention_rule)
}

/// Replaces the restart policies of a running stream system.
pub(crate) fn set_restart_policies(keeper: &Streamkeeper, config: &ServerConfig) {
    let policies = restart_rule::resolve(&config.operation.restart_policy).into_iter();
    let policies = policies.map(|it| (it.prefix, it.policy, it.quarantine_time));
    keeper.set_prefix_policies(policies.collect());
}

fn system_config(config: &ServerConfig) -> SystemConfig {
    let mut system = SystemConfig::default();
    system.busy_streams = memory::max_busy_streams(config);
    system
        .recent_bytes(config.limits.tail_cache)
        .pending_bytes(config.limits.max_pending)
        .pending_bytes_per_stream(config.limits.max_pending_per_stream)
        .stream_bytes(config.limits.max_stream_bytes)
        .dormant_after(config.limits.dormant_after)
        .awake_streams(config.limits.awake_streams())
        .retention_interval(config.operation.retention_interval)
        .compaction_workers(config.operation.compaction_workers)
}

/// The allowed host names, against DNS rebinding. A rebound page has no credentials, so names only
/// matter if the server requires none.
fn allowed_hosts(config: &ServerConfig) -> AllowedHosts {
    let AuthConfig { anonymous, .. } = &config.auth;
    if config.auth.has_credentials() && anonymous.is_empty() && config.web.allow_host.is_empty() {
        AllowedHosts::Any
    } else {
        config.web.hosts(own_host(config))
    }
}

/// The name by which other nodes reach this one, and clients that they redirect.
fn own_host(config: &ServerConfig) -> Option<String> {
    let url: Uri = config.cluster.advertise.as_deref()?.parse().ok()?;
    url.host().map(str::to_owned)
}

/// The origins whose pages may use the server. The origin of the public URL is always one of them.
fn allowed_origins(config: &ServerConfig, is_public: bool) -> AllowedOrigins {
    // A page of another site has no credential, so it can use only anonymous grants.
    let allows_any = is_public && config.auth.anonymous.is_empty();
    match (config.web.origins(allows_any), config.operation.public_url.clone()) {
        (AllowedOrigins::Loopback, Some(own)) => AllowedOrigins::loopback_and([own]),
        (AllowedOrigins::These(mut origins), Some(own)) => {
            origins.push(own);
            AllowedOrigins::These(origins)
        }
        (origins, _) => origins,
    }
}

pub(crate) fn http_options(config: &ServerConfig, is_public: bool) -> HttpConfig {
    let mut options = HttpConfig::default()
        .page_bytes(config.reads.page_size)
        .compressed_page_bytes(config.reads.max_compressed_page)
        .long_poll_timeout(config.reads.long_poll_timeout)
        .sse_lifetime(config.reads.sse_lifetime)
        .sse_keep_alive(config.reads.sse_keep_alive)
        .max_live_readers(config.limits.max_live_readers)
        .max_stream_readers(config.limits.max_stream_readers)
        .allowed_hosts(allowed_hosts(config))
        .allowed_origins(allowed_origins(config, is_public))
        .listing(!config.web.no_listing && !config.routes.confined)
        .batch(true)
        .outgoing_bytes(config.limits.max_outgoing)
        .max_body_bytes(config.limits.max_body)
        .body_timeout(config.limits.body_timeout)
        .min_body_rate(config.connections.min_rate)
        .max_body_time(config.limits.max_body_time)
        // Never less than one body, or the largest could not be sent.
        .max_arriving_bytes((config.limits.max_pending / 2).max(config.limits.max_body))
        .cache(match config.reads.cache {
            Cache::Public => CacheVisibility::Public,
            Cache::Private => CacheVisibility::Private,
        })
        .https(config.tls.is_on())
        .trust_forwarded(config.operation.trust_forwarded);
    options.public_url.clone_from(&config.operation.public_url);
    options.refuses_proxies = !config.auth.is_on();
    config.live_appends.configure(options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_flags_have_the_defaults_of_the_libraries() {
        let config = ServerConfig::default();
        // Only a server knows the memory that its streams may take.
        let mut system = SystemConfig::default();
        system.busy_streams = memory::max_busy_streams(&config);
        assert_eq!(system_config(&config), system);
        let http = http_options(&config, false);
        let mut library = HttpConfig::default().allowed_hosts(AllowedHosts::default());
        library.refuses_proxies = true;
        assert_eq!(http, library.batch(true));
    }

    #[test]
    fn every_origin_is_allowed_only_beyond_loopback_and_without_anonymous_grants() {
        let mut config = ServerConfig::default();
        config.auth.keys = Some("keys.json".into());
        assert_eq!(allowed_origins(&config, true), AllowedOrigins::Any);
        assert_eq!(allowed_origins(&config, false), AllowedOrigins::Loopback);
        config.auth.anonymous.push("read:public/".parse().expect("a grant"));
        assert_eq!(allowed_origins(&config, true), AllowedOrigins::Loopback);
    }

    #[test]
    fn a_node_takes_requests_for_the_name_that_others_redirect_to() {
        let mut config = ServerConfig::default();
        config.cluster.advertise = Some("http://node1.example:4437".to_owned());
        assert_eq!(allowed_hosts(&config), AllowedHosts::loopback_and(["node1.example"]));
    }
}
