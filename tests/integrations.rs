//! The product with other programs: browsers, tools for deployment, and the commands of the
//! documents.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod browser;
mod deploy;
mod docs;
