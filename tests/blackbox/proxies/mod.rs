//! The server behind real proxies.

mod nginx;
mod process;
mod shipped;
