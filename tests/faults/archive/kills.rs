//! Kills a server that has an archive while its store fails, and restores the log into an empty
//! directory each time.
//!
//! The restored log must contain everything that was acknowledged before the delay that the server
//! reported last, with the same offsets and producers. After most kills the disk is lost, too: the
//! next server begins with an empty directory and `--archive-restore`, and is first killed at a
//! random moment of its start.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_archive::Restore;
use streamkeeper_archive::testing::{Effect, Fault, S3Server};
use streamkeeper_testkit::rig;
use tokio::time::{Instant, sleep};

use crate::archive::lag::Lag;
use crate::archive::place::Place;
use crate::archive::streams::Streams;

/// Number of kills with one archive. Each check reads the whole history.
const KILLS_PER_ARCHIVE: u64 = 10;

/// Small limits, so that the archive gets compacted files and new copies, garbage is deleted, and
/// most of the history is only in the archive.
const FLAGS: [&str; 5] = [
    "--archive-replay=1MiB",
    "--archive-backlog=1MiB",
    "--archive-history=1s",
    "--local-bytes=1MiB",
    "--archive-restore",
];

/// Makes the store fail. A server that is killed need not outlast the fault.
fn inject(random: &mut SmallRng, store: &S3Server, is_killed: bool) {
    let passing = [
        Effect::Refuse(503, "SlowDown"),
        Effect::Refuse(500, "InternalError"),
        Effect::RefuseAfterwards(500, "InternalError"),
        Effect::Cut,
        Effect::CutAfterwards,
        Effect::Delay(Duration::from_millis(300)),
    ];
    let lasting = [Effect::Hang, Effect::Refuse(400, "ExpiredToken")];
    let fault = match random.random_range(0..if is_killed { 5 } else { 3 }) {
        // The store is killed, too.
        4 => Fault::new("/bucket", u32::MAX, Effect::Cut),
        3 => Fault::new("/bucket", 3, lasting[random.random_range(0..lasting.len())]),
        // With 30 failures, the client of the store gives up several times.
        size => {
            let request = ["PUT", "/bucket"][random.random_range(0..2)];
            Fault::new(request, [1, 3, 30][size], passing[random.random_range(0..passing.len())])
        }
    };
    store.inject(fault);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_lacks_at_most_the_reported_delay() {
    let kills = rig::setting("STREAMKEEPER_ARCHIVE_KILLS").unwrap_or(5);
    let mut random = SmallRng::seed_from_u64(rig::seed());
    for first in (0..kills).step_by(KILLS_PER_ARCHIVE as usize) {
        kill_and_restore(first..kills.min(first + KILLS_PER_ARCHIVE), &mut random).await;
    }
}

async fn kill_and_restore(kills: std::ops::Range<u64>, random: &mut SmallRng) {
    let store = S3Server::start();
    let place = Place::new();
    let mut streams = Streams::default();
    let mut data = "data".to_owned();
    for kill in kills {
        let server = place.start(&data, &store, &FLAGS).expect("a server");
        let address = server.address;
        let start = server.started_in;
        streams.check(address).await;
        let offloaded = place.metric(&data, "streamkeeper_archive_offloaded_bytes").await;
        let mut lag = Lag::watch(place.operators(&data));
        let has_fault = random.random_bool(0.7);
        let is_killed = random.random_bool(0.85);
        let end = async {
            sleep(Duration::from_millis(random.random_range(0..600))).await;
            if has_fault {
                inject(random, &store, is_killed);
            }
            sleep(Duration::from_millis(random.random_range(20..600))).await;
            let safe = lag.safe().await;
            let delay = Instant::now() - safe;
            tokio::task::block_in_place(|| {
                if is_killed { server.kill() } else { server.terminate().map(drop) }
            })
            .expect("a server without complaints");
            (safe, delay.as_millis())
        };
        let ((), (safe, delay)) = tokio::join!(streams.write(address), end);
        store.heal();
        let is_lost = random.random_range(0..100)
            < rig::setting("STREAMKEEPER_ARCHIVE_LOST_DISKS").unwrap_or(70);
        if is_lost {
            data = format!("data-{kill}");
            // The container is restarted with its directory, or the pod is replaced.
            let name = if random.random_bool(0.5) { &data } else { &format!("replaced-{kill}") };
            let mut starting = place.spawn(name, &store, &FLAGS);
            sleep(start.mul_f64(random.random_range(0.0..1.3))).await;
            assert!(starting.try_wait().unwrap().is_none(), "the start has failed");
            starting.kill().await.unwrap();
        }

        // Restores into an empty directory, and reads the result with a server of its own.
        let restored = format!("restored-{kill}");
        let bucket = store.bucket("archive");
        let restore = Restore::find(&bucket, None).await.expect("an archive");
        restore.write(&bucket, &place.path(&restored), &mut |_, _| {}).await.expect("a log");
        let server = place.start_plain(&restored, &store, &[]).expect("a restored server");
        let mut copy = streams.clone();
        copy.keep_until(safe);
        copy.check(server.address).await;
        server.kill().expect("a restored server without complaints");
        let sent = streams.messages();
        let kept = copy.messages();
        eprintln!(
            "kill {kill}: {kept} of {sent} appends restored, delay {delay} ms, {offloaded} B \
             offloaded, SIGKILL {is_killed}, fault {has_fault}, disk lost {is_lost}"
        );

        if is_lost {
            streams = copy;
        }
    }
}
