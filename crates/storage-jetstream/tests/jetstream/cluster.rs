//! Three NATS servers that replicate each record. One of them is killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use streamkeeper_storage::Storage;
use streamkeeper_storage_jetstream::JetStreamStorage;
use streamkeeper_testkit::NatsServers;
use streamkeeper_testkit::rig::{self, Tool};
use tokio::time::{Instant, sleep};

use crate::world::{Writer, options, owner};

/// Slightly less than the time for which a commit waits for a leader.
const PATIENCE: Duration = Duration::from_secs(9);

/// Maximum time of an election with several rounds.
const ELECTION: Duration = Duration::from_secs(60);

/// Appends once. A commit may fail only if an election needs further rounds, which NATS decides by
/// chance. The stored state then shows whether to repeat it.
async fn append(writer: &mut Writer, storage: &JetStreamStorage, text: &str) {
    let began = Instant::now();
    while let Err(error) = writer.append(storage, text).await {
        let waited = began.elapsed();
        assert!((PATIENCE..ELECTION).contains(&waited), "after {waited:?}: {error}");
        let version = writer.state.as_ref().map(|state| state.version);
        if let Ok(Some(stored)) = storage.load(&writer.name).await
            && Some(stored.version) != version
        {
            writer.state = Some(stored);
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Writes continue after the leader is killed. Each record exists once, in order.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_lost_or_doubled_when_the_leader_is_killed() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let mut servers = NatsServers::start(3).expect("the servers start");
    let options = options(&servers, 3);
    let storage = Arc::new(owner(&options, "a").await);
    let done = Arc::new(AtomicBool::new(false));
    let writers = (0..8).map(|n| {
        let storage = storage.clone();
        let done = done.clone();
        tokio::spawn(async move {
            let mut writer = Writer::created(&storage, &format!("s/{n}")).await;
            let mut written = 0;
            while !done.load(Ordering::Relaxed) {
                append(&mut writer, &storage, &written.to_string()).await;
                written += 1;
            }
            (writer, written)
        })
    });
    let writers: Vec<_> = writers.collect();
    let mut probe = Writer::created(&storage, "probe").await;
    let jetstream = async_nats::jetstream::new(storage.client());
    for shard in 0..2 {
        let stream = jetstream.get_stream(format!("{}-{shard}", options.prefix)).await;
        let info = stream.expect("a shard").cached_info().clone();
        let leader = info.cluster.and_then(|cluster| cluster.leader).expect("a leader");
        let leader: usize = leader.trim_start_matches('n').parse().expect("a number");
        servers.kill(leader).expect("it is killed");
        for n in 0..100 {
            append(&mut probe, &storage, &n.to_string()).await;
        }
        servers.restart(leader).expect("it starts");
        servers.wait(leader).expect("it comes back");
    }
    done.store(true, Ordering::Relaxed);
    for writer in writers {
        let (writer, written) = writer.await.expect("no write failed");
        let expected: Vec<_> = (0..written).map(|n: u32| n.to_string()).collect();
        assert_eq!(writer.read(&*storage).await, expected, "{}", writer.name);
    }
}
