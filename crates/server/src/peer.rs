//! The other end of a connection, as its requests carry it.

use std::net::IpAddr;
use std::sync::Arc;

/// The names in a verified client certificate, as an extension of the requests on its connection.
#[derive(Debug, Clone)]
pub struct ClientCertificate(pub Arc<[String]>);

/// The client address of a connection, as an extension of its requests.
#[derive(Debug, Clone, Copy)]
pub struct Peer(pub IpAddr);
