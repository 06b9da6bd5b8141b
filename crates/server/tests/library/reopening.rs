//! A server frees its data directory before it returns, also while handles are left.

use std::path::Path;

use streamkeeper::{CreateRequest, Unavailable};
use streamkeeper_server::{Server, ServerConfig};
use streamkeeper_storage_log::{LogOptions, LogStorage};

fn config(dir: &Path, listen: &str) -> ServerConfig {
    let mut config = ServerConfig::default();
    config.storage.data_dir = dir.into();
    config.connections.listen = listen.parse().expect("an address");
    config
}

fn streams_in(dir: &Path) -> usize {
    LogStorage::open(dir, LogOptions::default()).expect("the directory is free").1.streams
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_is_free_after_a_run() {
    for is_archived in [false, true] {
        let dir = tempfile::tempdir().expect("a directory");
        let archive = tempfile::tempdir().expect("a directory");
        let mut config = config(dir.path(), "127.0.0.1:0");
        let url = format!("file://{}", archive.path().display());
        config.archive.archive = is_archived.then_some(url);
        let server = Server::start(&config).await.expect("a server");
        let keeper = server.keeper().clone();
        keeper.create("s", CreateRequest::text()).await.expect("a stream");
        server.run(async {}).await.expect("a shutdown");
        assert_eq!(streams_in(dir.path()), 1);
        assert_eq!(keeper.exists("s").await, Err(Unavailable::ShuttingDown.into()));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_is_free_after_a_start_that_cannot_listen() {
    let dir = tempfile::tempdir().expect("a directory");
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = taken.local_addr().expect("an address").to_string();
    assert!(Server::start(&config(dir.path(), &address)).await.is_err());
    assert_eq!(streams_in(dir.path()), 0);
}
