//! The product as its users see it: over HTTP, in browsers and frameworks, in its documents, and
//! with the data and programs of earlier releases.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod blackbox;
mod browser;
mod docs;
mod frameworks;
mod python;
mod releases;
