//! The transport between nodes: connections, signatures and the format of requests.

pub(crate) mod arrival;
pub(crate) mod body;
pub(crate) mod connector;
pub(crate) mod forwarders;
pub(crate) mod relay;
pub(crate) mod terms;
pub(crate) mod unreachable;
pub(crate) mod wire;
