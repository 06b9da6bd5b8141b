//! Fuzz targets: functions that pass arbitrary bytes to a parser, and panic if the result is wrong.
//!
//! `crates/fuzz/run` searches for inputs that fail, and keeps them in `inputs/TARGET`. `cargo test`
//! runs the kept ones.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a panic is how a target reports a finding"
)]

mod export;
mod journal;
mod json;
mod records;
mod sse;
mod state_protocol;
#[cfg(test)]
mod tests;

/// A function that panics if a parser handles an input incorrectly.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: &[(&str, Target)] = &[
    ("export", export::import_and_export),
    ("journal", journal::check_and_repair),
    ("json", json::frame),
    ("records", records::decode),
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
