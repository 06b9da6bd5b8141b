//! The product with other programs: browsers, and frameworks of JavaScript and Python.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod browser;
mod frameworks;
mod python;
