//! The official suite and the official client against the `streamkeeper` binary. `setups.rs`
//! repeats them with other backends and settings.

mod kit;

use kit::{LOG, MEMORY, official_client, official_suite};

#[test]
fn suite_log_default_page() {
    official_suite("suite-log-default-page", LOG);
}

#[test]
fn client_memory_default_page() {
    official_client("client-memory-default-page", MEMORY);
}
