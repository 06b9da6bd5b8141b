//! The socket of an HTTP/1 connection, with or without TLS. Ends a read whose client has left.
//!
//! hyper does not read during a response, but it flushes whenever it waits. A client that has left
//! looks like one that has only closed its sending side, and still expects its responses. So once
//! the connection has been silent for [`TIMEOUT`]:
//!
//! * A live read ends, because it could wait forever. So does a worker's request for holds.
//! * Another read sends the first byte of its response early. The system of a client that has left
//!   answers with a reset, which ends the read. Other clients notice nothing.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncBufRead, AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep, sleep};
use tokio_rustls::server::TlsStream;

use super::socket::{ClientSide, WatchedSocket};
use super::state::ConnectionState;
use super::unread::Unread;

/// Time without traffic after which the client is checked, and the time between two checks.
const TIMEOUT: Duration = Duration::from_millis(250);

/// The start of every response.
const FIRST_BYTE: &[u8; 1] = b"H";

/// A socket, or TLS on top of one.
pub(super) trait ByteStream: AsyncRead + AsyncWrite + Unpin {
    fn socket(&mut self) -> &mut WatchedSocket;

    /// Waits for input, its end or an error. The next read returns it.
    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<()> {
        WatchedSocket::poll_input(self.socket(), context)
    }

    /// See [`WatchedSocket::poll_client_side`].
    fn poll_client(&mut self, context: &mut Context<'_>) -> Poll<ClientSide> {
        self.socket().poll_client_side(context)
    }
}

impl ByteStream for WatchedSocket {
    fn socket(&mut self) -> &mut WatchedSocket {
        self
    }
}

impl ByteStream for Box<TlsStream<WatchedSocket>> {
    fn socket(&mut self) -> &mut WatchedSocket {
        self.get_mut().0
    }

    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<()> {
        Pin::new(self).poll_fill_buf(context).map(drop)
    }

    fn poll_client(&mut self, context: &mut Context<'_>) -> Poll<ClientSide> {
        // A client may end TLS and leave its socket open.
        let has_ended =
            matches!(ready!(Pin::new(&mut *self).poll_fill_buf(context)), Ok([]) | Err(_));
        match self.socket().poll_client_side(context) {
            Poll::Pending | Poll::Ready(ClientSide::Open) if has_ended => {
                Poll::Ready(ClientSide::Closed)
            }
            side => side,
        }
    }
}

/// A stream whose flush fails if the client of a read has left.
pub(super) struct Http1Socket<S> {
    pub(super) stream: S,
    /// Input that the last hyper connection has read but not used.
    pub(super) unread: Unread,
    /// Time of the last read or write.
    used: Instant,
    /// Wakes the task for the next check, if the socket will not.
    timer: Option<Pin<Box<Sleep>>>,
    /// Whether the first byte of the next write was sent already.
    is_ahead: bool,
    /// Whether a write has had to wait since the last complete flush.
    has_waited: bool,
}

impl<S: ByteStream> Http1Socket<S> {
    pub(super) fn new(stream: S) -> Self {
        Self {
            stream,
            unread: Unread::default(),
            used: Instant::now(),
            timer: None,
            is_ahead: false,
            has_waited: false,
        }
    }

    /// See [`ByteStream::poll_input`].
    pub(super) fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.unread.is_empty() { self.stream.poll_input(context) } else { Poll::Ready(()) }
    }

    /// Applies the rules of this module. Everything that was written before must be flushed.
    fn check_client(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let activity = self.stream.socket().activity();
        let is_live =
            activity.live_reads() > 0 || matches!(*activity.state(), ConnectionState::Work);
        if !is_live && !matches!(*activity.state(), ConnectionState::Read) {
            return Ok(());
        }
        let Poll::Ready(side) = self.stream.poll_client(context) else { return Ok(()) };
        let left = TIMEOUT.checked_sub(self.used.elapsed());
        let may_have_left = side == ClientSide::Closed && left.is_none();
        if side == ClientSide::Reset || may_have_left && is_live {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        if may_have_left && !self.is_ahead {
            let written = Pin::new(&mut self.stream).poll_write(context, FIRST_BYTE)?;
            self.is_ahead = written == Poll::Ready(FIRST_BYTE.len());
        }
        let timer = self.timer.insert(Box::pin(sleep(left.unwrap_or(TIMEOUT))));
        if timer.as_mut().poll(context).is_ready() {
            context.waker().wake_by_ref();
        }
        Ok(())
    }
}

impl<S: ByteStream> AsyncRead for Http1Socket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.unread.read(buffer) {
            ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        }
        self.used = Instant::now();
        Poll::Ready(Ok(()))
    }
}

impl<S: ByteStream> AsyncWrite for Http1Socket<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.stream.socket().activity().begin_write();
        if std::mem::take(&mut self.is_ahead) {
            debug_assert!(pieces[0].starts_with(FIRST_BYTE));
            return Poll::Ready(Ok(FIRST_BYTE.len()));
        }
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.used = Instant::now();
        self.has_waited |= written.is_pending();
        written
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.stream.socket().activity().flushed();
        // While hyper holds output, it may read the next request, but does not run its handler. It
        // does not look at that request again after the flush, and no other wake-up would follow.
        if std::mem::take(&mut self.has_waited) {
            context.waker().wake_by_ref();
        }
        Poll::Ready(self.check_client(context))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
