//! The allocator of the program, and the return of its free memory to the system.

use std::convert::Infallible;
use std::time::Duration;

/// A request takes many small allocations; this allocator makes them cheaper than the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Time between two collections of free memory.
const COLLECT_INTERVAL: Duration = Duration::from_secs(1);

/// Returns free memory to the system while the program is idle. Never ends.
///
/// mimalloc has no thread for this: on its own, it returns old free pages only during other calls.
pub(crate) async fn return_free_memory() -> Infallible {
    loop {
        tokio::time::sleep(COLLECT_INTERVAL).await;
        // Without force, pages that were freed in the last seconds stay for reuse.
        mimalloc::collect(false);
    }
}
