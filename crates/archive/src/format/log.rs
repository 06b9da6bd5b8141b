//! The object `log`: the id of the archive, and the version of its format.

use std::fmt;

use bytes::Bytes;

use super::Unreadable;
use super::envelope::{VERSION, checksum};

const PREFIX: &str = "streamkeeper-archive ";

/// The id of an archive: a random number, printed as 32 hexadecimal digits.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct ArchiveId(pub u128);

impl fmt::Display for ArchiveId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

/// The content of the object `log`, a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogObject {
    /// The id of the archive.
    pub id: ArchiveId,
}

impl LogObject {
    /// The object of a new archive.
    pub fn new(id: ArchiveId) -> Self {
        Self { id }
    }

    /// Encodes the object.
    pub fn encode(&self) -> Bytes {
        let text = format!("{PREFIX}{VERSION}\n{}\n", self.id);
        format!("{text}{}", checksum_line(&text)).into()
    }

    /// Decodes the object. Fails if a newer version of the program created the archive.
    pub fn decode(object: &Bytes) -> Result<Self, Unreadable> {
        let text = String::from_utf8_lossy(object);
        let mut lines = text.splitn(3, '\n');
        let version = lines.next().and_then(|line| line.strip_prefix(PREFIX)?.parse().ok());
        let id = lines.next().filter(|id| id.len() == 32);
        let sum = lines.next().unwrap_or("");
        // It is checked first, so that damage is not taken for a newer version. 0.1.1 wrote none.
        let expected = checksum_line(&text[..text.len() - sum.len()]);
        if sum != expected
            && (sum.len() == expected.len() || version == Some(VERSION) && !sum.is_empty())
        {
            return Err(Unreadable::Damaged("checksum mismatch"));
        }
        match version {
            Some(version) if version > VERSION => return Err(Unreadable::Newer(version)),
            Some(VERSION) => {}
            _ => return Err(Unreadable::Damaged("it has no known version")),
        }
        let id = id.and_then(|id| u128::from_str_radix(id, 16).ok());
        id.map(|id| Self { id: ArchiveId(id) }).ok_or(Unreadable::Damaged("it has no id"))
    }
}

fn checksum_line(text: &str) -> String {
    format!("{:016x}\n", checksum(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn it_is_read_as_it_was_written() {
        let log = LogObject::new(ArchiveId(42));
        let id = "0000000000000000000000000000002a";
        let unchecked = format!("streamkeeper-archive 1\n{id}\n");
        assert!(log.encode().starts_with(unchecked.as_bytes()), "0.1.1 reads these lines");
        assert_eq!(LogObject::decode(&unchecked.into()), Ok(log));
        assert_eq!(LogObject::decode(&log.encode()), Ok(log));
        let newer = format!("streamkeeper-archive 12\n{id}\nmore\n");
        assert_eq!(LogObject::decode(&newer.into()), Err(Unreadable::Newer(12)));
        for text in ["", "streamkeeper-archive 0\n", "streamkeeper-archive 1\n", "<html>"] {
            let damaged = LogObject::decode(&Bytes::from_static(text.as_bytes()));
            assert_matches!(damaged, Err(Unreadable::Damaged(_)), "{text}");
        }
    }

    #[test]
    fn every_wrong_bit_is_damage() {
        let object = LogObject::new(ArchiveId(u128::MAX / 7)).encode();
        for bit in 0..8 * object.len() {
            let mut damaged = object.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let read = LogObject::decode(&damaged.into());
            assert_matches!(read, Err(Unreadable::Damaged(_)), "{bit}: {read:?}");
        }
    }
}
