//! A manifest: the objects that make up one state of the log.

use bytes::Bytes;
use streamkeeper_protocol::Timestamp;
use streamkeeper_storage::codec::{Malformed, Reader, Writer};
use streamkeeper_storage_log::{FiledFile, History};

use super::envelope::{self, Kind};
use super::{FiledName, Part, Unreadable};

const KIND: Kind = *b"SKCUT\0\0";
/// The version of manifests with an [`Identity`].
const WITH_IDENTITY: u64 = 2;

/// The objects that make up one state of the log. The steps after it with the same term continue
/// it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Manifest {
    /// Number of the claim under which the manifest was written.
    pub term: u64,
    /// Random number of the writer, see [`Step::nonce`](super::Step::nonce).
    pub nonce: u64,
    /// The time of the state.
    pub time: Timestamp,
    /// The version in the file `FORMAT` of the log.
    pub log_format: u64,
    /// The first step with bytes that are needed.
    pub first_step: u64,
    /// The number after the last step that belongs to the manifest. All of them are needed, because
    /// the compacted segments can contain states of that moment.
    pub next_step: u64,
    /// The journal segments that no compacted segment covers, ascending, as far as the steps before
    /// [`next_step`](Self::next_step) contain them.
    pub journal: Vec<JournalEnd>,
    /// The compacted segments, ascending.
    pub filed: Vec<FiledObject>,
    /// The hash in the name of the webhook keys, if there are any.
    pub keys: Option<u128>,
    /// `None` in version 1, whose nonces are not the ids of runs.
    pub(crate) identity: Option<Identity>,
}

/// The part of a log's [`History`] that a manifest contains.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Identity {
    pub(crate) log: u64,
    pub(crate) erased_in: Option<u64>,
}

impl From<&History> for Identity {
    fn from(history: &History) -> Self {
        Self { log: history.log, erased_in: history.erased_in }
    }
}

/// The part of a journal segment that belongs to a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalEnd {
    /// The number of the segment.
    pub segment: u64,
    /// Its salt.
    pub salt: u64,
    /// The position after its last byte.
    pub end: u64,
    /// The [checksum](super::checksum) of its bytes up to there.
    pub checksum: u64,
}

/// A compacted segment in the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct FiledObject {
    /// Its name.
    pub name: FiledName,
    /// Its size in bytes.
    pub size: u64,
    /// Its [checksum](super::checksum).
    pub checksum: u64,
}

impl Manifest {
    /// The first journal segment that no compacted segment covers.
    pub(crate) fn first_segment(&self) -> u64 {
        self.filed.iter().map(|segment| segment.name.last + 1).max().unwrap_or(0)
    }

    /// Number of erasures that it contains.
    pub(crate) fn erasures(&self) -> u64 {
        let generation = self.filed.iter().map(|segment| segment.name.generation).max();
        generation.map_or(0, FiledFile::erasures_in)
    }

    /// Whether a part of a step belongs to the log. Earlier steps can have segments that are
    /// compacted by now, and those of other logs.
    pub(crate) fn uses(&self, step: u64, part: &Part) -> bool {
        if step >= self.next_step {
            return !self.filed.iter().any(|compacted| compacted.name.covers(part.segment));
        }
        self.journal.iter().any(|end| (end.segment, end.salt) == (part.segment, part.salt))
    }

    /// Encodes the object.
    pub fn encode(&self) -> Bytes {
        let mut body = Vec::with_capacity(64 + 64 * (self.filed.len() + self.journal.len()));
        let mut w = Writer(&mut body);
        w.varint(self.term);
        w.varint(self.nonce);
        w.time(self.time);
        for number in [self.log_format, self.first_step, self.next_step] {
            w.varint(number);
        }
        w.varint(self.journal.len() as u64);
        for JournalEnd { segment, salt, end, checksum } in &self.journal {
            [segment, salt, end, checksum].into_iter().for_each(|number| w.varint(*number));
        }
        w.varint(self.filed.len() as u64);
        for FiledObject { name, size, checksum } in &self.filed {
            for number in [name.first, name.last, name.generation, name.salt, *size, *checksum] {
                w.varint(number);
            }
        }
        w.option(self.keys, |w, hash| {
            w.varint((hash >> 64) as u64);
            w.varint(hash as u64);
        });
        let Some(Identity { log, erased_in }) = self.identity else {
            return envelope::seal(KIND, &body);
        };
        w.varint(log);
        w.option(erased_in, |w, erased_in| w.varint(erased_in));
        envelope::seal_version(KIND, WITH_IDENTITY, &body)
    }

    /// Decodes the object.
    pub fn decode(object: &Bytes) -> Result<Self, Unreadable> {
        let (version, body) = envelope::open_version(KIND, WITH_IDENTITY, object)?;
        let mut r = Reader(&body);
        let manifest = Self {
            term: r.varint()?,
            nonce: r.varint()?,
            time: r.time()?,
            log_format: r.varint()?,
            first_step: r.varint()?,
            next_step: r.varint()?,
            journal: (0..r.count()?).map(|_| journal_end(&mut r)).collect::<Result<_, _>>()?,
            filed: (0..r.count()?).map(|_| compacted_object(&mut r)).collect::<Result<_, _>>()?,
            keys: r.option(|r| Ok(u128::from(r.varint()?) << 64 | u128::from(r.varint()?)))?,
            identity: (version == WITH_IDENTITY).then(|| identity(&mut r)).transpose()?,
        };
        r.finish()?;
        Ok(manifest)
    }
}

fn identity(r: &mut Reader<'_>) -> Result<Identity, Malformed> {
    let log = r.varint()?;
    let erased_in = r.option(Reader::varint)?;
    if !r.0.is_empty() {
        let _earlier_erasures = r.varint()?;
    }
    Ok(Identity { log, erased_in })
}

fn journal_end(r: &mut Reader<'_>) -> Result<JournalEnd, Malformed> {
    let segment = r.varint()?;
    let salt = r.varint()?;
    let end = r.varint()?;
    Ok(JournalEnd { segment, salt, end, checksum: r.varint()? })
}

fn compacted_object(r: &mut Reader<'_>) -> Result<FiledObject, Malformed> {
    let first = r.varint()?;
    let last = r.varint()?;
    let generation = r.varint()?;
    let salt = r.varint()?;
    let name = FiledName { first, last, generation, salt };
    Ok(FiledObject { name, size: r.varint()?, checksum: r.varint()? })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn manifest() -> impl Strategy<Value = Manifest> {
        let journal = any::<[u64; 4]>().prop_map(|[segment, salt, end, checksum]| JournalEnd {
            segment,
            salt,
            end,
            checksum,
        });
        let compacted = any::<([u64; 4], u64, u64)>().prop_map(|(name, size, checksum)| {
            let [first, last, generation, salt] = name;
            FiledObject { name: FiledName { first, last, generation, salt }, size, checksum }
        });
        let lists = (prop::collection::vec(journal, 0..5), prop::collection::vec(compacted, 0..5));
        let numbers = any::<(u64, u64, i64, u64, u64, u64, Option<u128>)>();
        let identity = any::<Option<(u64, Option<u64>)>>();
        (numbers, lists, identity).prop_map(|(numbers, (journal, compacted), identity)| {
            let identity = identity.map(|(log, erased_in)| Identity { log, erased_in });
            let (term, nonce, time, log_format, first_step, next_step, keys) = numbers;
            let time = Timestamp::from_millis(time);
            let steps = Manifest { first_step, next_step, ..Manifest::default() };
            Manifest {
                term,
                nonce,
                time,
                log_format,
                journal,
                filed: compacted,
                keys,
                identity,
                ..steps
            }
        })
    }

    proptest! {
        #[test]
        fn manifests_are_read_as_they_were_written(manifest in manifest()) {
            prop_assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
        }

        #[test]
        fn no_bytes_make_the_decoder_panic(body in prop::collection::vec(any::<u8>(), 0..100)) {
            if let Ok(manifest) = Manifest::decode(&envelope::seal(KIND, &body)) {
                prop_assert_eq!(Manifest::decode(&manifest.encode()), Ok(manifest));
            }
        }
    }
}
