//! Input that was read too early, and is read again.

use bytes::Bytes;
use tokio::io::ReadBuf;

/// The bytes that precede the input of a stream.
#[derive(Debug, Default)]
pub(super) struct Unread(Bytes);

impl Unread {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Puts bytes before the others. Copies them, because they may belong to a large buffer.
    pub(super) fn put_back(&mut self, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.0 = [bytes, &self.0].concat().into();
        }
    }

    /// Moves as many bytes into `buffer` as fit. Returns whether there were any.
    pub(super) fn read(&mut self, buffer: &mut ReadBuf<'_>) -> bool {
        if self.is_empty() {
            return false;
        }
        let length = self.0.len().min(buffer.remaining());
        buffer.put_slice(&self.0.split_to(length));
        true
    }
}
