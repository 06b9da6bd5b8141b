//! Sends file parts from the page cache to the socket with `sendfile`, without copying.

use std::io;
use std::os::unix::fs::FileExt;

use streamkeeper_storage::FilePart;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::connection::socket::WatchedSocket;
use crate::platform::{is_cached, send_file};

/// Number of bytes per read if the page cache does not contain the data. Not counted in the memory
/// budget, like small responses: the number of connections limits it.
const READ_BYTES: u64 = 64 << 10;

/// Number of bytes from which queued parts are sent. Adjacent parts then share their probes of the
/// page cache. More bytes would delay other requests.
const WRITE_BYTES: u64 = 224 << 10;

/// File parts that wait to be sent together.
#[derive(Default)]
pub(super) struct FileQueue {
    parts: Vec<FilePart>,
}

impl FileQueue {
    /// Queues a part, and sends the queue if it is long enough.
    pub(super) async fn send(
        &mut self,
        socket: &mut WatchedSocket,
        part: FilePart,
    ) -> io::Result<()> {
        if part.length > 0 {
            self.parts.push(part);
        }
        let queued: u64 = self.parts.iter().map(|part| part.length).sum();
        if queued >= WRITE_BYTES { self.flush(socket).await } else { Ok(()) }
    }

    /// Sends all queued parts. Data outside of the page cache is read by a blocking thread.
    pub(super) async fn flush(&mut self, socket: &mut WatchedSocket) -> io::Result<()> {
        while !self.parts.is_empty() {
            match send_cached(socket, &self.parts).await {
                Ok(sent) if sent > 0 => self.skip(sent as u64),
                // The data is not cached, or the file system cannot send it. A disconnected client
                // is detected by the next write.
                _ => {
                    let next = self.parts[0].split_to(READ_BYTES);
                    let bytes = tokio::task::spawn_blocking(move || read(&next));
                    socket.write_all(&bytes.await.map_err(io::Error::other)??).await?;
                }
            }
            self.parts.retain(|part| part.length > 0);
        }
        Ok(())
    }

    fn skip(&mut self, mut bytes: u64) {
        for part in &mut self.parts {
            bytes -= part.split_to(bytes).length;
        }
    }
}

fn read(part: &FilePart) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(part.length).map_err(io::Error::other)?];
    part.file.read_exact_at(&mut bytes, part.offset)?;
    Ok(bytes)
}

/// Sends as much as the socket accepts. Returns 0 if the data is not cached.
async fn send_cached(socket: &WatchedSocket, parts: &[FilePart]) -> io::Result<usize> {
    let send = |stream: &TcpStream| {
        if is_cached(parts) { send_parts(stream, parts) } else { Ok(0) }
    };
    std::future::poll_fn(|context| socket.poll_send(context, send)).await
}

/// Sends parts up to the first one that the socket does not accept completely.
fn send_parts(stream: &TcpStream, parts: &[FilePart]) -> io::Result<usize> {
    let mut total = 0;
    for part in parts {
        let sent = match send_file(stream, part) {
            // The next call reports the error.
            Err(_) if total > 0 => break,
            sent => sent?,
        };
        total += sent;
        if (sent as u64) < part.length {
            break;
        }
    }
    Ok(total)
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::ops::Range;
    use std::sync::Arc;

    use futures::future::join;
    use proptest::prelude::*;
    use socket2::SockRef;
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::connection::activity::Activity;

    const FILE_BYTES: usize = 600_000;

    fn content() -> Vec<u8> {
        (0..FILE_BYTES).map(|at| (at % 251) as u8).collect()
    }

    /// Sends ranges of a file through a socket with this buffer size. Returns the result, and the
    /// data that the client has received.
    async fn transfer(ranges: &[Range<usize>], buffer: usize) -> (io::Result<()>, Vec<u8>) {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&content()).unwrap();
        let file = Arc::new(file);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let stream = listener.accept().await.unwrap().0;
        stream.set_nodelay(true).unwrap();
        SockRef::from(&stream).set_send_buffer_size(buffer).unwrap();
        let sending = async move {
            let mut socket =
                WatchedSocket::new(stream, Arc::new(Activity::default()), Default::default());
            let mut files = FileQueue::default();
            for range in ranges {
                let offset = range.start as u64;
                let part = FilePart { file: file.clone(), offset, length: range.len() as u64 };
                files.send(&mut socket, part).await?;
            }
            files.flush(&mut socket).await
        };
        let mut received = Vec::new();
        let (sent, read) = join(sending, client.read_to_end(&mut received)).await;
        read.unwrap();
        (sent, received)
    }

    #[tokio::test]
    async fn nothing_is_sent_after_a_part_that_was_cut() {
        let (sent, received) = transfer(&[1000..2000, 599_990..600_010, 0..10], 1 << 20).await;
        assert_eq!(sent.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
        let intact = [&content()[1000..2000], &content()[599_990..]].concat();
        assert!(received.len() >= 1000 && intact.starts_with(&received));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn a_client_receives_exactly_the_parts_however_full_its_socket_is(
            parts in prop::collection::vec((0..300_000_usize, 0..150_000_usize), 0..20),
            buffer in 70_000..400_000_usize,
        ) {
            let ranges: Vec<_> = parts.iter().map(|(at, length)| *at..at + length).collect();
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let (sent, received) = runtime.unwrap().block_on(transfer(&ranges, buffer));
            sent.unwrap();
            let content = content();
            let expected: Vec<_> = ranges.into_iter().map(|range| &content[range]).collect();
            prop_assert!(received == expected.concat());
        }
    }
}
