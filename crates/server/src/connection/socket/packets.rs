//! Writes from files, and in shared packets, where the system has them.

use std::io;
use std::task::{Context, Poll};

use streamkeeper_http::server::FileCopy;
use tokio::net::TcpStream;

use super::{JOINED_BYTES, WatchedSocket};
use crate::connection::state::ConnectionState;
use crate::platform::{send_file, send_more, set_cork, unpace_loopback};

/// Size of a full HTTP/2 frame for most clients. Each frame is a write of its own.
const FRAME_BYTES: usize = 16 << 10;

/// Size from which a page is sent to a local client without pacing. Pages of 100 KB are faster with
/// it.
const UNPACED_BYTES: u64 = 1 << 20;

/// The time for which the system holds data back, in order to fill its packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cork {
    /// `MSG_MORE`, for HTTP/2, which flushes after each frame.
    UntilRead,
    /// `TCP_CORK`, for `sendfile`, which has no flags.
    UntilFlush,
}

impl WatchedSocket {
    /// Sends pieces in the way that the state of the connection calls for. `None` if they have to
    /// be written as usual.
    pub(super) fn poll_send_by_state(
        &mut self,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
        length: usize,
    ) -> Option<Poll<io::Result<usize>>> {
        let state = self.activity.state().clone();
        match state {
            ConnectionState::Http2 if length >= FRAME_BYTES => {
                // The task is polled again, and its next read sends what is held back.
                if self.cork.replace(Cork::UntilRead).is_none() {
                    context.waker().wake_by_ref();
                }
            }
            // The head waits for the body.
            ConnectionState::HeadOfPage => {}
            ConnectionState::Copy(copy) if length > JOINED_BYTES => {
                return self.poll_send_copy(context, &copy, pieces, length);
            }
            _ => return None,
        }
        Some(self.poll_send(context, |stream| send_more(stream, pieces)))
    }

    /// Calls `send`, which must not block, when the socket is writable.
    pub(in crate::connection) fn poll_send(
        &self,
        context: &mut Context<'_>,
        send: impl Fn(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        loop {
            if self.stream.poll_write_ready(context)?.is_pending() {
                return self.sent(Poll::Pending);
            }
            match self.stream.try_io(tokio::io::Interest::WRITABLE, || send(&self.stream)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return self.sent(Poll::Ready(sent)),
            }
        }
    }

    /// Sends the first pieces if they, or those after a response head, have a copy in a file.
    /// `None` if they have to be written as usual, which also reports the errors of the socket.
    fn poll_send_copy(
        &mut self,
        context: &mut Context<'_>,
        copy: &FileCopy,
        pieces: &[io::IoSlice<'_>],
        length: usize,
    ) -> Option<Poll<io::Result<usize>>> {
        let sent = if let Some(part) = copy.find(pieces) {
            if part.length < length as u64 && self.cork.replace(Cork::UntilFlush).is_none() {
                // The end of a JSON array would take a packet of its own.
                set_cork(&self.stream, true);
            }
            self.poll_send(context, |stream| send_file(stream, &part))
        } else {
            copy.find(&pieces[1..])?;
            self.poll_send(context, |stream| send_more(stream, &pieces[..1]))
        };
        (!matches!(sent, Poll::Ready(Err(_)))).then_some(sent)
    }

    /// Prepares the socket for a page of `length` bytes.
    pub(in crate::connection) fn expect_page(&self, length: u64) {
        if length >= UNPACED_BYTES
            && let Ok(peer) = self.stream.peer_addr()
        {
            unpace_loopback(&self.stream, peer.ip());
        }
    }

    /// Sends data that is held back in this way. The next read or write reports a broken socket.
    pub(super) fn uncork(&mut self, due: Cork) {
        match self.cork.take_if(|cork| *cork == due) {
            // Setting the option again sends the data.
            Some(Cork::UntilRead) => _ = self.stream.set_nodelay(true),
            Some(Cork::UntilFlush) => set_cork(&self.stream, false),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::io::Read;
    use std::pin::Pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::task::{Wake, Waker};

    use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

    use super::*;
    use crate::connection::activity::Activity;

    struct IsWoken(AtomicBool);

    impl Wake for IsWoken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn a_full_http_2_frame_is_sent_by_the_next_poll() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let stream = listener.accept().await.unwrap().0;
        stream.writable().await.unwrap();
        let activity = Arc::new(Activity::default());
        *activity.state() = ConnectionState::Http2;
        let mut socket = WatchedSocket::new(stream, activity, Default::default());
        let is_woken = Arc::new(IsWoken(AtomicBool::new(false)));
        let waker = Waker::from(is_woken.clone());
        let context = &mut Context::from_waker(&waker);

        let mut frame = [7; FRAME_BYTES];
        let sent = Pin::new(&mut socket).poll_write_vectored(context, &[io::IoSlice::new(&frame)]);
        assert_matches!(sent, Poll::Ready(Ok(FRAME_BYTES)));
        assert!(socket.cork.is_some() && is_woken.0.load(Ordering::Relaxed));
        assert!(Pin::new(&mut socket).poll_read(context, &mut ReadBuf::new(&mut [0])).is_pending());
        assert!(socket.cork.is_none());
        client.read_exact(&mut frame).unwrap();
        assert_eq!(frame, [7; FRAME_BYTES]);
    }
}
