//! The server behind real proxies.

mod nginx;
mod pipes_behind_nginx;
