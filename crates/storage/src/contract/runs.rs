//! Runs and their points, by which a stream refuses the offsets of lost data.

use streamkeeper_protocol::stream::{Record, Run};

use super::writer::{ALL, Writer};
use crate::Storage;

/// The loaded state of a stream contains the point of each run that has appended to it.
pub async fn streams_keep_their_run_points(storage: &impl Storage) {
    let mut writer = Writer::created(storage, "runs").await;
    writer.append("a").await;
    for (run, message) in [(1, "b"), (2, "c"), (3, "d")] {
        let mut entered = writer.state.clone().expect("the stream exists");
        entered.enter(Run::new(run));
        writer.write(entered.run_record().expect("the run is new")).await;
        writer.append(message).await;
        writer.assert_loads().await;
    }
    assert_eq!(writer.text(0, ALL, ALL).await, "abcd");
    let at = streamkeeper_protocol::Timestamp::from_millis(3);
    writer.write(Record::Touched { at }).await;
    writer.assert_loads().await;
}

/// The run does not change while the backend loses nothing, and a wrapper reports that of the
/// backend inside it. Returns the run.
pub async fn a_run_lasts_and_is_not_hidden(storage: &impl Storage) -> Option<Run> {
    let mut writer = Writer::created(storage, "run").await;
    let run = storage.run(&writer.name);
    writer.append("a").await;
    assert_eq!(storage.run(&writer.name), run, "the run has changed, but no data was lost");
    if let Some(inner) = storage.wrapped().and_then(|inner| inner.run(&writer.name)) {
        assert_eq!(run, Some(inner), "a wrapper must return the run of its backend");
    }
    run
}

/// Each start of a backend has a run, and no two have the same.
pub fn each_start_has_its_own_run(first: Option<Run>, second: Option<Run>) {
    assert!(
        first.is_some(),
        "`Storage::run` returns `None`, so offsets would skip messages after a restore. A wrapper \
         must return the run of its backend. If the backend is in memory, or has a run only after \
         a loss, call `storage_contract!(.., without_runs)`"
    );
    assert_ne!(first, second, "two starts have the same run; choose a random number at each");
}
