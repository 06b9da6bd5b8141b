//! Copies of embedded streams: a backup in a directory, and a continuous archive.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example backups
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use streamkeeper::prelude::*;
use streamkeeper_archive::{ArchivedLog, replicate::ArchiveOptions};

const DEADLINE: Duration = Duration::from_secs(5);

async fn back_up(data: PathBuf, target: PathBuf) -> Result<(), Box<dyn Error>> {
    let copy = move || streamkeeper::storage_log::backup(&data, &target);
    let report = tokio::task::spawn_blocking(copy).await??;
    println!("copied {} bytes", report.copied_bytes);
    Ok(())
}

async fn start(data: PathBuf, url: &str) -> Result<(Streamkeeper, ArchivedLog), Box<dyn Error>> {
    let mut options = ArchiveOptions::default();
    // An empty directory is restored from the archive.
    options.restores = true;
    let log = ArchivedLog::open(data, url, options).await?;
    let keeper = Streamkeeper::builder().storage(log.clone()).start().await?;
    Ok((keeper, log))
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let place = tempfile::tempdir()?;
    let dir = |name| place.path().join(name);
    let url = format!("file://{}", dir("archive").display());

    let (keeper, log) = start(dir("data"), &url).await?;
    keeper.create("orders", CreateRequest::json().body("1")).await?;
    back_up(dir("data"), dir("backup")).await?;
    keeper.append("orders", AppendRequest::json("2")).await?;
    // Also sends the last writes to the archive.
    keeper.shutdown(DEADLINE).await;
    assert!(log.status().lag.is_zero());

    let from_backup = Streamkeeper::builder().log(dir("backup")).start().await?;
    let (from_archive, _) = start(dir("new-disk"), &url).await?;
    // The first system has released its directory, although `log` still exists.
    let reopened = Streamkeeper::builder().log(dir("data")).start().await?;
    for (keeper, orders) in [(from_backup, 1), (from_archive, 2), (reopened, 2)] {
        assert_eq!(keeper.load::<serde_json::Value>("orders").await?.items.len(), orders);
        keeper.shutdown(DEADLINE).await;
    }
    println!("the backup has 1 order, and the archive has 2");
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use streamkeeper::MemoryStorage;
    use streamkeeper::storage::Storage;
    use streamkeeper::supervisor::Supervisor;
    use streamkeeper_http::{HttpConfig, StreamService, serve_until};
    use streamkeeper_testkit::{Request, program};
    use tokio::net::TcpListener;

    use super::*;

    /// Opens a log that uploads nothing by itself after its first copy.
    async fn open_slow(dir: &std::path::Path) -> ArchivedLog {
        let mut options = ArchiveOptions::default();
        options.interval = Duration::from_secs(3600);
        let url = format!("file://{}", dir.join("archive").display());
        let log = ArchivedLog::open(dir.join("data"), &url, options).await.unwrap();
        log.flush().await;
        log
    }

    #[tokio::test]
    async fn the_archive_is_complete_when_a_supervisor_has_stopped_the_system() {
        let dir = tempfile::tempdir().unwrap();
        let log = open_slow(dir.path()).await;
        let (child, keeper) = Streamkeeper::builder().storage(log.clone()).child_spec("streams");
        // The remaining spec keeps the storage open, so it can serve a second run.
        for order in ["orders/1", "orders/2"] {
            let children = vec![child.clone()];
            let tree = Supervisor::start_children(children);
            let tree = tree.await.unwrap();
            keeper.create(order, CreateRequest::json().body("1")).await.unwrap();
            assert!(tree.shutdown(Duration::from_secs(30)).await.is_clean());
            assert_eq!(log.status().lag, Duration::ZERO);
        }
        keeper.shutdown(DEADLINE).await;
    }

    /// The server of the guide to axum, with an archive that only a shutdown completes.
    #[tokio::main]
    async fn serve_with_archive() -> Result<(), Box<dyn Error>> {
        let log = open_slow(&std::env::current_dir()?).await;
        let keeper = Streamkeeper::builder().storage(log).start().await?;
        let app = StreamService::open(keeper.clone(), HttpConfig::default()).routes();
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        println!("http://{}", listener.local_addr()?);
        serve_until(listener, app, &keeper, streamkeeper::shutdown_signal(), DEADLINE).await?;
        keeper.shutdown(DEADLINE).await;
        Ok(())
    }

    #[tokio::test]
    async fn the_archive_has_every_acknowledged_append_after_each_stop_signal() {
        program::main_of_child(serve_with_archive);
        let json =
            |method| Request::new(method, "/orders").header("content-type", "application/json");
        for signal in program::STOP_SIGNALS {
            let mut server = program::Program::start(&[]);
            let address = server.printed_address().await;
            let mut client = program::connect(address).await;
            client.send(&json("PUT")).await.expect(201);
            for order in 1..100 {
                client.send(&json("POST").body(order.to_string())).await.expect(204);
            }
            drop(client);
            server.stop_during(signal, address, &json("POST"), "100").await.expect(204);

            let url = format!("file://{}", server.dir().join("archive").display());
            let (restored, _) = start(server.dir().join("new-disk"), &url).await.unwrap();
            assert_eq!(
                restored.load::<u32>("orders").await.unwrap().items,
                Vec::from_iter(1..=100)
            );
            restored.shutdown(DEADLINE).await;
        }
    }

    #[tokio::test]
    async fn a_shutdown_completes_the_archive_of_a_shared_log() {
        let dir = tempfile::tempdir().unwrap();
        let log = Arc::new(open_slow(dir.path()).await);
        let keeper = Streamkeeper::builder().shared_storage(log.clone()).start().await.unwrap();
        keeper.create("orders", CreateRequest::json().body("1")).await.unwrap();
        keeper.shutdown(DEADLINE).await;
        assert_eq!(log.status().lag, Duration::ZERO);
        log.close().await;
    }

    #[tokio::test]
    async fn a_backup_omits_the_streams_of_another_storage() -> Result<(), Box<dyn Error>> {
        let dir = tempfile::tempdir()?;
        let data = dir.path().join("data");
        let memory = MemoryStorage::new();
        let builder = Streamkeeper::builder().log(data).storage_for("presence/", memory);
        let keeper = builder.start().await?;
        for name in ["orders", "presence/ada"] {
            keeper.create(name, CreateRequest::json()).await?;
        }
        back_up(dir.path().join("data"), dir.path().join("backup")).await?;
        let copy = Streamkeeper::builder().log(dir.path().join("backup")).start().await?;
        assert_eq!(copy.list("", None, 10).await?.names, [StreamName::new("orders")?]);
        Ok(())
    }

    #[test]
    fn a_program_with_a_crypto_provider_can_create_its_own_http_client() {
        // Fails only if your program has installed a provider already.
        #[allow(deprecated, reason = "ring has no post-quantum algorithms")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let http = reqwest::Client::new();
        assert!(http.get("http://127.0.0.1/").build().is_ok());
    }

    #[test]
    fn both_copies_have_their_orders() {
        super::main().unwrap();
    }
}
