//! The product with other programs: browsers, tools for deployment, and frameworks of JavaScript
//! and Python.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod browser;
mod deploy;
mod frameworks;
mod python;
