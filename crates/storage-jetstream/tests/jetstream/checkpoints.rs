//! Checkpoints: every reader sees each acknowledged record, whenever an owner ends, and nothing
//! remains of deleted streams.
//!
//! `STREAMKEEPER_CHECKPOINT_STEPS` changes the length of the generated test (default: 120).

use async_nats::HeaderMap;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_protocol::stream::Record;
use streamkeeper_storage_jetstream::{JetStreamOptions, JetStreamStorage};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{DEADLINE, until};

use crate::history::History;
use crate::journal::{Expected, one_shard, shard};
use crate::world::{owner, shared};

/// Deletes a stream as an older release does: it purges the stream's end too.
async fn delete_as_older_owner(storage: &JetStreamStorage, stream: &Expected) {
    let prefix = storage.prefix();
    let mut headers = HeaderMap::new();
    headers.insert("Sk-Owner", "older");
    let jetstream = async_nats::jetstream::new(storage.client());
    let sent = jetstream.publish_with_headers(format!("{prefix}.0._owner"), headers, "old".into());
    sent.await.expect("it is sent").await.expect("it is stored");
    let id = stream.writer.state.as_ref().expect("a stream").id;
    let subject = format!("{prefix}.0.{}", id.as_uuid().simple());
    for subject in [format!("{subject}.>"), subject] {
        shard(storage).await.purge().filter(subject).await.expect("it is purged");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_is_whole_after_any_takeover_and_empty_after_its_last_deletion() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let seed = rig::seed();
    eprintln!("STREAMKEEPER_SEED={seed}");
    let mut rng = SmallRng::seed_from_u64(seed);
    let servers = shared();
    // Most states are not in memory.
    let options = JetStreamOptions { max_awake: 2, ..one_shard(&servers) };
    let mut storage = owner(&options, "a").await;
    let mut history = History::begin(&storage).await;
    for step in 0..rig::setting("STREAMKEEPER_CHECKPOINT_STEPS").unwrap_or(120) {
        history.step(&storage, &mut rng).await;
        match rng.random_range(0..100) {
            0..12 => storage = owner(&options, "b").await,
            12..16 => history.check(&storage).await,
            16..19 => history.check_other_readers(&options).await,
            19..21 => {
                storage.release(0).await;
                delete_as_older_owner(&storage, &history.streams[1]).await;
                storage = owner(&options, "c").await;
                history.streams[1] = Expected::created(&storage, 100_000 + step).await;
            }
            _ => {}
        }
    }
    history.check_other_readers(&options).await;
    let storage = owner(&options, "d").await;
    history.check(&storage).await;

    for stream in &mut history.streams {
        stream.writer.write(&storage, Record::Deleted).await.expect("it is deleted");
    }
    let count = |subject: &str| {
        let question = format!(r#"{{"subjects_filter":"{}.0.{subject}"}}"#, options.prefix);
        let info =
            servers.request(0, &format!("$JS.API.STREAM.INFO.{}-0", options.prefix), &question);
        let subjects = info.expect("it answers")["state"]["subjects"].take();
        subjects.as_object().map_or(0, |all| all.values().filter_map(|it| it.as_u64()).sum())
    };
    let is_empty = async || {
        let own: u64 = ["_owner", "_key", "_journal"].map(count).iter().sum();
        (count("_checkpoint") == 1 && count(">") == own + 1).then_some(())
    };
    until(4 * DEADLINE, "the deletion of all but a checkpoint", is_empty).await;
}
