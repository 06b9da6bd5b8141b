//! The product as its users see it: over HTTP, and with the data and programs of earlier
//! releases.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod blackbox;
mod differential;
mod matrix;
mod model;
mod releases;
