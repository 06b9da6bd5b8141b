//! Access to the server: TLS, credentials, permissions, rate limits and quotas.

pub(crate) mod auth;
pub(crate) mod tls;
