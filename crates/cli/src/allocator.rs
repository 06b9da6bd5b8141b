//! The allocator of the program, and the return of its free memory to the system.

use std::convert::Infallible;
use std::time::Duration;

use tokio::runtime::Handle;

/// A request takes many small allocations; this allocator makes them cheaper than the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Time between two collections of free memory.
const COLLECT_INTERVAL: Duration = Duration::from_secs(1);

/// Worker threads are idle if on average they work for less than this between two collections.
const IDLE_WORK: Duration = Duration::from_millis(50);

/// Time for which a collection occupies its worker, so that the next one has to wake another.
const HOLD: Duration = Duration::from_millis(1);

/// With less memory than this, the free blocks of large bodies could exceed it.
const SMALL_MEMORY_BYTES: u64 = 512 << 20;

/// Size in KiB from which a process with little memory returns a free block at once.
const LARGE_BLOCK_KIB: std::ffi::c_long = 1 << 10;

/// Adapts the allocator to `--memory`. Usually it keeps free blocks for some seconds.
pub(crate) fn fit(memory: Option<u64>) {
    if memory
        .or_else(streamkeeper_server::available_memory)
        .is_some_and(|bytes| bytes < SMALL_MEMORY_BYTES)
    {
        mimalloc::option_set(mimalloc::sys::mi_option_arena_purge_immediate_size, LARGE_BLOCK_KIB);
    }
}

/// Returns free memory to the system while the program is idle. Never ends.
///
/// mimalloc has no thread for this. Each thread returns only its own pages, and only while it
/// allocates.
pub(crate) async fn return_free_memory() -> Infallible {
    let runtime = Handle::current().metrics();
    let workers = runtime.num_workers();
    let work =
        || (0..workers).map(|worker| runtime.worker_total_busy_duration(worker)).sum::<Duration>();
    loop {
        let before = work();
        tokio::time::sleep(COLLECT_INTERVAL).await;
        // Without force, pages that were freed in the last seconds stay for reuse.
        mimalloc::collect(false);
        if work().saturating_sub(before) < IDLE_WORK * workers as u32 {
            let collect = |_| async {
                mimalloc::collect(false);
                std::thread::sleep(HOLD);
            };
            (0..workers).map(collect).collect::<tokio::task::JoinSet<()>>().join_all().await;
        }
    }
}
