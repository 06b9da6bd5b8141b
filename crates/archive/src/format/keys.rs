//! The private keys of webhooks: the files of a log's directory `keys`, in one object.

use bytes::Bytes;
use sha2::{Digest, Sha256};
use streamkeeper_storage::codec::{Malformed, Reader, Writer};

use super::Unreadable;
use super::envelope::{self, Kind};

const KIND: Kind = *b"SKKEYS\0";

/// The private keys of webhooks.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keys {
    /// The files, sorted by name.
    pub files: Vec<StoredKey>,
}

/// A file with a key.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct StoredKey {
    /// Its name, without a directory.
    pub name: String,
    /// Its content.
    pub content: Vec<u8>,
}

impl Keys {
    /// The keys of a log.
    pub fn new(mut files: Vec<StoredKey>) -> Self {
        files.sort();
        Self { files }
    }

    /// The [encoded](Self::encode) object for the key files of a log; `None` if there are none.
    pub(crate) fn object(files: Vec<(String, Vec<u8>)>) -> Option<(u128, Bytes)> {
        let files = files.into_iter().map(|(name, content)| StoredKey { name, content });
        Some(Self::new(files.collect()))
            .filter(|keys| !keys.files.is_empty())
            .map(|keys| keys.encode())
    }

    /// Encodes the object. Also returns the hash in its name.
    pub fn encode(&self) -> (u128, Bytes) {
        let mut body = Vec::new();
        let mut w = Writer(&mut body);
        w.varint(self.files.len() as u64);
        for file in &self.files {
            w.bytes(file.name.as_bytes());
            w.bytes(&file.content);
        }
        let object = envelope::seal(KIND, &body);
        let hash = Sha256::digest(&object).into_iter().take(16);
        let hash = hash.fold(0, |hash: u128, byte| hash << 8 | u128::from(byte));
        (hash, object)
    }

    /// Decodes the object. Fails if a name leads out of the directory.
    pub fn decode(object: &Bytes) -> Result<Self, Unreadable> {
        let body = envelope::open(KIND, object)?;
        let mut r = Reader(&body);
        let file = |r: &mut Reader<'_>| {
            let name = r.text()?;
            if name.is_empty() || name.starts_with('.') || name.contains(['/', '\\', '\0']) {
                return Err(Malformed("not the name of a file"));
            }
            Ok(StoredKey { name: name.to_owned(), content: r.bytes()?.to_owned() })
        };
        let files = (0..r.count()?).map(|_| file(&mut r)).collect::<Result<_, _>>()?;
        r.finish()?;
        Ok(Self { files })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn keys(names: &[&str]) -> Keys {
        let file = |name: &&str| StoredKey { name: (*name).to_owned(), content: vec![0, 255] };
        Keys::new(names.iter().map(file).collect())
    }

    #[test]
    fn they_are_read_as_they_were_written() {
        let (hash, object) = keys(&["b", "a.pem"]).encode();
        assert!(Keys::decode(&object).is_ok_and(|read| read == keys(&["a.pem", "b"])));
        assert_eq!(keys(&["a.pem", "b"]).encode().0, hash);
        assert_ne!(keys(&["a.pem"]).encode().0, hash);
    }

    #[test]
    fn no_name_leads_out_of_the_directory() {
        for name in ["", "..", "../x", "/etc/x", "a/b"] {
            let object = keys(&[name]).encode().1;
            let refused = Keys::decode(&object).err();
            assert_eq!(refused, Some(Unreadable::Damaged("not the name of a file")), "{name}");
        }
    }
}
