//! What has happened to each message, and the rules about it.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;

use parking_lot::Mutex;
use streamkeeper_client::StreamOffset;
use tokio::time::Instant;

/// The tokens of the output for each message.
pub(super) const TOKENS: u64 = 4;

/// The number of lines that a failure prints.
const SHOWN_LINES: usize = 400;

#[derive(Debug, Clone, Default)]
struct Message {
    id: u64,
    /// The offset after it. `None` until its append has returned.
    end: Option<StreamOffset>,
    /// The first offset of its incarnation.
    start: Option<StreamOffset>,
    is_deleted: bool,
    has_begun: bool,
    is_handled: bool,
    is_removed: bool,
    is_reported: bool,
}

impl Message {
    fn is_open(&self) -> bool {
        !self.is_handled && !self.is_reported
    }

    /// Whether this offset is one of the message's incarnation. Others do not sort with its own.
    fn has_epoch_of(&self, offset: &StreamOffset) -> bool {
        let epoch = |offset: &StreamOffset| offset.as_str()[..16].to_owned();
        self.start.iter().chain(&self.end).any(|own| epoch(own) == epoch(offset))
    }

    /// Whether a report concerns this message. The server may not know the end of a deleted stream.
    fn is_within(&self, from: &StreamOffset, to: &StreamOffset) -> bool {
        self.end.as_ref().is_some_and(|end| from < end && (end <= to || self.is_deleted))
    }
}

/// The messages of each input in order, across its incarnations. A restore replaces it.
#[derive(Debug, Clone, Default)]
pub(super) struct History(BTreeMap<String, Vec<Message>>);

pub(super) struct Ledger {
    seed: u64,
    began: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    history: History,
    /// The last id of a message or of a call. No id is used again after a restore.
    last_id: u64,
    /// The latest call of a handler for each input.
    calls: BTreeMap<String, u64>,
    is_calm: bool,
    transcript: Vec<String>,
    broken: Vec<String>,
}

impl Ledger {
    pub(super) fn new(seed: u64) -> Arc<Self> {
        Arc::new(Self { seed, began: Instant::now(), state: Mutex::default() })
    }

    pub(super) fn note(&self, line: impl Display) {
        let seconds = self.began.elapsed().as_secs_f64();
        self.state.lock().transcript.push(format!("{seconds:8.3} {line}"));
    }

    /// Records a broken rule. A panic would be caught by the worker.
    pub(super) fn report(&self, rule: String) {
        self.note(format_args!("BROKEN: {rule}"));
        self.state.lock().broken.push(rule);
    }

    /// Fails the test if a rule is broken.
    pub(super) fn check(&self) {
        let state = self.state.lock();
        let Some(rule) = state.broken.first() else { return };
        let shown = if streamkeeper_testkit::rig::is_long() { usize::MAX } else { SHOWN_LINES };
        let lines = state.transcript[state.transcript.len().saturating_sub(shown)..].join("\n");
        eprintln!("{lines}");
        panic!("{rule}\nto repeat it: STREAMKEEPER_SEED={}", self.seed);
    }

    /// Ends the faults of the network and of the handlers.
    pub(super) fn calm(&self) {
        self.state.lock().is_calm = true;
    }

    pub(super) fn is_calm(&self) -> bool {
        self.state.lock().is_calm
    }

    pub(super) fn history(&self) -> History {
        self.state.lock().history.clone()
    }

    /// A worker may still acknowledge what it has reported since the backup. Unless it has an output
    /// that the restore has lost, so it may for what it has handled.
    pub(super) fn restore(&self, mut backup: History, has_output: bool) {
        let mut state = self.state.lock();
        for (input, messages) in &mut backup.0 {
            for (message, later) in
                messages.iter_mut().zip(state.history.0.get(input).into_iter().flatten())
            {
                message.is_reported |= later.is_reported;
                message.is_handled |= later.is_handled && !has_output;
            }
        }
        state.history = backup;
    }

    fn with<T>(&self, input: &str, work: impl FnOnce(&mut Vec<Message>) -> T) -> T {
        work(self.state.lock().history.0.entry(input.to_owned()).or_default())
    }

    fn next_id(&self) -> u64 {
        let mut state = self.state.lock();
        state.last_id += 1;
        state.last_id
    }

    /// Returns the id of a message that is about to be appended. `start` is the first offset of the
    /// stream, if it is new.
    pub(super) fn add(&self, input: &str, start: Option<StreamOffset>) -> u64 {
        let id = self.next_id();
        self.with(input, |messages| {
            let start = start.or_else(|| messages.last()?.start.clone());
            messages.push(Message { id, start, ..Message::default() });
        });
        id
    }

    pub(super) fn place(&self, input: &str, id: u64, end: StreamOffset) {
        self.note(format_args!("{input}: {id} ends at {end}"));
        self.with(input, |messages| messages.last_mut().unwrap().end = Some(end));
    }

    /// Notes that all but the last message are about to be trimmed.
    pub(super) fn trim(&self, input: &str) {
        self.with(input, |all| all.iter_mut().rev().skip(1).for_each(|it| it.is_removed = true));
    }

    /// Notes that the stream is about to be deleted.
    pub(super) fn delete(&self, input: &str) {
        self.with(input, |messages| {
            for message in messages {
                message.is_removed = true;
                message.is_deleted = true;
            }
        });
    }

    /// Checks the order of a handler's call, and returns its id.
    pub(super) fn begin(&self, input: &str, ids: &[u64]) -> u64 {
        let first = ids[0];
        let wrong = self.with(input, |messages| {
            let Some(at) = messages.iter().position(|message| message.id == first) else {
                return Some("is not in the stream".to_owned());
            };
            if let Some(earlier) = messages[..at].iter().find(|message| message.is_open()) {
                return Some(format!("overtakes {earlier:?}"));
            }
            if let Some(later) = messages[at + 1..].iter().find(|message| message.has_begun) {
                return Some(format!("is repeated after {later:?}"));
            }
            messages[at].has_begun = true;
            None
        });
        if let Some(wrong) = wrong {
            self.report(format!("{input}: {first} {wrong}"));
        }
        let call = self.next_id();
        self.state.lock().calls.insert(input.to_owned(), call);
        call
    }

    /// Checks that a call which makes progress has no successor.
    pub(super) fn proceed(&self, input: &str, call: u64) {
        let latest = self.state.lock().calls[input];
        if latest != call {
            self.report(format!("{input}: call {call} runs beside call {latest}"));
        }
    }

    pub(super) fn finish(&self, input: &str, ids: &[u64]) {
        self.with(input, |messages| {
            let handled = messages.iter_mut().filter(|message| ids.contains(&message.id));
            handled.for_each(|message| message.is_handled = true);
        });
    }

    pub(super) fn skip(&self, input: &str, from: &StreamOffset, to: &StreamOffset) {
        let present = self.with(input, |messages| {
            let start = messages.iter().find(|it| it.has_epoch_of(from))?.start.clone();
            let mut present = None;
            for message in
                messages.iter_mut().filter(|it| it.start == start && it.is_within(from, to))
            {
                message.is_reported = true;
                present = present.or((!message.is_removed).then_some(message.id));
            }
            present
        });
        if let Some(id) = present {
            self.report(format!("{input}: {id} is reported as removed, but is not"));
        }
    }

    /// Describes a message that is neither handled nor reported.
    pub(super) fn first_open(&self) -> Option<String> {
        let state = self.state.lock();
        state.history.0.iter().find_map(|(input, messages)| {
            messages.iter().find(|message| message.is_open()).map(|it| format!("{input}: {it:?}"))
        })
    }

    /// Checks an output. It may have only the first tokens of a message that was reported.
    pub(super) fn compare_output(&self, input: &str, found: &[(u64, u64)]) {
        let tokens_of = |message: &Message| {
            let id = message.id;
            let stored = found.iter().filter(|(of, _)| *of == id).count() as u64;
            let count = if message.is_reported { stored.min(TOKENS) } else { TOKENS };
            (0..count).map(move |token| (id, token))
        };
        let expected: Vec<_> = self.with(input, |all| all.iter().flat_map(tokens_of).collect());
        if found != expected {
            let same = found.iter().zip(&expected).take_while(|(one, other)| one == other).count();
            let found = &found[same..];
            let expected = &expected[same..];
            self.report(format!("{input}: the output ends with {found:?}, not with {expected:?}"));
        }
    }
}
