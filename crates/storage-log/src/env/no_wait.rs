//! [`NoWait`], a file that is read only from memory.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use streamkeeper_storage::FilePart;

use super::File;

/// Copying more bytes than this counts as waiting, too.
const MAX_READ_BYTES: usize = 2 << 20;

/// A file whose reads fail instead of waiting for the disk, and set a flag.
pub(crate) struct NoWait {
    pub(crate) file: Arc<dyn File>,
    /// Set when a read would have had to wait. Shared by all files of one operation.
    pub(crate) would_wait: Arc<AtomicBool>,
}

impl File for NoWait {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = if buffer.len() > MAX_READ_BYTES {
            Err(ErrorKind::WouldBlock.into())
        } else {
            self.file.read_cached_at(buffer, offset)
        };
        if read.as_ref().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            self.would_wait.store(true, Ordering::Relaxed);
        }
        read
    }

    /// Does nothing: the next bytes are probably in memory, like the ones just read.
    fn will_read(&self, _: u64, _: u64) {}

    fn part(&self, offset: u64, length: u64) -> Option<FilePart> {
        self.file.part(offset, length)
    }

    fn write_at(&self, _: &[u8], _: u64) -> io::Result<usize> {
        Err(ErrorKind::Unsupported.into())
    }

    fn sync(&self) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn set_len(&self, _: u64) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
}
