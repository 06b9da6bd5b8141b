//! Writes from files and in shared packets, and the options of a socket that sends.

use std::io::{self, IoSlice, IoSliceMut};
use std::net::IpAddr;
use std::sync::Arc;

use rustix::io::{ReadWriteFlags, preadv2};
use rustix::net::{SendFlags, sendmsg, sockopt};
use socket2::SockRef;
use streamkeeper_storage::FilePart;
use tokio::net::TcpStream;

use crate::platform::SMALL_BUFFER_BYTES;

/// Maximum gap in bytes between two adjacent parts of a file, such as the header of a block.
const ADJACENT_BYTES: u64 = 16 << 10;

/// Limits the unsent data of a socket to `max_bytes`, and further if its queues are unknown. Data
/// in flight is not limited, so distant readers stay fast.
pub(crate) fn limit_unsent(stream: &TcpStream, max_bytes: Option<u32>, has_queues: bool) {
    let without_queues = (!has_queues).then_some(SMALL_BUFFER_BYTES);
    if let Some(bytes) = max_bytes.into_iter().chain(without_queues).min() {
        // Unix sockets lack the option, and have small buffers.
        _ = SockRef::from(stream).set_tcp_notsent_lowat(bytes);
    }
}

/// Stops the pacing of packets to a loopback address, such as that of a proxy. No link can be
/// congested there, and the timers of BBR would halve the speed of large responses.
pub(crate) fn unpace_loopback(stream: &TcpStream, peer: IpAddr) {
    if peer.to_canonical().is_loopback() {
        // Reno does not pace, and every Linux has it. After a refusal, the default remains.
        _ = SockRef::from(stream).set_tcp_congestion(b"reno");
    }
}

/// Holds incomplete packets back, or sends them. The next write reports a broken socket.
pub(crate) fn set_cork(stream: &TcpStream, is_corked: bool) {
    _ = sockopt::set_tcp_cork(stream, is_corked);
}

/// Sends data that more data follows immediately.
pub(crate) fn send_more(stream: &TcpStream, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
    let flags = SendFlags::MORE | SendFlags::NOSIGNAL;
    Ok(sendmsg(stream, pieces, &mut Default::default(), flags)?)
}

/// Sends as much of a file part as the socket accepts, without copying.
pub(crate) fn send_file(stream: &TcpStream, part: &FilePart) -> io::Result<usize> {
    let length = usize::try_from(part.length).unwrap_or(usize::MAX);
    Ok(rustix::fs::sendfile(stream, &part.file, Some(&mut part.offset.clone()), length)?)
}

/// Whether the page cache contains the first and the last byte of each group of adjacent parts.
/// Otherwise sending them could block on the disk.
pub(crate) fn is_cached(parts: &[FilePart]) -> bool {
    parts.chunk_by(is_adjacent).all(|group| {
        let first = &group[0];
        let last = &group[group.len() - 1];
        has_byte(first, first.offset) && has_byte(last, last.offset + last.length.saturating_sub(1))
    })
}

fn is_adjacent(part: &FilePart, next: &FilePart) -> bool {
    let gap = next.offset.checked_sub(part.offset + part.length);
    Arc::ptr_eq(&part.file, &next.file) && gap.is_some_and(|gap| gap <= ADJACENT_BYTES)
}

/// Whether the page cache contains the byte at an offset of a part's file.
fn has_byte(part: &FilePart, offset: u64) -> bool {
    let mut byte = [0];
    let buffers = &mut [IoSliceMut::new(&mut byte)];
    preadv2(&part.file, buffers, offset, ReadWriteFlags::NOWAIT).is_ok_and(|read| read == 1)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    fn congestion_control(stream: &TcpStream) -> String {
        sockopt::tcp_congestion(stream).unwrap()
    }

    #[tokio::test]
    async fn only_loopback_peers_get_another_congestion_control() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let local = ["127.0.0.1", "127.0.0.6", "::1", "::ffff:127.0.0.1"];
        let distant = ["192.0.2.1", "10.0.0.1", "2001:db8::1", "::ffff:192.0.2.1"];
        for peer in local.into_iter().chain(distant) {
            let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
            let default = congestion_control(&stream);
            unpace_loopback(&stream, peer.parse().unwrap());
            let expected = if local.contains(&peer) { "reno" } else { &default };
            assert_eq!(congestion_control(&stream), expected, "{peer}");
        }
    }
}
