//! The notes and the clock file of 0.1.6 and 0.1.7, after real steps of the clock.
//!
//! | directory | the clock | the rules |
//! |---|---|---|
//! | `forward` | was ten days behind | `own-limits=replace:cases/` was lost with its file |
//! | `back` | was a year ahead | none |
//!
//! Each has three streams with a TTL of an hour: from before the correction of the clock, from
//! after it, and from after the next restart.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper::Streamkeeper;
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::server::StoredMemos;
use streamkeeper_server::protection::{RuleGuard, RuleOrigin};
use streamkeeper_server::{Server, ServerConfig};
use streamkeeper_storage_log::{LogOptions, LogStorage};
use streamkeeper_testkit::rig;
use streamkeeper_testkit_embedded::TestClock;

use super::{Stored, written_at};

const SAMPLES: [&str; 2] = ["notes-0797714", "notes-d958152"];
const MINUTE: i64 = 60_000;

fn directories() -> impl Iterator<Item = (Stored, &'static str)> {
    let of_sample = |sample| ["forward", "back"].map(|name| (Stored::unpack(sample), name));
    SAMPLES.into_iter().flat_map(of_sample)
}

fn open(dir: &Path) -> LogStorage {
    let options = LogOptions { has_reserve: false, ..LogOptions::default() };
    LogStorage::open(dir, options).unwrap().0
}

#[tokio::test]
async fn data_of_a_release_keeps_its_age_after_a_step_in_either_direction() {
    for (stored, directory) in directories() {
        let written = written_at(&stored.answers(directory));
        for (minutes, exists) in [(0, true), (55, true), (80, false)] {
            let builder = Streamkeeper::builder().storage(open(&stored.dir.join(directory)));
            let clock = TestClock::at(written + minutes * MINUTE);
            let keeper = builder.clock(clock).start().await.unwrap();
            for name in ["before", "during", "after"] {
                let found = keeper.exists(name).await.unwrap();
                assert_eq!(found, exists, "{directory}: {name} after {minutes} minutes");
            }
            keeper.shutdown(Duration::from_secs(60)).await;
        }
    }
}

#[tokio::test]
async fn a_rule_that_a_release_has_lost_remains_protected() {
    for stored in SAMPLES.map(Stored::unpack) {
        let notes = Arc::new(StoredMemos(Arc::new(open(&stored.dir.join("forward")))));
        let rules = RetentionRules::default();
        let guard = RuleGuard::open(Some(notes), &rules, &RuleOrigin::default()).await;
        let lost: Vec<String> = guard.lost().iter().map(|lost| lost.rule().to_string()).collect();
        assert_eq!(lost, ["own-limits=replace:cases/"]);
    }
}

#[tokio::test]
async fn the_clock_file_of_a_release_is_continued_with_the_permissions_of_other_files() {
    if !rig::require_linux("the time since boot") {
        return;
    }
    for (stored, directory) in directories() {
        let dir = stored.dir.join(directory);
        let clock_files = || -> Vec<_> {
            let files = fs::read_dir(&dir).unwrap().map(|file| file.unwrap());
            files.filter(|file| file.file_name().to_string_lossy().starts_with("CLOCK-")).collect()
        };
        let old = clock_files()[0].file_name();
        let mut config = ServerConfig::default();
        config.storage.data_dir = dir.clone();
        config.connections.listen = "127.0.0.1:0".parse().unwrap();
        Server::start(&config).await.unwrap().run(async {}).await.unwrap();
        // A name that the server could not read would remain beside its own.
        let [new] = &clock_files()[..] else { panic!("{directory}: {:?}", clock_files()) };
        assert_ne!(new.file_name(), old);
        let journal = fs::read_dir(dir.join("journal")).unwrap().map(|file| file.unwrap());
        let newest = journal.max_by_key(fs::DirEntry::file_name).unwrap();
        assert_eq!(new.metadata().unwrap().permissions(), newest.metadata().unwrap().permissions());
    }
}
