//! The product with other programs: browsers, proxies, a certificate authority, tools for
//! deployment, and the commands of the documents.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod acme;
mod browser;
mod deploy;
mod docs;
mod login;
mod proxies;
mod readers;
mod restarts;
mod workers;
mod writers;
