//! The server behind real proxies.

mod nginx;
mod scaling;
pub(crate) mod shipped;
