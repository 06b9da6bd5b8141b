//! The history of all responses to clients, which the checker compares with the server.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt::Write;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;
use streamkeeper_testkit::Response;

use crate::crash::solo::StreamModel;

/// Number of streams that the writers share.
pub(crate) const SHARED: usize = 24;
/// Number of shared streams with an additional writer that uses `Stream-Seq`.
pub(crate) const SEQUENCED: usize = 8;

/// Number of history lines per stream that are kept for the report of a violation.
const LINES: usize = 80;

/// The expected state of all streams, shared by all clients.
pub(crate) struct Ledger {
    pub(crate) shared: Vec<Mutex<Shared>>,
    /// Streams with one owner each, by name.
    pub(crate) solos: Mutex<BTreeMap<String, StreamModel>>,
    /// Set before the server is stopped: from here on, connections may break.
    pub(crate) ending: AtomicBool,
    /// Set when a phase ends but the server continues: clients finish their current step and stop.
    pub(crate) over: AtomicBool,
    /// Set if streams move between nodes. A move renews a TTL, even one that has just ended.
    pub(crate) has_takeovers: AtomicBool,
    pub(crate) counts: Counts,
    violations: Mutex<Vec<String>>,
    clock: AtomicU64,
}

/// Counters of the test run.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    pub(crate) acknowledged: AtomicU64,
    pub(crate) unknown: AtomicU64,
    /// Appends with an unknown outcome that existed after the restart.
    pub(crate) unknown_kept: AtomicU64,
    pub(crate) duplicates_refused: AtomicU64,
    pub(crate) pages_shown: AtomicU64,
    pub(crate) bytes_checked: AtomicU64,
    pub(crate) probes: AtomicU64,
}

pub(crate) fn count(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

/// A stream with many concurrent writers.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) name: String,
    pub(crate) json: bool,
    /// Counts its incarnations: it is deleted and created again when it has become large.
    pub(crate) incarnation: u64,
    /// The bytes in stored form that existed at the last check. They must never change.
    pub(crate) content: Vec<u8>,
    /// The end positions of appends in `content`.
    pub(crate) boundaries: Vec<u64>,
    /// Appends since the last check.
    pub(crate) appends: Vec<Append>,
    /// The data that readers received since the last check.
    pub(crate) shown: Vec<Shown>,
    /// Appends with an unknown outcome, and whether the last check found them.
    pub(crate) resolved: HashMap<String, bool>,
    /// The last acknowledged epoch and sequence number by producer, if nothing is in flight.
    pub(crate) producers: BTreeMap<usize, (u64, u64)>,
    /// The last acknowledged `Stream-Seq`, if nothing is in flight.
    pub(crate) sequence: Option<String>,
    pub(crate) lines: Lines,
}

/// An append and its outcome.
#[derive(Debug)]
pub(crate) struct Append {
    /// Unique key in the bytes of the first message.
    pub(crate) key: String,
    pub(crate) writer: usize,
    /// The bytes in stored form: each message of a JSON stream is followed by a comma.
    pub(crate) stored: Vec<u8>,
    pub(crate) began: u64,
    pub(crate) outcome: Outcome,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outcome {
    Unknown,
    Acknowledged { end: u64, at: u64 },
}

/// Data that a reader received.
#[derive(Debug)]
pub(crate) struct Shown {
    pub(crate) how: &'static str,
    pub(crate) from: u64,
    pub(crate) bytes: Vec<u8>,
}

/// The latest history lines of a stream.
#[derive(Debug, Default)]
pub(crate) struct Lines(VecDeque<String>);

impl Lines {
    pub(crate) fn push(&mut self, line: String) {
        if self.0.len() == LINES {
            self.0.pop_front();
        }
        self.0.push_back(line);
    }

    pub(crate) fn text(&self) -> String {
        self.0.iter().fold(String::new(), |text, line| text + "    " + line + "\n")
    }
}

impl Ledger {
    pub(crate) fn new() -> Self {
        Self {
            shared: (0..SHARED).map(|index| Mutex::new(Shared::new(index))).collect(),
            solos: Mutex::default(),
            ending: AtomicBool::new(false),
            over: AtomicBool::new(false),
            has_takeovers: AtomicBool::new(false),
            counts: Counts::default(),
            violations: Mutex::default(),
            clock: AtomicU64::new(0),
        }
    }

    /// The next value of a logical clock, which only orders events.
    pub(crate) fn moment(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.ending.load(Ordering::SeqCst)
    }

    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::SeqCst)
    }

    /// Records and prints the violation of a guarantee.
    pub(crate) fn violation(&self, stream: &str, what: &str, history: &Lines) {
        let mut report = format!("VIOLATION at `{stream}`: {what}\n  history of the stream:\n");
        report += &history.text();
        eprintln!("{report}");
        self.violations.lock().push(report);
    }

    pub(crate) fn violations(&self) -> Vec<String> {
        std::mem::take(&mut self.violations.lock())
    }

    /// Records an append to a shared stream before it is sent. Its outcome is unknown until there
    /// is a response.
    pub(crate) fn begin(&self, stream: usize, writer: usize, key: &str, stored: Vec<u8>) {
        let began = self.moment();
        let mut shared = self.shared[stream].lock();
        let append =
            Append { key: key.to_owned(), writer, stored, began, outcome: Outcome::Unknown };
        shared.lines.push(format!("{key}: sent, {} bytes", append.stored.len()));
        shared.appends.push(append);
    }

    /// Records the acknowledgement of an append.
    pub(crate) fn acknowledged(&self, stream: usize, key: &str, answer: &Response) {
        let at = self.moment();
        count(&self.counts.acknowledged);
        let mut shared = self.shared[stream].lock();
        let end = answer.position();
        shared.lines.push(format!("{key}: {} next offset {end:?}", answer.status));
        match (end, shared.appends.iter_mut().rfind(|append| append.key == key)) {
            (Some(end), Some(append)) => append.outcome = Outcome::Acknowledged { end, at },
            _ => self.violation(&shared.name, "an ack without an offset", &shared.lines),
        }
    }

    /// Records an unexpected response as a violation.
    pub(crate) fn unexpected(&self, stream: usize, key: &str, expected: &str, answer: &Response) {
        let shared = self.shared[stream].lock();
        let what = format!("{key}: expected {expected}, got {}", answer.summary());
        self.violation(&shared.name, &what, &shared.lines);
    }

    /// Records a request without a response. This is a violation unless the server is being
    /// stopped.
    pub(crate) fn broken(&self, name: &str, error: &std::io::Error) {
        count(&self.counts.unknown);
        if !self.is_ending() {
            let what = format!("a connection broke while the server was up: {error}");
            self.violation(name, &what, &Lines::default());
        }
    }

    pub(crate) fn figures(&self) -> String {
        let mut text = format!("{:?}", self.counts);
        let bytes: usize = self.shared.iter().map(|shared| shared.lock().content.len()).sum();
        let _ = write!(text, " shared bytes: {bytes}, solo streams: {}", self.solos.lock().len());
        text
    }
}

impl Shared {
    fn new(index: usize) -> Self {
        Self {
            name: format!("shared/{index}"),
            json: index % 2 == 1,
            incarnation: 0,
            content: Vec::new(),
            boundaries: vec![0],
            appends: Vec::new(),
            shown: Vec::new(),
            resolved: HashMap::new(),
            producers: BTreeMap::new(),
            sequence: None,
            lines: Lines::default(),
        }
    }

    /// Starts a new incarnation: no data of the last one may remain.
    pub(crate) fn reset(&mut self) {
        self.incarnation += 1;
        self.content.clear();
        self.boundaries = vec![0];
        self.producers.clear();
        self.resolved.clear();
        self.sequence = None;
    }
}
