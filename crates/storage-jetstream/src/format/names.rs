//! The names of streams, subjects and buckets in JetStream, and the shard of a stream's name.

use async_nats::jetstream::stream::Republish;
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::StreamId;

/// The last token of the subject on which the owners of a shard announce themselves.
const OWNER: &str = "_owner";
/// The token before the id in the subject of the places for forks.
const FOR_FORKS: &str = "_forks";

/// The shard of a name among `count` shards. The result never changes, because it decides where
/// data is stored.
///
/// ```
/// use streamkeeper_storage_jetstream::shard_of;
///
/// let name = "chat/1".parse()?;
/// assert_eq!(shard_of(&name, 32), 14);
/// # Ok::<(), streamkeeper_protocol::InvalidName>(())
/// ```
pub fn shard_of(name: &StreamName, count: u32) -> u32 {
    // FNV-1a with a final mix: names often differ only at their end, which hardly affects the high
    // bits.
    let hash = name.as_str().bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    ((hash >> 32) % u64::from(count.max(1))) as u32
}

/// The group that a replacement stands for, by the sequence numbers of first messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Replaced {
    /// The group as it was first written.
    pub(crate) original: u64,
    /// Its previous form: the original, or an earlier replacement.
    pub(crate) previous: u64,
}

/// The JetStream names of one cluster. All begin with its prefix.
#[derive(Debug, Clone)]
pub(crate) struct ClusterNames(String);

impl ClusterNames {
    /// Returns `None` unless the prefix consists of 1 to 32 ASCII letters, digits, `-` and `_`.
    pub(crate) fn new(prefix: &str) -> Option<Self> {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_');
        let valid = (1..=32).contains(&prefix.len()) && prefix.bytes().all(plain);
        valid.then(|| Self(prefix.to_owned()))
    }

    /// The bucket of the cluster's configuration.
    pub(crate) fn bucket(&self) -> String {
        self.0.clone()
    }

    /// The JetStream stream of the bucket.
    pub(crate) fn bucket_stream(&self) -> String {
        format!("KV_{}", self.0)
    }

    /// The subject of a key in the bucket.
    pub(crate) fn key(&self, key: &str) -> String {
        format!("$KV.{}.{key}", self.0)
    }

    /// The JetStream stream of a shard.
    pub(crate) fn stream(&self, shard: u32) -> String {
        format!("{}-{shard}", self.0)
    }

    /// The subject of an incarnation.
    pub(crate) fn subject(&self, shard: u32, id: StreamId) -> String {
        format!("{}.{shard}.{}", self.0, id.as_uuid().simple())
    }

    /// The subject of a replacement.
    pub(crate) fn replacement(&self, shard: u32, id: StreamId, replaced: Replaced) -> String {
        format!("{}.{}.{}", self.subject(shard, id), replaced.original, replaced.previous)
    }

    /// The subjects of all replacements of an incarnation.
    pub(crate) fn replacements(&self, shard: u32, id: StreamId) -> String {
        format!("{}.>", self.subject(shard, id))
    }

    /// The subjects of the replacements of the group that begins at `original`.
    pub(crate) fn replacements_of(&self, shard: u32, id: StreamId, original: u64) -> String {
        format!("{}.{original}.*", self.subject(shard, id))
    }

    /// The subject on which the owners of a shard announce themselves.
    pub(crate) fn owner(&self, shard: u32) -> String {
        format!("{}.{shard}.{OWNER}", self.0)
    }

    /// The subject of a shard's journal.
    pub(crate) fn journal(&self, shard: u32) -> String {
        format!("{}.{shard}._journal", self.0)
    }

    /// The subject of the keys of a shard's journal.
    pub(crate) fn journal_key(&self, shard: u32) -> String {
        format!("{}.{shard}._key", self.0)
    }

    /// The subject of a shard's checkpoints and index pages.
    pub(crate) fn checkpoint(&self, shard: u32) -> String {
        format!("{}.{shard}._checkpoint", self.0)
    }

    /// The subject on which other nodes find the places of an incarnation that has forks.
    pub(crate) fn for_forks(&self, shard: u32, id: StreamId) -> String {
        format!("{}.{shard}.{FOR_FORKS}.{}", self.0, id.as_uuid().simple())
    }

    /// All subjects of a shard.
    pub(crate) fn all(&self, shard: u32) -> String {
        format!("{}.{shard}.>", self.0)
    }

    /// The setting with which JetStream repeats the headers of a shard's announcements.
    pub(crate) fn republish(&self, shard: u32) -> Republish {
        let destination = format!("{}-tail.{shard}.{OWNER}", self.0);
        Republish { source: self.owner(shard), destination, headers_only: true }
    }

    /// The subject on which snapshots answer as long as they need the data.
    pub(crate) fn snapshots(&self) -> String {
        format!("{}-snapshots", self.0)
    }

    /// The subject on which snapshots announce themselves.
    pub(crate) fn snapshot_news(&self) -> String {
        format!("{}-snapshot-news", self.0)
    }

    /// The subjects on which JetStream repeats the announcements of the owners of all shards.
    pub(crate) fn owners(&self) -> String {
        format!("{}-tail.*.{OWNER}", self.0)
    }
}

/// Parses the shard and the incarnation of a subject. The incarnation is `None` for announcements
/// of owners.
pub(crate) fn parse_subject(subject: &str) -> Option<(u32, Option<StreamId>)> {
    let mut tokens = subject.rsplit('.');
    let last = tokens.next()?;
    let shard = tokens.next()?.parse().ok()?;
    match last {
        OWNER => Some((shard, None)),
        id => Some((shard, Some(StreamId::new(uuid::Uuid::try_parse(id).ok()?)))),
    }
}

/// Parses the subject of the places for forks.
pub(crate) fn parse_for_forks(subject: &str) -> Option<StreamId> {
    let (_, id) = subject.rsplit_once('.')?;
    Some(StreamId::new(uuid::Uuid::try_parse(id).ok()?))
}

/// Parses the subject of a replacement.
pub(crate) fn parse_replacement(subject: &str) -> Option<(StreamId, Replaced)> {
    let mut tokens = subject.rsplitn(3, '.');
    let previous = tokens.next()?.parse().ok()?;
    let original = tokens.next()?.parse().ok()?;
    Some((parse_subject(tokens.next()?)?.1?, Replaced { original, previous }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shards_are_used_alike_and_stay_as_they_are() {
        let mut used = [0; 32];
        for n in 0..32_000 {
            let name = StreamName::new(&format!("chat/{n}")).unwrap();
            used[shard_of(&name, 32) as usize] += 1;
        }
        assert!(used.iter().all(|used| (700..1300).contains(used)), "{used:?}");
        let shard = |name| shard_of(&StreamName::new(name).unwrap(), 1024);
        assert_eq!([shard("a"), shard("chat/1"), shard("ü")], [222, 846, 82]);
    }

    #[test]
    fn subjects_are_read_back() {
        let names = ClusterNames::new("sk").unwrap();
        let id = StreamId::new(uuid::Uuid::from_u128(7));
        assert_eq!(parse_subject(&names.subject(3, id)), Some((3, Some(id))));
        assert_eq!(parse_subject(&names.owner(31)), Some((31, None)));
        let replaced = Replaced { original: 4, previous: 9 };
        assert_eq!(parse_replacement(&names.replacement(3, id, replaced)), Some((id, replaced)));
        assert_eq!(parse_replacement(&names.subject(3, id)), None);
        for bad in ["", "a.b", "a b", "x>", &"x".repeat(33)] {
            assert!(ClusterNames::new(bad).is_none(), "{bad}");
        }
    }
}
