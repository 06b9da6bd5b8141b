//! The tests that every backend passes.

use streamkeeper_testkit::rig::{self, Tool};

use crate::world::Served;

streamkeeper_storage::storage_contract!(
    {
        if !rig::require(Tool::Nats) {
            return;
        }
        Served::new()
    },
    without_runs
);
