//! The product with other programs: browsers, tools for deployment, the commands of the documents,
//! and frameworks of JavaScript.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod browser;
mod deploy;
mod docs;
mod frameworks;
