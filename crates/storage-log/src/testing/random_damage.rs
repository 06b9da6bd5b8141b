//! Random damage and every way to repair it: undamaged data is never lost, served data is never
//! wrong, the result is sound, and its export can be imported.
//!
//! ```text
//! cargo test -p streamkeeper-storage-log random_damage                       a few seeds
//! STREAMKEEPER_DAMAGE_SEEDS=20000 cargo test --release ... random_damage      a campaign
//! STREAMKEEPER_SEED=4711 STREAMKEEPER_DAMAGE_SEEDS=1 cargo test ...   one run again
//! ```
//!
//! The test finds the damaged streams independently of the code under test: it looks up which
//! streams had bytes in the damaged part of a file in the original log.

mod history;
mod loss;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::stream::{Record, StreamState};
use streamkeeper_storage::{Range, Storage};
use streamkeeper_testkit::rig;

use self::loss::{ExpectedLoss, damage, loss_of_changes};
use crate::env::Env;
use crate::testing::fixture::{Fixture, options, wait};
use crate::testing::{SimEnv, stride};
use crate::tools::check::{Repair, check_in};
use crate::tools::import::import_in;
use crate::{LogStorage, export_in};

const DIR: &str = "/log";
/// Number of runs of a test, unless the environment sets another number.
const RUNS: u64 = 1;
const RUNS_OF_ONE_HISTORY: u64 = 5;

/// The content of each stream, or the reason why it cannot be read.
type Contents = BTreeMap<String, Result<Content, String>>;
/// The files of a disk.
type Files = BTreeMap<PathBuf, Vec<u8>>;

/// The readable content of a stream, inherited data included.
#[derive(Debug, Clone, PartialEq)]
struct Content {
    state: StreamState,
    from: u64,
    bytes: Vec<u8>,
}

#[test]
fn only_damaged_data_is_lost() {
    let first = rig::seed();
    let runs = rig::setting("STREAMKEEPER_DAMAGE_SEEDS").unwrap_or(RUNS);
    let base = base();
    let before = contents(&disk(&base)).expect("the log opens");
    assert!(before.len() > 12, "{:?}", before.keys());
    let mut repaired = 0;
    for seed in first..first + runs {
        let run = std::panic::catch_unwind(|| run(seed, &base, &before));
        repaired += run.unwrap_or_else(|panic| {
            let what = panic.downcast_ref::<String>().map_or("", |text| text);
            panic!("STREAMKEEPER_SEED={seed}: {what}")
        });
    }
    assert!(repaired > runs / 2 || runs < 20, "most damage is found: {repaired} of {runs}");
}

/// Uses another random log every few runs.
#[test]
fn only_damaged_data_is_lost_in_random_histories() {
    let first = rig::seed();
    let runs = rig::setting("STREAMKEEPER_DAMAGE_SEEDS").unwrap_or(RUNS);
    let mut log: Option<(u64, Files, Contents)> = None;
    for seed in first..first + runs {
        let which = seed / RUNS_OF_ONE_HISTORY;
        let (_, base, before) = log.take().filter(|(of, ..)| *of == which).unwrap_or_else(|| {
            let base = files_of(&history::random(which));
            let before = contents(&disk(&base)).expect("the log opens");
            (which, base, before)
        });
        let run = std::panic::catch_unwind(|| run(seed, &base, &before));
        if let Err(panic) = run {
            let what = panic.downcast_ref::<String>().map_or("", |text| text);
            panic!("STREAMKEEPER_SEED={seed}: {what}")
        }
        log = Some((which, base, before));
    }
}

/// A log with streams of every kind in several compacted segments and in the journal.
fn base() -> Files {
    let mut log = Fixture::small_kinds();
    log.compact();
    log.create("late", 70, &["late one", "late two"]).append("bytes", &["again "]);
    log.fork("bytes", "of bytes", 71, 6, &["its own "]).append("empty", &["no more"]);
    log.append("b/fork", &["and more"]).compact();
    log.create("gone too", 72, &["soon gone"]).append("late", &["late three"]);
    log.append("of bytes", &["more of it"]).write("gone too", Record::Deleted);
    log.create("gone too", 73, &["another life"]).fork("late", "of late", 74, 8, &[]);
    log.append("of late", &["x".repeat(90_000).as_str(), "y"]).compact();
    log.append("late", &["late four"]).append("of late", &["z"]).append("bytes", &["last "]);
    log.create("new", 75, &["new one"]).append("new", &["new two"]).append("of bytes", &["end"]);
    log.create("newest", 76, &["newest"]).fork("new", "of new", 77, 7, &["own"]);
    log.append("new", &["new three"]).close();
    files_of(&log)
}

fn files_of(log: &Fixture) -> Files {
    let mut files = Files::new();
    for folder in ["", "journal", "filed"] {
        for path in log.files(folder).into_iter().filter(|path| path.is_file()) {
            let name = Path::new(DIR).join(folder).join(path.file_name().expect("a name"));
            files.insert(name, std::fs::read(&path).expect("it is read"));
        }
    }
    files
}

fn disk(files: &Files) -> SimEnv {
    let disk = SimEnv::new(1);
    for folder in ["journal", "filed"] {
        disk.create_dir_all(&Path::new(DIR).join(folder)).expect("a directory");
    }
    for (path, bytes) in files {
        disk.write_file(path, bytes).expect("it is written");
    }
    disk
}

/// The content that clients read: every stream from its earliest message on, inherited data
/// included.
fn contents(disk: &SimEnv) -> Result<Contents, String> {
    // Works on a copy, because opening the log files its journal.
    let copy = self::disk(&disk.files());
    let env: Arc<dyn Env> = Arc::new(copy);
    let (log, report) =
        LogStorage::open_in(env, Path::new(DIR), options()).map_err(|error| error.to_string())?;
    if !report.damage.is_empty() {
        return Err(report.damage.join("; "));
    }
    let names = wait(log.list("", None, usize::MAX)).map_err(|error| error.to_string())?;
    let read = |name: &StreamName| {
        let text = |error: streamkeeper_storage::StorageError| error.to_string();
        let state = wait(log.load(name)).map_err(text)?.ok_or("it is not there")?;
        let from = state.earliest;
        let mut at = from;
        let mut bytes = Vec::new();
        let lineage = state.origin.iter().flat_map(|origin| origin.lineage.iter());
        let lineage = lineage.map(|ancestor| (ancestor.id, ancestor.until));
        for (id, until) in lineage.chain([(state.id, state.tail)]) {
            // A soft-deleted stream has no readers of its own.
            while at < until && !(state.soft_deleted && id == state.id) {
                let range = Range { name: None, id, from: at, until, max_bytes: 100_000 };
                let chunks = wait(log.read(range)).map_err(text)?;
                let before = at;
                for chunk in &chunks {
                    let skip = at.saturating_sub(chunk.position) as usize;
                    bytes.extend_from_slice(&chunk.batch.payload()[skip..]);
                    at = chunk.end();
                }
                if at == before {
                    return Err(format!("nothing is read at {at} of {until}"));
                }
            }
        }
        Ok(Content { state, from, bytes })
    };
    Ok(names.into_iter().map(|name| (name.to_string(), read(&name))).collect())
}

/// Damages a log and repairs it. Returns 1 if the check had findings.
fn run(seed: u64, base: &Files, before: &Contents) -> u64 {
    let mut rng = StdRng::seed_from_u64(seed);
    let mut files = base.clone();
    let mut loss = ExpectedLoss::default();
    let mut damages = Vec::new();
    for _ in 0..rng.random_range(1..4) {
        damages.push(damage(&mut rng, base, &mut files));
    }
    loss_of_changes(base, &files, &mut loss);
    let mut found = 0;
    for how in [Repair::Mark, Repair::Truncate, Repair::Drop] {
        let disk = disk(&files);
        let env: Arc<dyn Env> = Arc::new(disk.clone());
        let dir = Path::new(DIR);
        let why = format!("{how:?} after {damages:?}, loss {loss:?}");
        let check = |repair| {
            let report = check_in(env.clone(), dir, repair, &mut |_, _| {});
            report.unwrap_or_else(|error| panic!("{why}: {error}"))
        };
        let untouched = disk.files();
        let report = check(Repair::Nothing);
        found |= u64::from(!report.is_clean());
        assert!(disk.files() == untouched, "{why}: looking changes nothing");
        check(how);
        let clean = check(Repair::Nothing);
        assert!(clean.is_clean(), "{why}: {:#?}", clean.findings);
        let again = check(how);
        assert!(again.is_clean(), "{why}: twice");
        if rng.random_bool(0.3) {
            check(Repair::Truncate);
            assert!(check(Repair::Nothing).is_clean(), "{why}: a choice after it");
            continue;
        }
        let after = contents(&disk).unwrap_or_else(|error| panic!("{why}: {error}"));
        compare(before, &after, &loss, how, &why);
        round_trip(&disk, &after, &why);
    }
    found
}

/// Exports a repaired log and imports it. The copy has the same content.
fn round_trip(disk: &SimEnv, after: &Contents, why: &str) {
    let export = |disk: &SimEnv| {
        let env: Arc<dyn Env> = Arc::new(disk.clone());
        let mut lines = Vec::new();
        export_in(env, Path::new(DIR), "", &mut lines, &mut |_, _| {})
            .unwrap_or_else(|error| panic!("{why}: it is not exported: {error}"));
        lines
    };
    let lines = export(disk);
    let other = SimEnv::new(2);
    let env: Arc<dyn Env> = Arc::new(other.clone());
    import_in(&env, &mut &lines[..], Path::new(DIR))
        .unwrap_or_else(|error| panic!("{why}: it is not imported: {error}"));
    assert!(export(&other) == lines, "{why}: the export of the import differs");
    let imported = contents(&other).unwrap_or_else(|error| panic!("{why}: {error}"));
    for (name, content) in after {
        let same = match (content, imported.get(name)) {
            (Ok(one), Some(Ok(other))) => one == other || is_trimmed_source(one, other),
            (Err(_), Some(Err(_))) => true,
            _ => false,
        };
        assert!(same, "{why}: `{name}` is imported as {:?}", imported.get(name));
    }
}

/// An export may trim a deleted source up to its tail. Only its forks read it.
fn is_trimmed_source(original: &Content, imported: &Content) -> bool {
    let mut state = original.state.clone();
    state.apply(&Record::Truncated { before: state.tail, messages: state.messages });
    state.soft_deleted && state == imported.state
}

/// Checks that a repair changed only what `loss` allows.
fn compare(before: &Contents, after: &Contents, loss: &ExpectedLoss, how: Repair, why: &str) {
    for (name, content) in before {
        let content = content.as_ref().expect("the log was sound");
        let id = content.state.id;
        let found = after.get(name);
        if let Some(Ok(found)) = found
            && found.state.id == id
        {
            is_right(content, found, loss.unknown.contains(&id), &format!("{why}: `{name}`"));
        }
        if is_spared(content, loss) {
            if how == Repair::Drop && found.is_none() && has_ended_with_its_forks(content, after) {
                continue;
            }
            let Some(Ok(found)) = found else { panic!("{why}: `{name}` is {found:?}") };
            let mut state = found.state.clone();
            // Forks may be lost, and with them the references to them.
            state.forks.clone_from(&content.state.forks);
            assert_eq!(state, content.state, "{why}: `{name}`");
            assert!(found.bytes == content.bytes && found.from == content.from, "{why}: `{name}`");
            continue;
        }
        // Messages before the first loss are served.
        let lost = loss.lost.get(&id).into_iter().flatten().map(|(from, _)| *from).min();
        let own = content.state.origin.as_ref().map_or(0, |origin| origin.point());
        let inherits = content.state.origin.iter().flat_map(|origin| origin.lineage.iter());
        let whole = inherits.clone().all(|ancestor| !loss.damaged.contains(&ancestor.id));
        let known = !loss.unknown.contains(&id) && whole && !content.state.soft_deleted;
        if let (Repair::Truncate, true, Some(lost), Some(found)) = (how, known, lost, found) {
            let Ok(found) = found else {
                // Its forks need data after the gap.
                assert!(!content.state.forks.is_empty(), "{why}: `{name}` is {found:?}");
                continue;
            };
            let least = lost.max(own).max(found.from);
            assert!(found.state.tail >= least, "{why}: `{name}` ends at {}", found.state.tail);
        }
        if let (Repair::Truncate, true, None, Some(Err(error))) = (how, known, lost, found) {
            panic!("{why}: `{name}` has lost no message and is not served: {error}");
        }
    }
}

/// Checks that served bytes are the written ones. If the record of a truncation or a deletion is
/// lost, the dropped data may reappear.
fn is_right(before: &Content, found: &Content, drop_is_lost: bool, why: &str) {
    assert!(found.from >= before.from || drop_is_lost, "{why} begins at {}", found.from);
    let skip = found.from.saturating_sub(before.from) as usize;
    let back = before.from.saturating_sub(found.from) as usize;
    let bytes = found.bytes.get(back..).unwrap_or_default();
    // The own data of a soft-deleted stream was not read before.
    let is_back = drop_is_lost && before.state.soft_deleted && !found.state.soft_deleted;
    let right = before
        .bytes
        .get(skip..)
        .is_some_and(|written| written.starts_with(bytes) || is_back && bytes.starts_with(written));
    assert!(right, "{why} has wrong bytes");
}

/// Whether a stream is soft-deleted and the last of its forks is gone, with which it ends.
fn has_ended_with_its_forks(content: &Content, after: &Contents) -> bool {
    let incarnations: Vec<_> = after.values().flatten().map(|other| other.state.id).collect();
    content.state.soft_deleted
        && !content.state.forks.keys().any(|fork| incarnations.contains(fork))
}

/// Whether nothing is damaged that a stream has or inherits.
fn is_spared(content: &Content, loss: &ExpectedLoss) -> bool {
    let origin = content.state.origin.as_ref();
    let mut from = content.state.earliest;
    let inherits = origin.iter().flat_map(|origin| origin.lineage.iter()).all(|ancestor| {
        let needed = (from, ancestor.until);
        from = from.max(ancestor.until);
        let lost = loss.lost.get(&ancestor.id).into_iter().flatten();
        let hit = lost.clone().any(|(first, end)| *first < needed.1 && needed.0 < *end);
        !hit && !loss.unknown.contains(&ancestor.id)
    });
    inherits && !loss.damaged.contains(&content.state.id)
}

/// A source is damaged behind what its fork inherits.
#[test]
fn a_fork_keeps_what_it_inherits_of_a_damaged_source() {
    for how in [Repair::Mark, Repair::Truncate, Repair::Drop] {
        let mut log = Fixture::new();
        log.create("src", 1, &["early data;"]).fork("src", "fork", 2, 11, &["own data;"]);
        log.compact();
        for at in 0..200 {
            log.append("src", &[format!("{at:01000}").as_str()]);
        }
        log.compact();
        let mut files = files_of(&log);
        let second = files.keys().filter(|path| path.extension().is_some_and(|e| e == "filed"));
        let second = second.max().expect("a segment").clone();
        files.get_mut(&second).expect("it is there")[20_000] ^= 1;
        let disk = disk(&files);
        let env: Arc<dyn Env> = Arc::new(disk.clone());
        check_in(env.clone(), Path::new(DIR), how, &mut |_, _| {}).expect("it is repaired");
        let after = contents(&disk).expect("it opens");
        let fork = after["fork"].as_ref().expect("it is served");
        assert_eq!(fork.bytes, b"early data;own data;", "{how:?}");
        match how {
            Repair::Truncate => {
                assert_eq!(after["src"].as_ref().expect("it is served").bytes, b"early data;");
            }
            Repair::Drop => {
                assert!(after["src"].as_ref().expect("it is kept for the fork").state.soft_deleted);
            }
            _ => assert!(after["src"].is_err(), "it is marked"),
        }
        round_trip(&disk, &after, &format!("{how:?}"));
    }
}

/// An emptied or removed journal, which the manifest lists, is missed; by the start as well.
#[test]
fn a_journal_that_is_gone_is_missed() {
    let base = base();
    let newest = base.keys().filter(|path| path.extension().is_some_and(|e| e == "journal")).max();
    let newest = newest.expect("a journal").clone();
    for empty in [false, true] {
        let mut files = base.clone();
        files.remove(&newest);
        if empty {
            files.insert(newest.clone(), Vec::new());
        }
        let damage = contents(&disk(&files)).expect_err("opening the log reports it");
        assert!(damage.contains("journal"), "{damage}");
        let env: Arc<dyn Env> = Arc::new(disk(&files));
        let report = check_in(env.clone(), Path::new(DIR), Repair::Mark, &mut |_, _| {});
        let report = report.expect("it is checked");
        assert!(!report.is_clean(), "{report:#?}");
        let clean = check_in(env, Path::new(DIR), Repair::Nothing, &mut |_, _| {});
        assert!(clean.expect("it is checked").is_clean());
    }
}

/// A flipped bit of `FORMAT` is damage. Only where it makes a higher number, the tools refuse the
/// directory instead.
#[test]
fn a_damaged_format_does_not_stop_the_tools() {
    let base = base();
    let format = Path::new(DIR).join("FORMAT");
    let before = contents(&disk(&base)).expect("it opens");
    for bit in (0..base[&format].len() * 8).step_by(3 * stride()) {
        let mut files = base.clone();
        files.get_mut(&format).expect("it is there")[bit / 8] ^= 1 << (bit % 8);
        let is_higher = loss::is_newer(&files);
        let disk = disk(&files);
        let env: Arc<dyn Env> = Arc::new(disk.clone());
        let report = check_in(env, Path::new(DIR), Repair::Mark, &mut |_, _| {});
        if is_higher {
            assert!(report.is_err() && disk.files() == files, "bit {bit}");
            continue;
        }
        let report = report.expect("it is checked");
        // An older version is no damage, and the next start raises it.
        let is_older = loss::version(&files).is_some();
        assert_eq!(report.findings.len(), usize::from(!is_older), "bit {bit}: {report:#?}");
        if is_older || bit % 48 == 3 {
            assert_eq!(contents(&disk).expect("it opens"), before, "bit {bit}");
        }
        let expected = if is_older { &files } else { &base };
        assert!(disk.read_file(&format).expect("it is there") == expected[&format], "bit {bit}");
    }
}
