//! The allocator of the program, and the return of its free memory to the system.

use std::convert::Infallible;
use std::hint::black_box;
use std::time::Duration;

/// A request takes many small allocations; this allocator makes them cheaper than the system's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Time for which mimalloc keeps free memory for reuse.
const PURGE_DELAY: Duration = Duration::from_secs(1);

/// Size of a block that has pages of its own in mimalloc. It is never written, so it takes no
/// memory.
const LARGE_BYTES: usize = 8 << 20;

/// Returns free memory to the system while the program is idle. Never ends.
///
/// mimalloc has no thread for this: it returns old free pages only when it frees another page.
/// Freeing a large block triggers that, without the `unsafe` call of `mi_collect`.
pub(crate) async fn return_free_memory() -> Infallible {
    loop {
        tokio::time::sleep(PURGE_DELAY).await;
        drop(black_box(Vec::<u8>::with_capacity(LARGE_BYTES)));
    }
}
