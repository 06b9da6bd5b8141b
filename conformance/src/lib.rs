//! Runs the official Durable Streams suite and the official TypeScript client against the
//! `streamkeeper` binary.
//!
//! A run is three steps: start a [server](streamkeeper_testkit::Server), [`vitest::run`] a folder
//! or file of tests against its URL, and list the [`verdict::problems`] of the [`report::Report`].

pub mod balancer;
pub mod report;
pub mod signing_proxy;
pub mod verdict;
pub mod vitest;

pub use balancer::Balancer;

use std::path::Path;

/// The folder of this package: `package.json` and the JavaScript tests.
pub fn package_dir() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}
