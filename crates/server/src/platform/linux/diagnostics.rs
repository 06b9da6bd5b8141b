//! Asks Linux about one socket (`sock_diag(7)`). That needs neither its descriptor nor `unsafe`, and
//! so also works for the socket of a client on this machine.

use std::net::SocketAddr;
use std::os::fd::OwnedFd;

use netlink_packet_core::{NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_sock_diag::inet::{self, ExtensionFlags, InetRequest, InetResponseHeader};
use netlink_packet_sock_diag::unix::{self, ShowFlags, UnixRequest, UnixResponse};
use netlink_packet_sock_diag::{AF_INET, AF_INET6, IPPROTO_TCP, SockDiagMessage, TCP_LISTEN};
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink, recv, send, socket_with,
};

const NO_COOKIE: [u8; 8] = [0xff; 8];

/// The index of `lo`. A lookup with it also finds the sockets that are bound to that interface.
const LOOPBACK_INTERFACE: u32 = 1;

/// A connection to the kernel's diagnostics. No request blocks.
#[derive(Debug)]
pub(super) struct Diagnostics(OwnedFd);

impl Diagnostics {
    /// Connects; `None` if the system refuses, as a sandbox may.
    pub(super) fn open() -> Option<Self> {
        let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
        socket_with(AddressFamily::NETLINK, SocketType::DGRAM, flags, Some(netlink::SOCK_DIAG))
            .inspect_err(|error| tracing::debug!(%error, "cannot ask the system about sockets"))
            .ok()
            .map(Self)
    }

    /// The connected TCP socket with these addresses. The kernel finds it in a hash table.
    pub(super) fn connection(
        &self,
        local: SocketAddr,
        peer: SocketAddr,
    ) -> Option<InetResponseHeader> {
        self.tcp(local, peer).filter(|found| found.state != TCP_LISTEN)
    }

    /// The TCP socket with these addresses, or else the listener at `local`.
    pub(super) fn tcp(&self, local: SocketAddr, peer: SocketAddr) -> Option<InetResponseHeader> {
        let source_address = local.ip().to_canonical();
        let socket_id = inet::SocketId {
            source_port: local.port(),
            destination_port: peer.port(),
            source_address,
            destination_address: peer.ip().to_canonical(),
            interface_id: match peer {
                SocketAddr::V6(peer) if peer.scope_id() != 0 => peer.scope_id(),
                _ => LOOPBACK_INTERFACE,
            },
            cookie: NO_COOKIE,
        };
        let request = InetRequest {
            family: if source_address.is_ipv4() { AF_INET } else { AF_INET6 },
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::empty(),
            states: inet::StateFlags::all(),
            socket_id,
        };
        match self.ask(SockDiagMessage::InetRequest(request))? {
            SockDiagMessage::InetResponse(found) => Some(found.header),
            _ => None,
        }
    }

    /// The Unix socket with this inode.
    pub(super) fn unix(&self, inode: u32, show_flags: ShowFlags) -> Option<UnixResponse> {
        let state_flags = unix::StateFlags::all();
        let request = UnixRequest { state_flags, inode, show_flags, cookie: NO_COOKIE };
        match self.ask(SockDiagMessage::UnixRequest(request))? {
            SockDiagMessage::UnixResponse(found) => Some(*found),
            _ => None,
        }
    }

    /// Sends a request about one socket. `None` for an error, as for a socket that does not exist.
    fn ask(&self, request: SockDiagMessage) -> Option<SockDiagMessage> {
        let mut request = NetlinkMessage::from(request);
        request.header.flags = NLM_F_REQUEST;
        request.finalize();
        let mut bytes = vec![0; request.buffer_len()];
        request.serialize(&mut bytes);
        // The system queues its only reply before `send` returns.
        send(&self.0, &bytes, SendFlags::empty()).ok()?;
        let mut reply = [0; 1024];
        let (received, _) = recv(&self.0, &mut reply[..], RecvFlags::empty()).ok()?;
        match NetlinkMessage::deserialize(&reply[..received]).ok()?.payload {
            NetlinkPayload::InnerMessage(reply) => Some(reply),
            _ => None,
        }
    }
}
