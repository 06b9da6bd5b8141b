//! The transport between nodes: connections, signatures and the format of requests.

pub(crate) mod arrival;
pub(crate) mod relay;
pub(crate) mod wire;
