//! The end of the storm: fault injection stops, all clients finish, and the results are checked.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crc_fast::crc32_iscsi;
use futures::future::join_all;
use streamkeeper::storage::Storage;
use streamkeeper::supervisor::ChildState;
use streamkeeper::{
    AppendError, AppendRequest, Metadata, Offset, ReadError, ReadFrom, StreamName, Streamkeeper,
    Unavailable,
};
use streamkeeper_testkit::eventually;
use streamkeeper_testkit_embedded::racing::{self, Embedded, Racer};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::brief;
use super::readers::Reader;
use super::state::{Storm, text};
use super::writers::{Sent, WriteOutcome, Writer};
use crate::storm::kit::{Fate, INJECTED};

/// The deadline for the end. Only a bug should reach it.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The results of the storm.
pub(super) struct Finale {
    pub(super) streams: Vec<(Fate, StreamName)>,
    /// The whole content of each stream.
    contents: Vec<Vec<u8>>,
    pub(super) writers: Vec<Writer>,
    pub(super) readers: Vec<Reader>,
    pub(super) clients: Vec<Racer<Embedded>>,
}

impl Finale {
    pub(super) async fn play(
        storm: &Arc<Storm>,
        writers: Vec<Writer>,
        readers: Vec<JoinHandle<Reader>>,
        clients: Vec<Racer<Embedded>>,
    ) -> Self {
        for (fate, name) in &storm.streams {
            if fate.is_quarantined() {
                doom(storm, name).await;
            }
        }
        storm.faults.lock().calm();
        for (fate, name) in &storm.streams {
            recover(storm, *fate, name).await;
        }
        let writers = join_all(writers.into_iter().map(Writer::finish)).await;
        for (_, name) in &storm.streams {
            close(storm, name).await;
        }
        check_tree(storm).await;
        let readers = timeout(TIMEOUT, join_all(readers)).await;
        let readers = readers.expect("every reader sees the end of its stream");
        let readers = readers.into_iter().map(|reader| reader.expect("a reader")).collect();
        let mut contents = Vec::new();
        for (_, name) in &storm.streams {
            contents.push(content(&storm.keeper, name).await);
        }
        let streams = storm.streams.clone();
        let finale = Self { streams, contents, writers, readers, clients };
        finale.check_appends();
        finale.check_readers();
        finale.check_brief(storm).await;
        finale
    }

    /// Checks that every acknowledged append is present exactly once, at the offset its writer got,
    /// and in order.
    fn check_appends(&self) {
        let mut by_stream: BTreeMap<usize, HashMap<&str, &Sent>> = BTreeMap::new();
        for sent in self.writers.iter().flat_map(|writer| &writer.sent) {
            let before = by_stream.entry(sent.stream).or_default().insert(&sent.text, sent);
            assert!(before.is_none(), "every message is sent once");
        }
        for (stream, (_, name)) in self.streams.iter().enumerate() {
            let sent = by_stream.remove(&stream).unwrap_or_default();
            let content = str::from_utf8(&self.contents[stream]).expect("texts are read");
            check_stream(name, content, sent);
        }
    }

    /// Checks that every page was a part of the stream and that every reader reached the end.
    fn check_readers(&self) {
        for reader in &self.readers {
            let name = &self.streams[reader.stream].1;
            let content = &self.contents[reader.stream];
            for seen in &reader.seen {
                let piece = &content[seen.start as usize..seen.end as usize];
                assert_eq!(
                    crc32_iscsi(piece),
                    seen.sum,
                    "{name}: {seen:?} is not what was written"
                );
            }
            let end = reader.seen.last().map_or(0, |seen| seen.end);
            assert!(reader.closed, "{name}: a reader has not seen the end");
            assert_eq!(end, content.len() as u64, "{name}: a reader has missed the end");
        }
    }

    /// Checks the results of calls to short-lived streams, and that those with a TTL expire.
    async fn check_brief(&self, storm: &Storm) {
        eventually("streams end when their TTL has expired", async || {
            let left = storm.storage.list("brief/ttl/", None, 100).await;
            left.expect("names can be listed").is_empty()
        })
        .await;
        let targets = brief::targets();
        racing::check(&targets, &self.clients, &storm.storage.journal());
        for target in targets {
            storm.book.check(target.name.as_str());
        }
    }

    /// Checks that another system on the same storage has the same content.
    pub(super) async fn compare(&self, keeper: &Streamkeeper) {
        for ((_, name), before) in self.streams.iter().zip(&self.contents) {
            assert_eq!(&content(keeper, name).await, before, "{name} has changed");
        }
    }

    /// Shuts the system down. Nothing has to be killed, and nothing refers to the system
    /// afterwards.
    pub(super) async fn shut_down(&mut self, storm: Arc<Storm>) {
        assert_eq!(storm.keeper.health(), Ok(()));
        let report = storm.keeper.shutdown(Duration::from_secs(60)).await;
        assert!(report.is_clean(), "{report:?}");
        let storage = Arc::downgrade(&storm.storage);
        self.writers.clear();
        self.readers.clear();
        self.clients.clear();
        drop(storm);
        eventually("the storage is released", async || storage.strong_count() == 0).await;
    }
}

/// Crashes a stream until it is in quarantine, in case the storm was too short for that.
async fn doom(storm: &Storm, name: &StreamName) {
    let doomed = async {
        loop {
            let request = AppendRequest {
                content_type: text(),
                body: "finale;".into(),
                ..Default::default()
            };
            let answer = storm.keeper.append(name, request).await;
            if let Err(AppendError::Unavailable(Unavailable::Quarantined { .. })) = answer {
                return;
            }
        }
    };
    assert!(timeout(TIMEOUT, doomed).await.is_ok(), "{name} does not go into quarantine");
}

/// Checks the supervision tree: only streams have crashed, and all of them are up again.
async fn check_tree(storm: &Storm) {
    let tree = storm.keeper.tree().await;
    for process in &tree.processes {
        assert_eq!((&process.state, process.restarts), (&ChildState::Running, 0), "{process:?}");
    }
    assert_eq!(tree.streams.quarantined, 0, "{tree:?}");
    eventually("the last crash is recovered from", async || {
        storm.keeper.tree().await.streams.restarting == 0
    })
    .await;
}

/// Checks that the stream is in the state that its fate requires, and then makes it writable.
async fn recover(storm: &Storm, fate: Fate, name: &StreamName) {
    let hello =
        || AppendRequest { content_type: text(), body: "finale;".into(), ..Default::default() };
    if fate.is_quarantined() {
        match storm.keeper.append(name, hello()).await {
            Err(AppendError::Unavailable(Unavailable::Quarantined { reason })) => {
                assert!(reason.contains(INJECTED), "{name}: {reason}");
            }
            // Its quarantine has just expired.
            Ok(_) => {}
            other => panic!("{name} is not in quarantine: {other:?}, {:?}", book(storm, name)),
        }
        storm.book.check_quarantined(name.as_str());
        assert!(!content(&storm.keeper, name).await.is_empty(), "{name} can still be read");
        assert!(storm.keeper.lift_quarantine(name).await.is_ok(), "{name}");
    }
    assert_eq!(storm.keeper.lift_quarantine(name).await, Ok(false), "{name}");
    // A stream that crashed at the end of the storm is restarted.
    let written = async {
        while let Err(error) = storm.keeper.append(name, hello()).await {
            assert_ne!(fate, Fate::Calm, "{name}: {error:?}");
            sleep(Duration::from_millis(5)).await;
        }
    };
    let written = timeout(TIMEOUT, written).await;
    assert!(written.is_ok(), "{name} has not come back: {:?}", book(storm, name));
    if !fate.is_quarantined() {
        storm.book.check(name.as_str());
    }
}

fn book(storm: &Storm, name: &StreamName) -> Vec<impl std::fmt::Debug> {
    storm.book.lines(name.as_str())
}

async fn close(storm: &Storm, name: &StreamName) {
    let request = AppendRequest { close: true, ..Default::default() };
    let closed = storm.keeper.append(name, request).await;
    assert!(closed.is_ok_and(|appended| appended.closed), "{name}");
}

/// Returns the whole content of a stream.
async fn content(keeper: &Streamkeeper, name: &StreamName) -> Vec<u8> {
    let mut content = Vec::new();
    loop {
        let at = ReadFrom::At(Offset::new(content.len() as u64));
        let page = keeper.read(name, at, 1 << 20).await;
        let page = page.unwrap_or_else(|error: ReadError| panic!("{name}: {error:?}"));
        content.extend(page.stored().concat());
        if page.up_to_date {
            let metadata: Metadata = keeper.metadata(name).await.expect("it is there");
            assert!(metadata.next_offset.position() >= content.len() as u64);
            return content;
        }
    }
}

fn check_stream(name: &StreamName, content: &str, mut sent: HashMap<&str, &Sent>) {
    let mut at = 0;
    let mut last: HashMap<&str, u64> = HashMap::new();
    let mut latest_begin = 0;
    for text in content.split_inclusive(';').filter(|text| *text != "finale;") {
        let begin = at + finales(content, at);
        at = begin + text.len();
        let Some(sent) = sent.remove(text) else {
            panic!("{name}: {text} was never sent, or is there twice")
        };
        match sent.outcome {
            WriteOutcome::Written(tail) => {
                assert!(tail.is_none_or(|tail| tail == at as u64), "{name}: {sent:?} is at {at}");
            }
            WriteOutcome::Refused => panic!("{name}: {sent:?} was refused and written"),
            WriteOutcome::Unknown => {}
        }
        // An append that ended before another began must come first.
        assert!(sent.end >= latest_begin, "{name}: {sent:?} comes too late");
        latest_begin = latest_begin.max(sent.begin);
        let mut parts = text.split('.');
        let writer = parts.next().expect("a writer");
        let number: u64 = parts.next().and_then(|n| n.parse().ok()).expect("a number");
        let before = last.insert(writer, number);
        assert!(before.is_none_or(|before| before < number), "{name}: {sent:?} is out of order");
    }
    for sent in sent.values() {
        assert!(!matches!(sent.outcome, WriteOutcome::Written(_)), "{name} has lost {sent:?}");
    }
}

/// Returns the number of bytes at this position that the finale itself has written.
fn finales(content: &str, at: usize) -> usize {
    let mut skipped = 0;
    while content[at + skipped..].starts_with("finale;") {
        skipped += "finale;".len();
    }
    skipped
}
