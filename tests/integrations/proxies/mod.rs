//! The server behind real proxies.

mod nginx;
pub(crate) mod shipped;
