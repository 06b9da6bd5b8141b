//! Handles outside of the system's runtime: on plain threads, and after the runtime has ended.

use std::time::Duration;

use futures::executor::block_on;
use streamkeeper::server::ServerExt;
use streamkeeper::storage_log::{LogOptions, LogStorage};
use streamkeeper::{ReadFrom, Streamkeeper, SystemConfig, Unavailable};
use streamkeeper_testkit::{DEADLINE, Log};
use tokio::runtime::{Builder, Runtime};

use crate::kit::*;

fn runtime() -> Runtime {
    Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap()
}

#[test]
fn calls_work_on_a_plain_thread() {
    let dir = tempfile::tempdir().unwrap();
    let runtime = runtime();
    // Reads then reach the log, which needs a runtime.
    let config = SystemConfig::default().recent_bytes_per_stream(0);
    let keeper =
        runtime.block_on(Streamkeeper::builder().log(&dir).config(config).start()).unwrap();
    block_on(async {
        let guard = keeper.shutdown_guard(DEADLINE);
        keeper.create("s", stream().body("a")).await.unwrap();
        // Each of the two starts the stream, and one waits for the other.
        keeper.hand_over(|_| true).await;
        let (first, second) =
            futures::join!(keeper.append("s", message("b")), keeper.append("s", message("b")));
        first.and(second).unwrap();
        assert_eq!(contents(&keeper, &name("s")).await, "abb");
        let wait = Duration::from_millis(10);
        assert!(keeper.read_live("s", ReadFrom::Now, ALL, wait).await.unwrap().chunks.is_empty());
        keeper.create("fork", fork_of(&name("s"))).await.unwrap();
        assert_eq!(keeper.list("", None, 10).await.unwrap().names.len(), 2);
        keeper.delete("fork").await.unwrap();
        keeper.retention().check_now().await.unwrap();
        assert!(guard.shutdown().await.is_clean());
    });
}

#[test]
fn the_end_of_the_runtime_stops_the_system_and_frees_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let first = runtime();
    let keeper = first.block_on(Streamkeeper::builder().log(&dir).start()).unwrap();
    block_on(keeper.create("s", stream())).unwrap();
    let mut waiting = Box::pin(keeper.read_live("s", ReadFrom::Now, ALL, Duration::MAX));
    assert!(block_on(async { futures::poll!(&mut waiting) }).is_pending());
    drop(first);

    LogStorage::open(dir.path(), LogOptions::default()).unwrap();
    assert!(!block_on(waiting).is_ok_and(|page| !page.chunks.is_empty()));
    let calls = async || {
        assert_eq!(keeper.health(), Err(Unavailable::Stopped));
        assert_eq!(keeper.append("s", message("x")).await, Err(Unavailable::Stopped.into()));
        assert_eq!(keeper.metadata("s").await, Err(Unavailable::Stopped.into()));
        assert!(keeper.stopped().await.is_abnormal());
        keeper.shutdown(DEADLINE).await;
    };
    block_on(calls());
    runtime().block_on(calls());
}

#[test]
fn the_log_names_a_missing_shutdown() {
    for shuts_down in [false, true] {
        let log = Log::of_this_thread();
        Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let keeper = Streamkeeper::builder().memory().start().await.unwrap();
            keeper.create("s", stream()).await.unwrap();
            if shuts_down {
                keeper.shutdown(DEADLINE).await;
            }
        });
        let warnings = log.warnings().join("\n");
        assert_eq!(warnings.contains("before `main` returns"), !shuts_down, "{warnings}");
    }
}
