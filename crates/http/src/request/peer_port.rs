//! The header `Stream-Peer-Port`, by which a client learns that no proxy lies between it and this
//! server. A proxy opens a connection of its own, so the client finds another port than its socket's.

use std::num::NonZeroU16;

use http::request::Parts;
use http::{HeaderMap, StatusCode};

use super::host::proxy::is_forwarded;
use crate::header::{self, STREAM_BATCH, STREAM_PEER_PORT};

/// The answer to a request with `Stream-Batch: live`. It has no port if a proxy has shown itself.
#[derive(Debug, Clone, Copy)]
pub struct PeerPort(Option<NonZeroU16>);

impl PeerPort {
    /// `None` if the request does not ask. `port` is that of the connection's peer.
    pub fn for_request(request: &Parts, port: Option<NonZeroU16>) -> Option<Self> {
        let asks = header::get(&request.headers, &STREAM_BATCH)?.eq_ignore_ascii_case(b"live");
        asks.then(|| Self(port.filter(|_| !is_forwarded(request))))
    }

    /// Sets the header of a success. In a cluster, the stream's owner has named this node's port.
    pub fn announce(self, status: StatusCode, headers: &mut HeaderMap) {
        match self.0 {
            Some(port) if status.is_success() => {
                headers.insert(STREAM_PEER_PORT, port.get().into())
            }
            _ => headers.remove(STREAM_PEER_PORT),
        };
    }
}
