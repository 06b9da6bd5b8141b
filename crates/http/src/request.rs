//! Parses and checks requests: their origin, sender, target, query, conditions and body.

pub(crate) mod authorization;
pub(crate) mod body;
pub(crate) mod condition;
pub(crate) mod control_route;
pub(crate) mod cors;
pub(crate) mod host;
pub(crate) mod idempotency_key;
pub(crate) mod lease;
pub(crate) mod live_end;
pub(crate) mod name_prefix;
pub(crate) mod operation;
pub(crate) mod origin;
pub(crate) mod peer_port;
pub(crate) mod query;
pub(crate) mod strict_headers;
pub(crate) mod target;
