//! The server of a command: how it is chosen and reached, and how its errors are explained.

pub(crate) mod address;
pub(crate) mod admin;
pub(crate) mod auth_variable;
pub(crate) mod binding;
pub(crate) mod connection;
pub(crate) mod contexts;
mod credential;
pub(crate) mod explain;
pub(crate) mod folder;
pub(crate) mod name;
pub(crate) mod nearest;
pub(crate) mod server;
pub(crate) mod trust;
pub(crate) mod waiting;
