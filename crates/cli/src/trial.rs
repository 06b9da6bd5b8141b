//! Checks whether a server would start with a configuration. Runs the server's own code as far as
//! it has no side effects.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::fs::{Access, access};
use streamkeeper_server::config::{ListenAddress, StorageKind};
use streamkeeper_server::{Server, ServerConfig, ServerStartError, check_keys};

use crate::terminal::block_on;
use crate::terminal::exit::Failure;

/// Checks a configuration.
///
/// # Errors
///
/// The errors with which the server would fail to start.
pub(crate) fn start(config: &ServerConfig) -> Result<(), Failure> {
    config.check().map_err(Failure::general)?;
    match config.storage.storage {
        StorageKind::Log => data_dir(&config.storage.data_dir)?,
        StorageKind::JetStream => files_of_cluster(config)?,
        _ => {}
    }
    if let Some(url) = &config.archive.archive {
        // Checks the URL and the variables of the store, without a request.
        crate::backup::open(url).map_err(|failure| failure.after("--archive"))?;
    }
    if let Some(folder) = config.connections.listen_unix.as_deref().and_then(Path::parent) {
        let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
        writable("--listen-unix", folder)?;
    }
    block_on(async {
        addresses(config).await.map_err(Failure::general)?;
        Server::check_exposure(config).await.map_err(Failure::general)?;
        let started = Server::start(&without_effects(config)).await;
        started.map(drop).map_err(Failure::general)
    })
}

/// The same configuration for a server that stores nothing and listens on a free port of this
/// machine.
fn without_effects(config: &ServerConfig) -> ServerConfig {
    let mut config = config.clone();
    if !config.tls.acme.acme_domain.is_empty() {
        config.tls.acme.acme_domain.clear();
        config.tls.tls_self_signed = true;
    }
    config.storage.storage = StorageKind::Memory;
    config.archive = ServerConfig::default().archive;
    config.cluster = ServerConfig::default().cluster;
    config.connections.listen =
        ListenAddress::from(std::net::SocketAddr::from(([127, 0, 0, 1], 0)));
    config.connections.listen_unix = None;
    config.connections.redirect_listen = None;
    config.connections.admin_listen = None;
    config.connections.admin_actions = false;
    config
}

async fn addresses(config: &ServerConfig) -> Result<(), ServerStartError> {
    let connections = &config.connections;
    let others = [
        ("--redirect-listen", connections.redirect_listen.as_ref()),
        ("--admin-listen", connections.admin_listen.as_ref()),
    ];
    let others = others.into_iter().filter_map(|(flag, address)| Some((flag, address?)));
    for (flag, address) in [("--listen", &connections.listen)].into_iter().chain(others) {
        address.try_out().await.map_err(|source| ServerStartError::Listen {
            flag,
            address: address.to_string(),
            source,
        })?;
    }
    Ok(())
}

/// Checks the data directory. The server creates a missing one when it starts.
fn data_dir(dir: &Path) -> Result<(), Failure> {
    let dir = std::path::absolute(dir)?;
    let exists = |path: &&Path| fs::symlink_metadata(path).is_ok();
    let nearest = dir.ancestors().find(exists).unwrap_or(&dir);
    writable("--data-dir", nearest)?;
    check_keys(&dir).map_err(|error| Failure::general(format!("keys of webhooks: {error}")))
}

fn writable(flag: &str, dir: &Path) -> Result<(), Failure> {
    let found = fs::metadata(dir).and_then(|found| {
        if found.is_dir() {
            access(dir, Access::WRITE_OK | Access::EXEC_OK).map_err(io::Error::from)
        } else {
            Err(io::ErrorKind::NotADirectory.into())
        }
    });
    found.map_err(|error| Failure::general(format!("{flag}: {}: {error}", dir.display())))
}

fn files_of_cluster(config: &ServerConfig) -> Result<(), Failure> {
    let nats = &config.cluster.nats;
    for (flag, path) in [
        ("--nats-credentials", &nats.nats_credentials),
        ("--nats-ca", &nats.nats_ca),
        ("--nats-cert", &nats.nats_cert),
        ("--nats-key", &nats.nats_key),
        ("--cluster-ca", &config.cluster.cluster_ca),
    ] {
        if let Some(path) = path {
            let opened = File::open(path);
            let failed = |error| Failure::general(format!("{flag}: {}: {error}", path.display()));
            opened.map_err(failed)?;
        }
    }
    Ok(())
}
