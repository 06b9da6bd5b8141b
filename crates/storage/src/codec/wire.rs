//! Primitive types of the encoding: varints, bytes, texts, options.

use streamkeeper_protocol::stream::StreamId;
use streamkeeper_protocol::{Lengths, Timestamp};
use uuid::Uuid;

/// Bytes that no encoder has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("malformed: {0}")]
pub struct Malformed(
    /// The reason.
    pub &'static str,
);

const TOO_SHORT: Malformed = Malformed("the bytes end too early");

/// Appends primitives to a buffer.
pub struct Writer<'a>(
    /// The buffer.
    pub &'a mut Vec<u8>,
);

impl Writer<'_> {
    /// Writes one byte.
    pub fn u8(&mut self, value: u8) {
        self.0.push(value);
    }

    /// Writes a byte, 0 or 1.
    pub fn bool(&mut self, value: bool) {
        self.u8(u8::from(value));
    }

    /// Writes a LEB128 varint: seven bits per byte, lowest first.
    pub fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }

    /// Writes the length as a varint, then the bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
    }

    /// Writes the 16 bytes of a UUID.
    pub fn id(&mut self, id: StreamId) {
        self.0.extend_from_slice(id.as_uuid().as_bytes());
    }

    /// Writes milliseconds since 1970 as a zigzag varint, so that times before 1970 are short, too.
    pub fn time(&mut self, time: Timestamp) {
        let millis = time.as_millis();
        self.varint(((millis << 1) ^ (millis >> 63)) as u64);
    }

    /// Writes a byte 0, or a byte 1 and the value.
    pub fn option<T>(&mut self, value: Option<T>, write: impl FnOnce(&mut Self, T)) {
        self.bool(value.is_some());
        if let Some(value) = value {
            write(self, value);
        }
    }
}

/// Reads primitives from the front of a slice.
pub struct Reader<'a>(
    /// The unread bytes.
    pub &'a [u8],
);

impl<'a> Reader<'a> {
    /// Reads one byte.
    #[inline]
    pub fn u8(&mut self) -> Result<u8, Malformed> {
        let (first, rest) = self.0.split_first().ok_or(TOO_SHORT)?;
        self.0 = rest;
        Ok(*first)
    }

    /// Reads a byte, 0 or 1.
    #[inline]
    pub fn bool(&mut self) -> Result<bool, Malformed> {
        match self.u8()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(Malformed("a flag is neither 0 nor 1")),
        }
    }

    /// Reads a LEB128 varint: seven bits per byte, lowest first.
    #[inline]
    pub fn varint(&mut self) -> Result<u64, Malformed> {
        match self.0 {
            // Fast path: most numbers are small.
            [byte @ ..0x80, rest @ ..] => {
                self.0 = rest;
                Ok(u64::from(*byte))
            }
            _ => self.long_varint(),
        }
    }

    fn long_varint(&mut self) -> Result<u64, Malformed> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8()?;
            let bits = u64::from(byte & 0x7f);
            if bits << shift >> shift != bits {
                return Err(Malformed("a number is too large"));
            }
            value |= bits << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(Malformed("a number is too long"))
    }

    /// Reads a count of items that take at least one byte each. A larger count is an error, so
    /// corrupt data cannot cause a huge allocation.
    #[inline]
    pub fn count(&mut self) -> Result<usize, Malformed> {
        let count = usize::try_from(self.varint()?).unwrap_or(usize::MAX);
        if count > self.0.len() {
            return Err(Malformed("a count is larger than what follows"));
        }
        Ok(count)
    }

    /// Reads the [packed](Lengths::packed) lengths of `count` messages and adds them to `lengths`.
    pub fn lengths(&mut self, count: usize, lengths: &mut Lengths) -> Result<(), Malformed> {
        let taken = lengths.unpack(count as u64, self.0).ok_or(Malformed("not a length"))?;
        self.take(taken).map(|_| ())
    }

    /// Reads a varint length, then that many bytes.
    #[inline]
    pub fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let length = self.count()?;
        self.take(length)
    }

    /// Reads bytes that must be UTF-8.
    pub fn text(&mut self) -> Result<&'a str, Malformed> {
        std::str::from_utf8(self.bytes()?).map_err(|_| Malformed("a text is not UTF-8"))
    }

    /// Reads the 16 bytes of a UUID.
    #[inline]
    pub fn id(&mut self) -> Result<StreamId, Malformed> {
        let (id, rest) = self.0.split_first_chunk().ok_or(TOO_SHORT)?;
        self.0 = rest;
        Ok(StreamId::new(Uuid::from_bytes(*id)))
    }

    /// Reads a zigzag varint of milliseconds since 1970.
    pub fn time(&mut self) -> Result<Timestamp, Malformed> {
        let zigzag = self.varint()?;
        let millis = (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64);
        Ok(Timestamp::from_millis(millis))
    }

    /// Reads a byte 0, or a byte 1 and the value.
    #[inline]
    pub fn option<T>(
        &mut self,
        read: impl FnOnce(&mut Self) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        if self.bool()? { read(self).map(Some) } else { Ok(None) }
    }

    /// Fails if bytes are left.
    pub fn finish(self) -> Result<(), Malformed> {
        self.0.is_empty().ok_or(Malformed("bytes are left over"))
    }

    #[inline]
    fn take(&mut self, length: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(TOO_SHORT)?;
        self.0 = rest;
        Ok(taken)
    }
}
