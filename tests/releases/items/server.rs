//! Items of `streamkeeper-server`.

use ::streamkeeper_server::*;

use super::{any, implements};

async fn items() {
    { use ::streamkeeper_server::{Clock, KeyringError, ServerConfig, SystemClock, Timestamp, cluster::BucketError, cluster::ClusterBucket, cluster::Member, cluster::Sighting, config::AcmeConfig, config::AuthConfig, config::Cache, config::ClusterConfig, config::ConnectionConfig, config::LimitConfig, config::ListenAddress, config::LogFilter, config::LogFormat, config::LoggingConfig, config::NatsConfig, config::OperationConfig, config::ReadConfig, config::Settings, config::StorageConfig, config::StorageKind, config::StreamQuota, config::TlsConfig, config::WebConfig, config::WebhookConfig, connection::Answer}; }
    let _: Result<streamkeeper_cluster::ClusterBucket, streamkeeper_cluster::BucketError> = cluster::bucket(any::<&config::NatsConfig>()).await;
    implements!(config::acme::AcmeConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::acme::AcmeConfig { acme_domain: any::<Vec<String>>(), acme_contact: any::<Vec<String>>(), acme_directory: any::<String>() };
    implements!(config::auth::AuthConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::auth::AuthConfig { keys: any::<Option<std::path::PathBuf>>(), jwt: any::<config::auth::JwtConfig>(), anonymous: any::<Vec<streamkeeper_auth::AccessGrant>>(), conceal: any::<bool>() };
    let _: bool = any::<&config::auth::AuthConfig>().is_on();
    implements!(config::auth::JwtConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::auth::JwtConfig { jwt_issuer: any::<Option<String>>(), jwt_audience: any::<Option<String>>(), jwks: any::<Option<String>>() };
    implements!(config::cluster::NatsConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::cluster::NatsConfig { nats: any::<String>(), nats_credentials: any::<Option<std::path::PathBuf>>(), nats_ca: any::<Option<std::path::PathBuf>>(), nats_cert: any::<Option<std::path::PathBuf>>(), nats_key: any::<Option<std::path::PathBuf>>(), cluster_name: any::<String>(), nats_replicas: any::<usize>(), shards: any::<usize>() };
    implements!(config::cluster::ClusterConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::cluster::ClusterConfig { nats: any::<config::NatsConfig>(), node_name: any::<Option<String>>(), advertise: any::<Option<String>>(), cluster_ca: any::<Option<std::path::PathBuf>>(), cluster_redirect: any::<bool>(), cluster_lease: any::<std::time::Duration>() };
    implements!(config::connections::ConnectionConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::connections::ConnectionConfig { listen: any::<config::ListenAddress>(), listen_unix: any::<Option<std::path::PathBuf>>(), redirect_listen: any::<Option<config::ListenAddress>>(), proxy_protocol: any::<bool>(), admin_listen: any::<Option<config::ListenAddress>>(), admin_actions: any::<bool>(), max_connections: any::<Option<usize>>(), max_connections_per_address: any::<Option<usize>>(), max_connection_rate: any::<Option<usize>>(), header_timeout: any::<std::time::Duration>(), keep_alive: any::<std::time::Duration>(), write_timeout: any::<std::time::Duration>(), min_rate: any::<u64>(), max_head: any::<u64>(), http2_max_streams: any::<usize>(), http2_ping_interval: any::<std::time::Duration>() };
    implements!(config::file::ConfigFile: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _: Result<config::file::ConfigFile, config::file::ConfigFileError> = config::file::ConfigFile::read(any::<&std::path::Path>(), any());
    let _: config::file::Source = any::<&config::file::ConfigFile>().source(any(), any());
    implements!(config::file::ConfigFileError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = config::file::ConfigFileError::Io { path: any::<std::path::PathBuf>(), source: any::<std::io::Error>() };
    let _ = config::file::ConfigFileError::Syntax { path: any::<std::path::PathBuf>(), source: any() };
    let _ = config::file::ConfigFileError::Unknown { path: any::<std::path::PathBuf>(), key: any::<String>(), hint: any::<String>() };
    let _ = config::file::ConfigFileError::Kind { path: any::<std::path::PathBuf>(), key: any::<String>(), expected: any::<&'static str>() };
    let _ = config::file::ConfigFileError::Value { path: any::<std::path::PathBuf>(), message: any::<String>() };
    match any::<config::file::ConfigFileError>() { config::file::ConfigFileError::Io { .. } | config::file::ConfigFileError::Syntax { .. } | config::file::ConfigFileError::Unknown { .. } | config::file::ConfigFileError::Kind { .. } | config::file::ConfigFileError::Value { .. } => {} _ => {} }
    implements!(config::file::Source: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin);
    match any::<config::file::Source>() { config::file::Source::Flag | config::file::Source::Variable | config::file::Source::File | config::file::Source::Default => {} }
    implements!(config::file::Loaded: Debug + Send + Sync + Unpin);
    let _ = config::file::Loaded { matches: any(), file: any::<config::file::ConfigFile>() };
    let _: Result<config::file::Loaded, _> = config::file::load(any(), any::<Vec<std::ffi::OsString>>());
    let _ = config::file::flags(any());
    let _: bool = config::file::is_switch(any());
    implements!(config::limits::LimitConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::limits::LimitConfig { max_request_rate: any::<Option<usize>>(), max_append_rate: any::<Option<u64>>(), max_stream_bytes: any::<u64>(), max_live_readers: any::<usize>(), max_stream_readers: any::<usize>(), quota: any::<Vec<config::StreamQuota>>(), max_body: any::<usize>(), body_timeout: any::<std::time::Duration>(), max_body_time: any::<std::time::Duration>(), memory: any::<Option<u64>>(), max_outgoing: any::<usize>(), tail_cache: any::<usize>(), max_pending: any::<usize>(), max_pending_per_stream: any::<usize>(), dormant_after: any::<std::time::Duration>(), max_awake_streams: any::<usize>() };
    implements!(config::listen::ListenAddress: Clone + Debug + Display + PartialEq + Eq + Send + Sync + Unpin);
    let _ = config::listen::ListenAddress::from(any::<std::net::SocketAddr>());
    let _ = any::<&str>().parse::<config::listen::ListenAddress>();
    implements!(config::listen::InvalidListenAddress: Clone + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    implements!(config::log_filter::LogFilter: Clone + Debug + Display + PartialEq + Eq + Send + Sync + Unpin);
    let _ = any::<&str>().parse::<config::log_filter::LogFilter>();
    implements!(config::log_filter::InvalidLogFilter: Clone + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    implements!(config::logging::LoggingConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::logging::LoggingConfig { log_format: any::<config::LogFormat>(), log_level: any::<config::LogFilter>(), access_log: any::<bool>() };
    implements!(config::logging::LogFormat: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin);
    match any::<config::logging::LogFormat>() { config::logging::LogFormat::Text | config::logging::LogFormat::Json => {} _ => {} }
    implements!(config::operation::OperationConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::operation::OperationConfig { config: any::<Option<std::path::PathBuf>>(), retention_interval: any::<std::time::Duration>(), compaction_workers: any::<usize>(), shutdown_timeout: any::<std::time::Duration>(), drain_delay: any::<std::time::Duration>(), trust_forwarded: any::<bool>(), public_url: any::<Option<String>>() };
    implements!(config::quota::StreamQuota: Clone + Debug + Default + Display + PartialEq + Eq + Send + Sync + Unpin);
    let _ = any::<&str>().parse::<config::quota::StreamQuota>();
    let _ = config::quota::StreamQuota { prefix: any::<String>(), streams: any::<Option<u64>>(), bytes: any::<Option<u64>>(), forks: any::<Option<u64>>(), producers: any::<Option<u64>>(), subscriptions: any::<Option<u64>>(), ..Default::default() };
    implements!(config::quota::InvalidQuota: Clone + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    implements!(config::reads::ReadConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::reads::ReadConfig { page_size: any::<u64>(), max_compressed_page: any::<u64>(), long_poll_timeout: any::<std::time::Duration>(), sse_lifetime: any::<std::time::Duration>(), sse_keep_alive: any::<std::time::Duration>(), cache: any::<config::Cache>() };
    implements!(config::reads::Cache: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin);
    match any::<config::reads::Cache>() { config::reads::Cache::Public | config::reads::Cache::Private => {} }
    implements!(config::settings::Settings: Clone + Debug + Send + Sync + Unpin);
    let _: &ServerConfig = &any::<config::settings::Settings>().config;
    let _: config::settings::Settings = config::settings::Settings::new(any::<ServerConfig>(), any());
    implements!(config::storage::StorageConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::storage::StorageConfig { storage: any::<config::StorageKind>(), data_dir: any::<std::path::PathBuf>(), journal_segment_size: any::<u64>(), journal_ahead: any::<u64>(), max_journal: any::<u64>(), read_cache: any::<u64>(), memory_limit: any::<u64>() };
    implements!(config::storage::StorageKind: Clone + Copy + Debug + PartialEq + Eq + Send + Sync + Unpin);
    match any::<config::storage::StorageKind>() { config::storage::StorageKind::Memory | config::storage::StorageKind::Log | config::storage::StorageKind::JetStream => {} _ => {} }
    implements!(config::tls::TlsConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::tls::TlsConfig { tls_cert: any::<Option<std::path::PathBuf>>(), tls_key: any::<Option<std::path::PathBuf>>(), tls_self_signed: any::<bool>(), tls_client_ca: any::<Option<std::path::PathBuf>>(), acme: any::<config::AcmeConfig>() };
    let _: bool = any::<&config::tls::TlsConfig>().is_on();
    let _: std::time::Duration = config::value::LONGEST;
    let _: u64 = config::value::LARGEST;
    let _ = config::value::duration(any::<std::time::Duration>());
    let _ = config::value::bytes(any::<u64>(), any::<u64>());
    let _ = config::value::request_bytes(any::<u64>());
    let _ = config::value::count(any::<usize>(), any::<usize>());
    let _: Result<String, String> = config::value::public_url(any::<&str>());
    let _: Result<std::path::PathBuf, String> = config::value::path(any::<&str>());
    let _: Result<std::path::PathBuf, String> = config::value::file(any::<&str>());
    let _ = config::value::name(any::<usize>());
    let _: Result<String, String> = config::value::text(any::<&str>());
    implements!(config::web::WebConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::web::WebConfig { allow_host: any::<Vec<String>>(), cors_origin: any::<Vec<String>>(), no_listing: any::<bool>(), no_pages: any::<bool>() };
    implements!(config::webhooks::WebhookConfig: Clone + Debug + Send + Sync + Unpin);
    let _ = config::webhooks::WebhookConfig { webhook_allow_localhost: any::<bool>(), webhook_key_lifetime: any::<std::time::Duration>() };
    implements!(config::ServerConfig: Clone + Debug + Default + Send + Sync + Unpin);
    let _ = config::ServerConfig { connections: any::<config::ConnectionConfig>(), tls: any::<config::TlsConfig>(), auth: any::<config::AuthConfig>(), storage: any::<config::StorageConfig>(), cluster: any::<config::ClusterConfig>(), reads: any::<config::ReadConfig>(), web: any::<config::WebConfig>(), limits: any::<config::LimitConfig>(), operation: any::<config::OperationConfig>(), webhooks: any::<config::WebhookConfig>(), logging: any::<config::LoggingConfig>(), ..Default::default() };
    let _: Result<(), config::ContradictoryConfig> = any::<&config::ServerConfig>().check();
    implements!(config::ContradictoryConfig: Clone + Debug + Display + PartialEq + Eq + Error + Send + Sync + Unpin);
    let _ = config::ignore_empty_variables(any());
    implements!(connection::ConnectionLimits: Clone + Debug + Default + PartialEq + Eq + Send + Sync + Unpin);
    let _: &usize = &any::<connection::ConnectionLimits>().max_connections;
    let _: &Option<usize> = &any::<connection::ConnectionLimits>().max_per_address;
    let _: &Option<usize> = &any::<connection::ConnectionLimits>().max_new_per_address;
    let _: &std::time::Duration = &any::<connection::ConnectionLimits>().header_timeout;
    let _: &std::time::Duration = &any::<connection::ConnectionLimits>().keep_alive;
    let _: &std::time::Duration = &any::<connection::ConnectionLimits>().write_timeout;
    let _: &u64 = &any::<connection::ConnectionLimits>().min_rate;
    let _: &std::time::Duration = &any::<connection::ConnectionLimits>().max_live;
    let _: &usize = &any::<connection::ConnectionLimits>().max_head;
    let _: &usize = &any::<connection::ConnectionLimits>().http2_max_streams;
    let _: &usize = &any::<connection::ConnectionLimits>().http2_max_arriving;
    let _: &std::time::Duration = &any::<connection::ConnectionLimits>().http2_ping_interval;
    implements!(connection::ListenSocket: Debug + Send + Sync + Unpin);
    let _ = connection::ListenSocket::Tcp(any());
    let _ = connection::ListenSocket::Unix(any());
    match any::<connection::ListenSocket>() { connection::ListenSocket::Tcp(..) | connection::ListenSocket::Unix(..) => {} }
    implements!(connection::Connections: Debug + Send + Sync + Unpin);
    let _: usize = any::<&connection::Connections>().len();
    let _: bool = any::<&connection::Connections>().is_empty();
    let _: usize = any::<connection::Connections>().shutdown(any()).await;
    implements!(connection::Listeners: Debug + Send + Sync + Unpin);
    let _: connection::Listeners = any::<connection::Listeners>().telling_peers(any::<bool>());
    let _: connection::Listeners = connection::Listeners::new(any::<Vec<connection::ListenSocket>>(), any::<Option<ServerTls>>());
    let _: connection::Listeners = any::<connection::Listeners>().logging_access(any::<bool>());
    let _: connection::Listeners = any::<connection::Listeners>().behind_proxy(any::<bool>());
    let _: u64 = descriptors::raise_limit();
    let _: usize = descriptors::connections_within(any::<u64>());
    let _: std::io::Result<Vec<_>> = listen::bind(any::<&config::ListenAddress>()).await;
    implements!(logging::LogGuard: Debug + Send + Sync + Unpin);
    let _: logging::LogGuard = logging::start(any::<&config::LoggingConfig>());
    implements!(shutdown::Signals: Debug + Send + Sync + Unpin);
    let _: std::io::Result<shutdown::Signals> = shutdown::Signals::install();
    implements!(AuthError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = AuthError::from(any::<streamkeeper_auth::KeyFileError>());
    let _ = AuthError::Keys(any::<streamkeeper_auth::KeyFileError>());
    let _ = AuthError::Jwks(any::<String>());
    match any::<AuthError>() { AuthError::Keys(..) | AuthError::Jwks(..) => {} _ => {} }
    implements!(ClientCertificate: Clone + Debug + Send + Sync + Unpin);
    let _ = ClientCertificate(any::<std::sync::Arc<[String]>>());
    implements!(Peer: Clone + Copy + Debug + Send + Sync + Unpin);
    let _ = Peer(any::<std::net::IpAddr>());
    implements!(RunError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = RunError::from(any::<ServerStartError>());
    let _ = RunError::Start(any::<ServerStartError>());
    let _ = RunError::TreeEnded { reason: any::<String>() };
    match any::<RunError>() { RunError::Start(..) | RunError::TreeEnded { .. } => {} _ => {} }
    implements!(ServerStartError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = ServerStartError::from(any::<config::ContradictoryConfig>());
    let _ = ServerStartError::from(any::<TlsError>());
    let _ = ServerStartError::from(any::<AuthError>());
    let _ = ServerStartError::Config(any::<config::ContradictoryConfig>());
    let _ = ServerStartError::Storage { dir: any::<std::path::PathBuf>(), source: any::<streamkeeper_storage_log::OpenError>() };
    let _ = ServerStartError::Cluster { reason: any::<String>() };
    let _ = ServerStartError::Tls(any::<TlsError>());
    let _ = ServerStartError::Auth(any::<AuthError>());
    let _ = ServerStartError::Webhooks { reason: any::<String>() };
    let _ = ServerStartError::System { reason: any::<String>() };
    let _ = ServerStartError::Listen { flag: any::<&'static str>(), address: any::<String>(), source: any::<std::io::Error>() };
    let _ = ServerStartError::Signals(any::<std::io::Error>());
    match any::<ServerStartError>() { ServerStartError::Config(..) | ServerStartError::Storage { .. } | ServerStartError::Cluster { .. } | ServerStartError::Tls(..) | ServerStartError::Auth(..) | ServerStartError::Webhooks { .. } | ServerStartError::System { .. } | ServerStartError::Listen { .. } | ServerStartError::Signals(..) => {} _ => {} }
    implements!(Reload: Clone + Debug + Default + Send + Sync + Unpin);
    any::<&Reload>().request();
    implements!(Server: Debug + Send + Sync + Unpin);
    let _: Result<Server, ServerStartError> = Server::start(any::<&ServerConfig>()).await;
    let _: Result<(), RunError> = any::<Server>().run(async {}).await;
    let _: Result<(), RunError> = run(any::<config::Settings>(), || Err(String::new())).await;
    let _: connection::Connections = connection::serve(any::<connection::Listeners>(), any::<axum::Router>(), any::<connection::ConnectionLimits>(), || {}, async {}).await;
    let _: &[std::net::SocketAddr] = any::<&Server>().addresses();
    let _: Vec<std::net::SocketAddr> = any::<&Server>().admin_addresses();
    let _: Vec<std::net::SocketAddr> = any::<&Server>().redirect_addresses();
    let _: Reload = any::<&Server>().reload();
    let _: &streamkeeper::Streamkeeper = any::<&Server>().keeper();
    let _: Server = any::<Server>().with_routes(any());
    let _: Server = any::<Server>().with_admin_routes(any());
    implements!(ServerTls: Clone + Debug + Send + Sync + Unpin);
    let _: Result<Option<ServerTls>, TlsError> = ServerTls::open(any::<&ServerConfig>());
    implements!(TlsError: Debug + Display + Error + Send + Sync + Unpin);
    let _ = TlsError::File { flag: any::<&'static str>(), path: any::<std::path::PathBuf>(), reason: any::<String>() };
    let _ = TlsError::Unusable(any());
    let _ = TlsError::SelfSigned(any());
    let _ = TlsError::ClientCa(any());
    match any::<TlsError>() { TlsError::File { .. } | TlsError::Unusable(..) | TlsError::SelfSigned(..) | TlsError::ClientCa(..) | TlsError::NoRandomness => {} _ => {} }
    let _: Result<(), streamkeeper_webhook::KeyringError> = check_keys(any::<&std::path::Path>());
    let _: Result<std::path::PathBuf, streamkeeper_webhook::KeyringError> = set_keys_aside(any::<&std::path::Path>());
}

fn futures_can_be_spawned() -> impl Send {
    items()
}
