//! Logs for tests, written and read through the storage.

use std::collections::BTreeMap;
use std::fs;
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use streamkeeper_protocol::stream::{
    Ancestor, Expiry, Origin, Record, Retention, StreamConfig, StreamId, StreamState,
};
use streamkeeper_protocol::{
    Batch, ContentType, MaxAge, Offset, Producer, StreamName, StreamSeq, Timestamp, Ttl,
};
use streamkeeper_storage::{Entry, Range, Storage, StorageError};
use tempfile::TempDir;
use uuid::Uuid;

use crate::engine::FileBounds;
use crate::env::{Env, RealEnv};
use crate::tools::check::start;
use crate::{CheckReport, LogOptions, LogStorage, Repair, check};

/// A log in a temporary directory.
pub(crate) struct Fixture {
    dir: TempDir,
    states: BTreeMap<String, Option<StreamState>>,
    log: Option<LogStorage>,
    options: LogOptions,
}

/// The readable content of a stream, or the reason why it is corrupt.
pub(crate) type Content = Result<String, String>;

/// Ids ascend with the number. Like real ids, which are random, two ids differ in many bits, so
/// damage never turns one into another.
pub(crate) fn id(number: u128) -> StreamId {
    const ODD: u128 = 0x9e37_79b9_7f4a_7c15;
    StreamId::new(Uuid::from_u128(number << 64 | number.wrapping_mul(ODD) & u128::from(u64::MAX)))
}

/// Options that disable merging. Segments are small, because the default size would need a reserve
/// of 96 MiB in each test.
pub(crate) fn options() -> LogOptions {
    LogOptions { merge_width: 1000, segment_bytes: 2 << 20, ..LogOptions::default() }
}

pub(crate) fn batch(messages: &[&str]) -> Option<Batch> {
    let lengths: Vec<u32> = messages.iter().map(|message| message.len() as u32).collect();
    Batch::many(messages.concat().into(), lengths)
}

pub(crate) fn wait<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

impl Fixture {
    pub(crate) fn new() -> Self {
        let options = options();
        let dir = tempfile::tempdir().unwrap();
        Self { dir, states: BTreeMap::new(), log: None, options }
    }

    /// The directory may also contain siblings of the log.
    pub(crate) fn path(&self) -> PathBuf {
        self.dir.path().join("log")
    }

    pub(crate) fn sibling(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The expected state of a stream.
    pub(crate) fn state(&self, name: &str) -> Option<&StreamState> {
        self.states.get(name)?.as_ref()
    }

    /// Closes the log.
    pub(crate) fn close(&mut self) -> &mut Self {
        self.log = None;
        self
    }

    /// Compacts the whole journal.
    pub(crate) fn compact(&mut self) -> &mut Self {
        self.close();
        self.open().settle();
        self.close()
    }

    fn open(&mut self) -> &LogStorage {
        let dir = self.path();
        let options = self.options;
        self.log.get_or_insert_with(|| LogStorage::open(&dir, options).unwrap().0)
    }

    pub(crate) fn write(&mut self, name: &str, record: Record) -> &mut Self {
        let state = self.states.get(name).cloned().flatten();
        let (id, follows) = match (&state, &record) {
            (Some(state), _) => (state.id, state.version),
            (None, Record::Created { id, .. }) => (*id, 0),
            (None, _) => panic!("`{name}` is not there"),
        };
        let name_ = StreamName::new(name).unwrap();
        let entry = Entry { name: name_, id, follows, record: record.clone() };
        wait(self.open().commit(entry)).unwrap();
        let state = self.states.entry(name.to_owned()).or_default();
        StreamState::fold(state, &record);
        self
    }

    pub(crate) fn create(&mut self, name: &str, number: u128, messages: &[&str]) -> &mut Self {
        let config = StreamConfig::default();
        self.create_with(name, number, config, None, messages, false)
    }

    pub(crate) fn create_with(
        &mut self,
        name: &str,
        number: u128,
        config: StreamConfig,
        origin: Option<Origin>,
        messages: &[&str],
        closed: bool,
    ) -> &mut Self {
        let at = Timestamp::from_millis(1_000);
        let batch = batch(messages);
        let origin = origin.map(Box::new);
        self.write(name, Record::Created { id: id(number), config, origin, batch, closed, at })
    }

    pub(crate) fn append(&mut self, name: &str, messages: &[&str]) -> &mut Self {
        self.append_with(name, messages, None, None, false)
    }

    pub(crate) fn append_with(
        &mut self,
        name: &str,
        messages: &[&str],
        producer: Option<(&str, &str, &str)>,
        seq: Option<&[u8]>,
        closes: bool,
    ) -> &mut Self {
        let producer = producer.and_then(|(id, epoch, seq)| {
            let [id, epoch, seq] = [id, epoch, seq].map(|text| Some(text.as_bytes()));
            Producer::parse(id, epoch, seq).unwrap()
        });
        let seq = seq.map(|seq| StreamSeq::parse(seq).unwrap());
        let at = Timestamp::from_millis(2_000);
        let batch = batch(messages);
        self.write(name, Record::Appended { batch, producer, note: None, seq, closes, at })
    }

    /// Forks a stream at a position, with two records as the server writes them.
    pub(crate) fn fork(
        &mut self,
        source: &str,
        name: &str,
        number: u128,
        point: u64,
        messages: &[&str],
    ) -> &mut Self {
        let state = self.states[source].clone().unwrap();
        let mut lineage: Vec<Ancestor> = Vec::new();
        for ancestor in state.origin.iter().flat_map(|origin| origin.lineage.iter()) {
            let until = ancestor.until.min(point);
            lineage.push(Ancestor { id: ancestor.id, until });
        }
        if lineage.last().is_none_or(|last| last.until < point) {
            lineage.push(Ancestor { id: state.id, until: point });
        }
        let origin = Origin {
            source: StreamName::new(source).unwrap(),
            source_id: state.id,
            anchor: Offset::new(point.saturating_sub(1)),
            sub_offset: 1,
            earliest: state.earliest,
            lineage: lineage.into(),
        };
        self.write(source, Record::ForkAdded { fork: id(number), keeps: state.earliest });
        self.create_with(name, number, state.config, Some(origin), messages, false)
    }

    /// A log with streams of every kind.
    pub(crate) fn many_kinds() -> Self {
        let mut log = Self::small_kinds();
        let large = "x".repeat(700_000);
        log.create("large", 60, &[&large, &large]).append("large", &[&large]);
        log.create("small messages", 61, &[]);
        for _ in 0..20 {
            log.append("small messages", &["abc"; 5000]);
        }
        log.close();
        log
    }

    /// A log with streams of every kind, except large ones.
    pub(crate) fn small_kinds() -> Self {
        let mut log = Self::new();
        let json = StreamConfig {
            content_type: ContentType::parse("application/json; charset=\"utf-8\"").unwrap(),
            expiry: Expiry::Ttl(Ttl::new(3600).unwrap()),
            retention: Retention {
                max_age: MaxAge::from_millis(9_000).ok(),
                max_messages: NonZeroU64::new(2),
                max_bytes: NonZeroU64::new(1 << 40),
            },
            size_limit: NonZeroU64::new(1 << 41),
            folded: false,
        };
        let until = StreamConfig {
            content_type: ContentType::parse("text/plain").unwrap(),
            expiry: Expiry::At(Timestamp::from_millis(4_000_000_000_000)),
            retention: Retention::default(),
            size_limit: None,
            folded: false,
        };
        log.create("bytes", 7, &["hello ", "world"]).append("bytes", &["\u{1}\u{0}\"\\"]);
        log.create("empty", 3, &[]);
        log.create_with("a/json \"é\"", 9, json, None, &["{\"a\":1},", "2,"], false);
        log.create_with("a/until", 1, until, None, &["text"], true);
        log.append_with(
            "bytes",
            &["p"],
            Some(("producer \"1\"", "3", "0")),
            Some(b"\x80\xffseq"),
            false,
        );
        log.append_with("bytes", &["q"], Some(("other", "0", "41")), None, false);
        log.append_with("a/json \"é\"", &["[3],"], None, None, true);
        log.write("empty", Record::Touched { at: Timestamp::from_millis(5_000) });
        log.create("cut", 20, &["one", "two"]).append("cut", &["three"]).append("cut", &["four"]);
        log.write("cut", Record::Truncated { before: 6, messages: 2 });
        log.create("source", 30, &["0123456789"]);
        log.fork("source", "b/fork", 2, 4, &["own"]).append("b/fork", &["more"]);
        log.fork("b/fork", "b/grandchild", 40, 9, &["x"]);
        log.write("source", Record::SoftDeleted);
        log.create("gone", 50, &["gone"]).write("gone", Record::Deleted);
        log.close();
        log
    }

    /// The content of every stream, without inherited data.
    pub(crate) fn contents(&mut self) -> BTreeMap<String, Content> {
        self.close();
        let contents = contents(&self.path());
        self.close();
        contents
    }

    pub(crate) fn check(&mut self, repair: Repair) -> CheckReport {
        self.close();
        check(&self.path(), repair, &mut |_, _| {}).unwrap()
    }

    /// The files in a folder of the log, sorted.
    pub(crate) fn files(&self, folder: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path().join(folder)).unwrap();
        let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    /// Flips a bit in the first byte of a text, in the first file of a folder that contains it.
    pub(crate) fn damage(&mut self, folder: &str, text: &str) -> &mut Self {
        self.close();
        for file in self.files(folder) {
            let bytes = fs::read(&file).unwrap();
            let at = bytes.windows(text.len()).position(|window| window == text.as_bytes());
            if let Some(at) = at {
                flip(&file, at);
                return self;
            }
        }
        panic!("no file in {folder} holds {text:?}");
    }
}

/// Flips a bit of one byte in a file.
pub(crate) fn flip(file: &Path, at: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[at] ^= 4;
    fs::write(file, bytes).unwrap();
}

/// Asserts that a server can rewrite each compacted segment of a log. Returns their number.
pub(crate) fn assert_bounded_files(env: &dyn Env, dir: &Path) -> usize {
    let limit = FileBounds::of(env, dir).merged_bytes;
    let folder = dir.join("filed");
    let names = env.list(&folder).unwrap();
    for name in &names {
        let size = env.open_to_read(&folder.join(name)).unwrap().len().unwrap();
        assert!(size <= limit, "{name} has {size} bytes, and the limit is {limit}");
    }
    names.len()
}

/// The content of every stream in a log. Also asserts the bounds on its files.
pub(crate) fn contents(dir: &Path) -> BTreeMap<String, Content> {
    contents_in(Arc::new(RealEnv), dir)
}

/// Runs [`contents`] on another file system.
pub(crate) fn contents_in(env: Arc<dyn Env>, dir: &Path) -> BTreeMap<String, Content> {
    let (log, _) = LogStorage::open_in(env.clone(), dir, options()).unwrap();
    let names = wait(log.list("", None, usize::MAX)).unwrap();
    let content = |name: &StreamName| -> Result<String, StorageError> {
        let state = wait(log.load(name))?.ok_or(StorageError::NotFound)?;
        let mut text = format!("{state:?}").replace("{", "[");
        if !state.producers.is_empty() {
            // Maps are unordered.
            text = format!("{:?}", crate::codec::encode_state(&state));
        }
        let mut from = start(&state);
        while from < state.tail {
            let range =
                Range { name: None, id: state.id, from, until: u64::MAX, max_bytes: 100_000 };
            let chunks = wait(log.read(range))?;
            from = chunks.last().ok_or(StorageError::NotFound)?.end();
            chunks.iter().for_each(|chunk| {
                text.push_str(&String::from_utf8_lossy(chunk.batch.payload()));
            });
        }
        Ok(text)
    };
    let content = |name: StreamName| {
        let content = content(&name).map_err(|error| error.to_string());
        (name.to_string(), content)
    };
    let contents = names.into_iter().map(content).collect();
    drop(log);
    assert_bounded_files(&*env, dir);
    contents
}
