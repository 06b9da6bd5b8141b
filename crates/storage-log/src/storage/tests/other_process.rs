//! A full disk recovers, although another process takes space as it becomes free.
//!
//! One seed is one history: the streams fill a disk, the other process starts, and the user deletes
//! or trims the large streams. The test runs the rounds of compaction itself, in simulated time.

use std::time::Duration;

use bytes::Bytes;
use streamkeeper_protocol::Batch;
use streamkeeper_protocol::stream::{Record, StreamConfig};
use streamkeeper_testkit::rig;
use uuid::Uuid;

use super::*;
use crate::Repair;
use crate::env::Env;
use crate::testing::SimEnv;
use crate::testing::sim::Rng;
use crate::tools::check::check_in;

const DIR: &str = "/log";
/// The time within which appends must resume.
const RECOVERY: Duration = Duration::from_secs(10);
const LARGE_MESSAGE_BYTES: u64 = 8000;
const SMALL_MESSAGE_BYTES: u64 = 10;

/// The choices of a seed.
#[derive(Debug)]
struct Plan {
    disk_bytes: u64,
    large_streams: u64,
    /// Number of appends to one large stream before the next one has its turn.
    turn: u64,
    /// Whether the stream that remains has messages in every file, or only in the first.
    is_scattered: bool,
    trims: bool,
    needs_rewrites: bool,
    /// Number of bytes after which the other process ends.
    wanted: u64,
    /// It runs before one of this many calls to the disk.
    one_in: u64,
    /// Number of bytes that the log has when it starts.
    starts_at: u64,
    /// Number of large streams that remain when it is killed, if it still runs.
    killed_at: Option<u64>,
}

impl Plan {
    fn draw(rng: &mut Rng) -> Self {
        let disk_bytes = 1_600_000 + rng.below(1_600_000);
        let large_streams = if rng.coin() { 1 + rng.below(4) } else { 5 + rng.below(36) };
        let is_scattered = rng.coin();
        let trims = rng.coin();
        let turn = if rng.coin() { 1 } else { disk_bytes / large_streams / LARGE_MESSAGE_BYTES };
        // A file with live messages, or with the last state of a trimmed stream, needs a rewrite.
        // The reserve protects only one merge, so the process must not want all that this frees.
        let needs_rewrites = is_scattered || (trims && turn > 1);
        let most_wanted = if needs_rewrites { disk_bytes / 16 } else { disk_bytes / 2 };
        Self {
            disk_bytes,
            large_streams,
            turn,
            is_scattered,
            trims,
            needs_rewrites,
            wanted: if rng.coin() { most_wanted } else { rng.below(most_wanted) },
            one_in: [1, 1, 2, 5, 30][rng.up_to(4)],
            starts_at: disk_bytes - rng.below(disk_bytes / 8),
            killed_at: rng.coin().then(|| rng.below(large_streams)),
        }
    }
}

struct Stream {
    id: StreamId,
    name: StreamName,
    version: u64,
    bytes: u64,
}

impl Stream {
    fn new(number: u64) -> Self {
        let id = StreamId::new(Uuid::from_u128(number.into()));
        Self { id, name: StreamName::new(&format!("s/{number}")).unwrap(), version: 0, bytes: 0 }
    }
}

/// A log without threads.
struct Log {
    engine: Arc<Engine>,
    compactor: Compactor,
    /// The time until the next round of compaction.
    next_round: Duration,
}

impl Log {
    fn open(env: &SimEnv) -> Self {
        let options = LogOptions { prepared_bytes: 4096, ..LogOptions::default() };
        let (engine, report) =
            Engine::open(Arc::new(env.process()), DIR.as_ref(), options).unwrap();
        assert_eq!(report.damage, Vec::<String>::new());
        let engine = Arc::new(engine);
        let (_, jobs) = mpsc::channel();
        let compactor = Compactor::new(engine.clone(), jobs, Arc::default(), Arc::default());
        Self { engine, compactor, next_round: Duration::ZERO }
    }

    fn round(&mut self) {
        self.compactor.round(Job::Sealed);
        self.next_round = self.compactor.delay();
    }

    fn wait(&mut self, mut time: Duration) {
        while time >= self.next_round {
            time -= self.next_round;
            self.round();
        }
        self.next_round -= time;
    }

    fn commit(&mut self, stream: &mut Stream, record: Record) -> Result<(), StorageError> {
        let bytes = record.batch().map_or(0, Batch::size);
        let name = stream.name.clone();
        let entry = Entry { name, id: stream.id, follows: stream.version, record };
        let (completer, commit) = Commit::pending();
        if self.engine.commit(&mut vec![Submission { entry, completer, stream: None }], || ()) {
            self.round();
        }
        commit.try_outcome().expect("a commit has an outcome")?;
        stream.version += 1;
        stream.bytes += bytes;
        Ok(())
    }

    /// Appends a message; the first one creates the stream.
    fn append(&mut self, stream: &mut Stream, bytes: u64) -> Result<(), StorageError> {
        let id = stream.id;
        let at = Timestamp::from_millis(1);
        let batch = Batch::one(Bytes::from(vec![b'x'; bytes as usize]));
        let config = StreamConfig::default();
        let record = match stream.version {
            0 => Record::Created { id, config, origin: None, batch, closed: false, at },
            _ => {
                Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at }
            }
        };
        self.commit(stream, record)
    }

    fn readable_bytes(&self, stream: &Stream) -> u64 {
        let range =
            Range { name: None, id: stream.id, from: 0, until: u64::MAX, max_bytes: u64::MAX };
        self.engine.read(&range).unwrap().iter().map(|chunk| chunk.batch.size()).sum()
    }
}

/// Appends until the disk is full, and starts the other process on the way. Returns the large
/// streams.
fn fill(env: &SimEnv, log: &mut Log, plan: &Plan, small: &mut Stream) -> Vec<Stream> {
    let mut streams: Vec<Stream> = (1..=plan.large_streams).map(Stream::new).collect();
    let mut has_started = false;
    for count in 0.. {
        let stream = &mut streams[(count / plan.turn % plan.large_streams) as usize];
        let mut appended = log.append(stream, LARGE_MESSAGE_BYTES);
        if count == 0 || (plan.is_scattered && count % 4 == 0) {
            appended = appended.and_then(|()| log.append(small, SMALL_MESSAGE_BYTES));
        }
        if !has_started && (appended.is_err() || env.used() >= plan.starts_at) {
            env.start_other_process(plan.wanted, plan.one_in);
            has_started = true;
        }
        if let Err(error) = appended {
            assert_eq!(error, StorageError::Full);
            break;
        }
    }
    streams.retain(|stream| stream.version > 0);
    streams
}

/// Returns whether the user also had to remove the other process's files.
fn run(seed: u64) -> Result<bool, String> {
    let mut rng = Rng::new(seed);
    let plan = Plan::draw(&mut rng);
    let failed = |what: String| format!("STREAMKEEPER_SEED={seed}: {what}, with {plan:?}");
    let env = SimEnv::new(seed);
    env.set_size(plan.disk_bytes);
    env.set_capacity(Some(plan.disk_bytes));
    let mut log = Log::open(&env);
    let mut small = Stream::new(0);
    let mut large = fill(&env, &mut log, &plan, &mut small);

    while !large.is_empty() {
        let seconds = if rng.below(plan.large_streams) == 0 { 60 } else { rng.below(2) };
        log.wait(Duration::from_secs(seconds));
        let mut stream = large.swap_remove(rng.up_to(large.len() - 1));
        let trim = Record::Truncated { before: stream.bytes, messages: stream.version };
        let record = if plan.trims { trim } else { Record::Deleted };
        log.commit(&mut stream, record).map_err(|error| failed(format!("deleting: {error}")))?;
        if plan.killed_at == Some(large.len() as u64) {
            env.start_other_process(0, 0);
        }
    }

    log.wait(RECOVERY);
    // Rarely, too little space remains for a rewrite. The manual then says to remove other files.
    let remains_full = plan.needs_rewrites
        && log.append(&mut small, LARGE_MESSAGE_BYTES) == Err(StorageError::Full);
    if remains_full {
        env.start_other_process(0, 0);
        env.set_capacity(Some(plan.disk_bytes));
        log.wait(RECOVERY);
    }
    for _ in 0..10 {
        let appended = log.append(&mut small, LARGE_MESSAGE_BYTES);
        appended.map_err(|error| failed(format!("{error} at {:?}", env.space(DIR.as_ref()))))?;
    }
    env.crash();
    drop(log);
    let report = check_in(Arc::new(env.process()), DIR.as_ref(), Repair::Nothing, &mut |_, _| {});
    let report = report.unwrap();
    assert!(report.is_clean(), "{}", failed(format!("{report:?}")));
    assert_eq!(Log::open(&env).readable_bytes(&small), small.bytes, "seed {seed}");
    Ok(remains_full)
}

#[test]
fn appends_resume_once_the_user_has_deleted_enough() {
    let seeds = rig::seeds("STREAMKEEPER_SIM_SEEDS", 20);
    // About one history in 1,200 remains full, and `run` then checks the manual's remedy.
    let allowed = seeds.clone().count().div_ceil(200);
    let full: Vec<u64> = seeds.filter(|seed| run(*seed).unwrap()).collect();
    assert!(full.len() <= allowed, "the disk remains full with these seeds: {full:?}");
}
