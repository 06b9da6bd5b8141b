//! The body of a journal message: records of many streams, encrypted.
//!
//! ```text
//! a nonce of 12 bytes, the encrypted entries, a tag of 16 bytes
//! entry: id, varint follows, varint position, bytes of the record, bytes of its messages
//! ```
//!
//! The encryption keeps no secret, because the key is stored in the same shard. It serves erasing:
//! JetStream cannot overwrite the journal messages that were purged, but it can overwrite their
//! key.

use bytes::Bytes;
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::rand::{SystemRandom, generate};
use streamkeeper_protocol::stream::{Record, StreamId};
use streamkeeper_storage::codec::{Malformed, Reader, Writer, decode_record, encode_record};

const KEY_BYTES: usize = 32;
/// The bytes that the encryption adds to the entries: the nonce and the tag.
const OVERHEAD: usize = NONCE_LEN + 16;

/// A record in the journal.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct JournalEntry {
    pub(crate) id: StreamId,
    /// The sequence number of the last message on the stream's own subject. A later message there
    /// contains this record.
    pub(crate) follows: u64,
    /// The tail of the stream before the record.
    pub(crate) position: u64,
    pub(crate) record: Record,
}

/// The entries of a journal message that is being assembled.
#[derive(Debug)]
pub(crate) struct Entries {
    encoded: Vec<u8>,
    max_bytes: usize,
    /// A buffer for one record.
    head: Vec<u8>,
}

impl Entries {
    /// Begins a message whose body may have `message_bytes`.
    pub(crate) fn new(message_bytes: usize) -> Self {
        Self { encoded: Vec::new(), max_bytes: message_bytes - OVERHEAD, head: Vec::new() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.encoded.is_empty()
    }

    /// Adds consecutive records of a stream. If they do not all fit, adds none and returns `false`.
    pub(crate) fn add(
        &mut self,
        id: StreamId,
        follows: u64,
        mut position: u64,
        records: &[Record],
    ) -> bool {
        let before = self.encoded.len();
        for record in records {
            let messages = record.batch().map_or(&[][..], |batch| batch.payload());
            self.head.clear();
            encode_record(&mut self.head, record);
            let mut w = Writer(&mut self.encoded);
            w.id(id);
            w.varint(follows);
            w.varint(position);
            w.bytes(&self.head);
            w.bytes(messages);
            position += messages.len() as u64;
        }
        let fits = self.encoded.len() <= self.max_bytes;
        if !fits {
            self.encoded.truncate(before);
        }
        fits
    }
}

/// The key of a shard's journal.
#[derive(Debug)]
pub(crate) struct JournalKey(LessSafeKey);

impl JournalKey {
    /// Generates the body of a new key message. `None` if the system has no random numbers.
    pub(crate) fn generate() -> Option<Bytes> {
        random::<KEY_BYTES>().map(|key| Bytes::copy_from_slice(&key))
    }

    /// Reads the body of a key message.
    pub(crate) fn read(body: &[u8]) -> Result<Self, Malformed> {
        let key = UnboundKey::new(&CHACHA20_POLY1305, body).map_err(|_| Malformed("not a key"))?;
        Ok(Self(LessSafeKey::new(key)))
    }

    /// Encodes the body of a journal message. `None` if the system has no random numbers.
    pub(crate) fn seal(&self, entries: &Entries) -> Option<Bytes> {
        let nonce = random::<NONCE_LEN>()?;
        let mut body = Vec::with_capacity(entries.encoded.len() + OVERHEAD);
        body.extend_from_slice(&nonce);
        body.extend_from_slice(&entries.encoded);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.0.seal_in_place_separate_tag(nonce, Aad::empty(), &mut body[NONCE_LEN..]);
        body.extend_from_slice(tag.ok()?.as_ref());
        Some(body.into())
    }

    /// Decodes the body of a journal message.
    pub(crate) fn open(&self, body: &[u8]) -> Result<Vec<JournalEntry>, Malformed> {
        const UNREADABLE: Malformed = Malformed("the key does not decrypt it");
        let (nonce, sealed) = body.split_first_chunk().ok_or(UNREADABLE)?;
        let mut encoded = sealed.to_vec();
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = self.0.open_in_place(nonce, Aad::empty(), &mut encoded);
        let length = opened.map_err(|_| UNREADABLE)?.len();
        encoded.truncate(length);
        decode(&encoded.into())
    }
}

fn decode(encoded: &Bytes) -> Result<Vec<JournalEntry>, Malformed> {
    let mut r = Reader(encoded);
    let mut entries = Vec::new();
    while !r.0.is_empty() {
        let id = r.id()?;
        let follows = r.varint()?;
        let position = r.varint()?;
        let head = r.bytes()?;
        let record = decode_record(&mut Reader(head), encoded.slice_ref(r.bytes()?))?;
        entries.push(JournalEntry { id, follows, position, record });
    }
    Ok(entries)
}

pub(crate) fn random<const N: usize>() -> Option<[u8; N]>
where
    [u8; N]: ring::rand::RandomlyConstructable,
{
    generate(&SystemRandom::new()).ok().map(ring::rand::Random::expose)
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::{Batch, Timestamp};
    use uuid::Uuid;

    use super::*;

    const ID: StreamId = StreamId::new(Uuid::from_u128(7));

    fn appended(text: &str) -> Record {
        let batch = Batch::one(text.to_owned().into());
        let at = Timestamp::from_millis(1);
        Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
    }

    fn key() -> JournalKey {
        JournalKey::read(&JournalKey::generate().unwrap()).unwrap()
    }

    #[test]
    fn entries_are_read_back_only_with_their_key_and_without_damage() {
        let mut entries = Entries::new(1000);
        assert!(entries.add(ID, 4, 10, &[appended("secret"), appended("")]));
        let key = key();
        let body = key.seal(&entries).unwrap();
        let entry =
            |position, text| JournalEntry { id: ID, follows: 4, position, record: appended(text) };
        assert_eq!(key.open(&body), Ok(vec![entry(10, "secret"), entry(16, "")]));
        assert!(!body.windows(6).any(|bytes| bytes == b"secret"));
        assert!(self::key().open(&body).is_err());
        for at in 0..body.len() {
            let mut damaged = body.to_vec();
            damaged[at] ^= 1;
            assert!(key.open(&damaged).is_err() && key.open(&body[..at]).is_err(), "{at}");
        }
    }

    #[test]
    fn a_message_never_exceeds_its_limit() {
        let key = key();
        for limit in 100..200 {
            let mut entries = Entries::new(limit);
            let pair = [appended("one"), appended("two")];
            let added = (0..10).filter(|_| entries.add(ID, 1, 0, &pair)).count();
            let body = key.seal(&entries).unwrap();
            assert!(body.len() <= limit);
            assert_eq!(key.open(&body).unwrap().len(), 2 * added);
        }
    }
}
