//! Fuzz targets: functions that pass arbitrary bytes to a parser, and panic if the result is wrong.
//!
//! `crates/fuzz/run` searches for inputs that fail, and keeps them in `inputs/TARGET`. `cargo test`
//! runs the kept ones, and some random changes of them.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a panic is how a target reports a finding"
)]

mod archive;
mod batch;
mod erasure;
mod event_id;
mod export;
mod filter;
mod journal;
mod json;
mod query;
mod records;
mod service;
mod splitter;
mod sse;
mod state_protocol;
#[cfg(test)]
mod tests;

/// A function that panics if a parser handles an input incorrectly.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: &[(&str, Target)] = &[
    ("archive", archive::decode),
    ("batch", batch::append),
    ("erasure", erasure::erase),
    ("event-id", event_id::resume),
    ("export", export::import_and_export),
    ("filter", filter::parse_and_match),
    ("journal", journal::check_and_repair),
    ("json", json::frame),
    ("query", query::read),
    ("records", records::decode),
    ("splitter", splitter::split),
    ("sse", sse::follow),
    ("state-protocol", state_protocol::add_offsets),
];

/// The target with a name.
///
/// # Panics
///
/// There is no such target.
pub fn target(name: &str) -> Target {
    let found = TARGETS.iter().find(|(target, _)| *target == name);
    found.unwrap_or_else(|| panic!("there is no target {name}")).1
}
