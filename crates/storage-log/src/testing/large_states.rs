//! States of many megabytes, as streams with very many producers have them: compacted, opened,
//! checked, exported and imported.
//!
//! `STREAMKEEPER_PRODUCERS=200000 cargo test -p streamkeeper-storage-log large` tries a state of 50
//! MB instead of 5 MB.

use streamkeeper_protocol::stream::{ProducerState, Record, StreamConfig, StreamState};
use streamkeeper_protocol::{Batch, ProducerId, StreamName, Timestamp};
use streamkeeper_storage::{Entry, Storage};
use streamkeeper_testkit::rig;

use crate::env::RealEnv;
use crate::files::compacted::{CompactedWriter, Cover};
use crate::files::format::Format;
use crate::testing::fixture::id;
use crate::{LogOptions, LogStorage, Repair, check, codec, export, import};

const PRODUCERS: usize = 20_000;
const PRODUCER_ID_BYTES: usize = 250;

pub(crate) fn state(producers: usize) -> StreamState {
    let mut state = None;
    let created = Record::Created {
        id: id(1),
        config: StreamConfig::default(),
        origin: None,
        batch: None,
        closed: false,
        at: Timestamp::from_millis(1_000),
    };
    StreamState::fold(&mut state, &created);
    let mut state = state.unwrap();
    for number in 0..producers {
        let id = ProducerId::parse(format!("{number:0>PRODUCER_ID_BYTES$}").as_bytes()).unwrap();
        let known = ProducerState { epoch: 1, last_seq: number as u64 };
        assert!(state.producers.restore(id, known, Timestamp::from_millis(1_000)));
    }
    state
}

#[tokio::test]
async fn a_large_state_is_compacted_opened_checked_and_exported() {
    let dir = tempfile::tempdir().unwrap();
    let compacted = dir.path().join("log/filed");
    let log = dir.path().join("log");
    let producers = rig::setting("STREAMKEEPER_PRODUCERS").unwrap_or(PRODUCERS);
    let name = StreamName::new("busy").unwrap();
    let mut expected = state(producers);
    for folder in [&compacted, &log.join("journal")] {
        std::fs::create_dir_all(folder).unwrap();
    }
    let encoded = codec::encode_state(&expected);
    assert!(encoded.len() > producers * PRODUCER_ID_BYTES);
    let cover = Cover { first: 0, last: 0, generation: 0 };
    let mut writer = CompactedWriter::create(&RealEnv, &compacted, cover, None).unwrap();
    writer.end_stream(expected.id, &name, &encoded).unwrap();
    writer.finish().unwrap();
    Format::Missing.mark(&RealEnv, &log).unwrap();

    // Compacted again with the next records, and merged.
    let options = LogOptions { merge_width: 2, has_reserve: false, ..LogOptions::default() };
    for _ in 0..3 {
        let (storage, report) = LogStorage::open(&log, options).unwrap();
        assert_eq!(report.damage, Vec::<String>::new());
        storage.settle();
        let batch = Batch::one("x".into());
        let at = Timestamp::from_millis(1_000);
        let record =
            Record::Appended { batch, producer: None, note: None, seq: None, closes: false, at };
        let follows = expected.version;
        expected.apply(&record);
        storage
            .commit(Entry { name: name.clone(), id: expected.id, follows, record })
            .await
            .unwrap();
        assert!(storage.load(&name).await.unwrap() == Some(expected.clone()));
    }
    let report = check(&log, Repair::Nothing, &mut |_, _| {}).unwrap();
    assert!(report.is_clean(), "{:#?}", report.findings);
    let mut lines = Vec::new();
    export(&log, "", &mut lines, &mut |_, _| {}).unwrap();
    let copy = dir.path().join("copy");
    import(&mut &lines[..], &copy, false, &mut |_, _| {}).unwrap();
    let (storage, _) = LogStorage::open(&copy, options).unwrap();
    assert!(storage.load(&name).await.unwrap() == Some(expected));
}
