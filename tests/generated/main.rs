//! Generated requests and faults. Each folder compares the results with a reference: single
//! requests, a table of rules, or a model.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod differential;
mod matrix;
mod model;
mod recovery;
mod shutdown;
