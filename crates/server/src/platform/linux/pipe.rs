//! Sends several file parts in one write to the socket, without copying.
//!
//! `sendfile` takes one range of a file, and each call pushes its packets and wakes the receiver.
//! For blocks of 64 KiB, that costs a third more than for a contiguous file. A pipe can collect
//! references to the pages of several ranges, and pass them to the socket at once.

use std::cell::Cell;
use std::io;
use std::os::fd::OwnedFd;

use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use streamkeeper_storage::FilePart;
use tokio::net::TcpStream;

use super::send_file;

/// Capacity of a pipe in bytes. Each page that a part touches counts as a whole.
const PIPE_BYTES: usize = 512 << 10;

thread_local! {
    /// An empty pipe. One for each connection would take two more descriptors for each.
    static SPARE: Cell<Option<Pipe>> = const { Cell::new(None) };
}

/// Sends as much of some file parts as the socket accepts. Without a free descriptor for a pipe,
/// sends only from the first part.
pub(crate) fn send_files(stream: &TcpStream, parts: &[FilePart]) -> io::Result<usize> {
    let pipe = if parts.len() > 1 { SPARE.take().or_else(Pipe::new) } else { None };
    let Some(pipe) = pipe else {
        return parts.first().map_or(Ok(0), |first| send_file(stream, first));
    };
    let filled = pipe.fill(parts);
    let sent = splice(&pipe.output, None, stream, None, filled, SpliceFlags::NONBLOCK)?;
    // Otherwise the pipe is closed, so that its rest cannot reach another client.
    if sent == filled {
        SPARE.set(Some(pipe));
    }
    Ok(sent)
}

struct Pipe {
    output: OwnedFd,
    input: OwnedFd,
}

impl Pipe {
    fn new() -> Option<Self> {
        let (output, input) = pipe_with(PipeFlags::CLOEXEC).ok()?;
        fcntl_setpipe_size(&input, PIPE_BYTES).ok()?;
        Some(Self { output, input })
    }

    /// Adds the parts, up to the first byte that does not fit or cannot be read. Returns the number
    /// of bytes that were added.
    fn fill(&self, parts: &[FilePart]) -> usize {
        let mut filled = 0;
        for part in parts {
            let length = usize::try_from(part.length).unwrap_or(usize::MAX);
            let mut offset = part.offset;
            let added = splice(
                &part.file,
                Some(&mut offset),
                &self.input,
                None,
                length,
                SpliceFlags::NONBLOCK,
            );
            filled += added.unwrap_or(0);
            if added != Ok(length) {
                break;
            }
        }
        filled
    }
}
