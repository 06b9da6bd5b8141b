//! Reads the sockets of many live appends in rounds.
//!
//! Read at once, each token would wake a thread, get a sync of its own, and run code that has left
//! the processor's caches. No client waits for the acknowledgement of a token, and a reader does
//! not notice a few milliseconds. So these sockets move to a second reactor, which pauses after
//! each poll. Their tasks stay where they are, and other requests never wait.
//!
//! hyper enlarges its buffer for a fast writer. If that would take too much memory for all live
//! appends, their reads are small, so that no buffer grows.

use std::io;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

/// Time between two polls of the reactor.
const PAUSE: Duration = Duration::from_millis(5);

/// Number of live appends from which on they are read in rounds.
const MANY: usize = 16;

/// A writer that sends this many bytes at once would lose throughput in the pauses.
const BULK_BYTES: usize = 4 << 10;

/// The live appends of a listener, and their reactor.
#[derive(Debug, Default)]
pub(super) struct Trickles {
    open: AtomicUsize,
    /// Started on first use. Its thread ends when the sender is dropped.
    reactor: OnceLock<Option<(Handle, oneshot::Sender<()>)>>,
}

/// Chooses the reactor of one socket.
#[derive(Debug, Default)]
pub(super) struct Trickle {
    all: Arc<Trickles>,
    /// The number of live appends beyond which reads are small.
    max_fast: usize,
    is_counted: bool,
    is_in_rounds: bool,
    /// Whether the live append has had a large read, or is a live batch.
    is_exempt: bool,
}

impl Trickle {
    pub(super) fn new(all: Arc<Trickles>, max_fast: usize) -> Self {
        Self { all, max_fast, is_counted: false, is_in_rounds: false, is_exempt: false }
    }

    /// The maximum size of the next read, if it has one.
    pub(super) fn read_limit(&self) -> Option<usize> {
        (self.is_counted && self.all.open.load(Ordering::Relaxed) > self.max_fast)
            .then_some(BULK_BYTES)
    }

    /// Notes the size of a read.
    pub(super) fn received(&mut self, bytes: usize) {
        self.is_exempt = self.is_counted && (self.is_exempt || bytes >= BULK_BYTES);
    }

    /// Keeps a live batch out of the rounds, because its client waits for each line.
    pub(super) fn exempt(&mut self) {
        self.is_exempt = true;
    }

    /// Moves a socket to the right reactor, before a read.
    pub(super) fn place(&mut self, stream: &mut TcpStream, has_live_append: bool) {
        self.count(has_live_append);
        let in_rounds =
            has_live_append && !self.is_exempt && self.all.open.load(Ordering::Relaxed) >= MANY;
        if in_rounds == self.is_in_rounds {
            return;
        }
        let reactor = in_rounds.then(|| self.all.reactor.get_or_init(start));
        let _entered = match reactor {
            Some(Some((reactor, _))) => Some(reactor.enter()),
            Some(None) => return,
            None => None,
        };
        // Without a free descriptor, the socket works where it is.
        if let Ok(moved) = registered_again(stream) {
            (*stream, self.is_in_rounds) = (moved, in_rounds);
        }
    }

    fn count(&mut self, is_open: bool) {
        match (std::mem::replace(&mut self.is_counted, is_open), is_open) {
            (false, true) => _ = self.all.open.fetch_add(1, Ordering::Relaxed),
            (true, false) => _ = self.all.open.fetch_sub(1, Ordering::Relaxed),
            _ => {}
        }
    }
}

impl Drop for Trickle {
    fn drop(&mut self) {
        self.count(false);
    }
}

/// Returns the same socket in the reactor of the current runtime.
fn registered_again(stream: &TcpStream) -> io::Result<TcpStream> {
    TcpStream::from_std(stream.as_fd().try_clone_to_owned()?.into())
}

fn start() -> Option<(Handle, oneshot::Sender<()>)> {
    let start = || {
        // The thread comes first: if it could not start, dropping the runtime here would panic.
        let (give, take) = mpsc::channel::<Runtime>();
        let (stop, stopped) = oneshot::channel();
        let run = move || take.recv().map(|runtime| runtime.block_on(stopped));
        thread::Builder::new().name("live-appends".into()).spawn(run)?;
        let pause = || thread::sleep(PAUSE);
        let runtime = Builder::new_current_thread().enable_io().on_thread_unpark(pause).build()?;
        let handle = runtime.handle().clone();
        give.send(runtime).map_err(|_| io::ErrorKind::BrokenPipe)?;
        io::Result::Ok((handle, stop))
    };
    start().inspect_err(|error| tracing::warn!(%error, "cannot read live appends in rounds")).ok()
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_small_pieces_among_many_live_appends_wait_and_no_byte_is_lost() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut stream = listener.accept().await.unwrap().0;
        let all = Arc::new(Trickles::default());
        let mut trickle = Trickle::new(all.clone(), MANY - 1);
        let mut others = Vec::new();
        for (open, has_live_append, read, in_rounds) in [
            (MANY - 1, true, 70, false),
            (MANY, true, BULK_BYTES, true),
            (MANY, true, 70, false),
            (MANY, true, 70, false),
            (MANY, false, BULK_BYTES, false),
            (MANY, true, 70, true),
            (MANY, false, 70, false),
            (MANY, true, 70, true),
            (1, true, 70, false),
        ] {
            others.resize_with(open - 1, || Trickle::new(all.clone(), MANY - 1));
            others.iter_mut().for_each(|other| other.count(true));
            client.write_u8(1).await.unwrap();
            trickle.place(&mut stream, has_live_append);
            assert_eq!(trickle.is_in_rounds, in_rounds, "{open} open, {read} bytes");
            assert_eq!(trickle.read_limit().is_some(), has_live_append && open == MANY);
            client.write_u8(2).await.unwrap();
            assert_eq!(stream.read_u16().await.unwrap(), 0x0102);
            trickle.received(read);
        }
    }
}
