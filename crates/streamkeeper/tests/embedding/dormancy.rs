//! Dormancy: an idle stream gives up its actor, without any visible effect.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper::server::ServerExt;
use streamkeeper::storage::StorageError;
use streamkeeper::supervisor::{Backoff, StandardPolicy};
use streamkeeper::{
    AppendError, AppendRequest, CreateRequest, ReadError, ReadFrom, StreamName, Streamkeeper,
    SystemConfig, Unavailable,
};
use streamkeeper_testkit::spawn;
use tokio::time::sleep;

use crate::kit::*;

const SECOND: Duration = Duration::from_secs(1);

async fn drowsy(storage: &Arc<Scripted>) -> Streamkeeper {
    with_limits(storage, SystemConfig::default().dormant_after(8 * SECOND)).await
}

async fn with_limits(storage: &Arc<Scripted>, limits: SystemConfig) -> Streamkeeper {
    let clock = TestClock::following_tokio(0);
    let builder =
        Streamkeeper::builder().shared_storage(storage.clone()).clock(clock).config(limits);
    builder.seed(7).start().await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn an_idle_stream_sleeps_and_wakes_as_it_was() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    keeper.append(&s, produced("a", "p", 3, 0)).await.unwrap();
    let loads = storage.loads(&s);
    sleep(20 * SECOND).await;
    assert_eq!(storage.loads(&s), loads, "it stays dormant");
    let again = keeper.append(&s, produced("a", "p", 3, 0)).await.unwrap();
    assert_eq!(again.outcome, streamkeeper::AppendOutcome::Duplicate);
    assert_eq!(storage.loads(&s), loads + 1, "it was asleep");
    keeper.append(&s, produced("b", "p", 3, 1)).await.unwrap();
    assert_eq!(contents(&keeper, &s).await, "ab");
}

#[tokio::test(start_paused = true)]
async fn a_stream_in_use_stays_active() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let written = name("w");
    let read = name("r");
    let waited = name("p");
    let followed = name("f");
    for s in [&written, &read, &waited, &followed] {
        keeper.create(s, stream()).await.unwrap();
    }
    let loads = |s| storage.loads(s);
    let before = [loads(&written), loads(&read), loads(&waited), loads(&followed)];
    let poll = spawn({
        let keeper = keeper.clone();
        let s = waited.clone();
        async move { keeper.read_live(&s, ReadFrom::Start, ALL, 100 * SECOND).await }
    });
    let mut following = keeper.pages(&followed, ReadFrom::Start, ALL).await.unwrap();
    for _ in 0..40 {
        sleep(SECOND).await;
        keeper.append(&written, message("x")).await.unwrap();
        keeper.read(&read, ReadFrom::Start, ALL).await.unwrap();
    }
    keeper.append(&waited, message("news")).await.unwrap();
    assert_eq!(texts(&poll.await.unwrap().unwrap()), ["news"]);
    assert!(following.next().await.unwrap().unwrap().chunks.is_empty());
    keeper.append(&followed, message("news")).await.unwrap();
    assert_eq!(texts(&following.next().await.unwrap().unwrap()), ["news"]);
    assert_eq!(before, [loads(&written), loads(&read), loads(&waited), loads(&followed)]);
}

#[tokio::test(start_paused = true)]
async fn a_dormant_stream_expires_on_time_and_frees_its_space() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(60), ..stream() }).await.unwrap();
    sleep(50 * SECOND).await;
    keeper.read(&s, ReadFrom::Start, ALL).await.unwrap();
    sleep(59 * SECOND).await;
    assert!(storage.state(&s).is_some(), "the read has moved its deadline");
    sleep(3 * SECOND).await;
    assert!(storage.state(&s).is_none(), "it has ended without a request");
    assert_eq!(keeper.metadata(&s).await.unwrap_err(), ReadError::NotFound);
}

#[tokio::test(start_paused = true)]
async fn to_look_at_a_stream_that_was_dormant_does_not_postpone_its_expiry() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(100), ..stream() }).await.unwrap();
    for _ in 0..4 {
        sleep(24 * SECOND).await;
        keeper.metadata(&s).await.unwrap();
    }
    sleep(4 * SECOND).await;
    assert_eq!(keeper.metadata(&s).await.unwrap_err(), ReadError::NotFound);
}

#[tokio::test(start_paused = true)]
async fn a_system_that_begins_knows_the_deadlines_of_dormant_streams() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let s = name("s");
    let kept = name("kept");
    keeper.create(&s, CreateRequest { expiry: ttl(60), ..stream() }).await.unwrap();
    keeper.create(&kept, stream()).await.unwrap();
    keeper.shutdown(SECOND).await;
    // The clock starts at zero again, and the stream was last used at zero.
    let keeper = drowsy(&storage).await;
    sleep(50 * SECOND).await;
    assert!(storage.state(&s).is_some());
    // A restart adds the time that might not have been recorded: at most 20 % of the TTL.
    sleep(24 * SECOND).await;
    assert!(storage.state(&s).is_none());
    assert!(storage.state(&kept).is_some());
    drop(keeper);
}

/// Crashes count within their period, even if the stream would have become dormant in between.
#[tokio::test(start_paused = true)]
async fn dormancy_forgets_no_crashes() {
    let storage = Scripted::new();
    let limits = SystemConfig::default().dormant_after(SECOND);
    let policy = StandardPolicy::transient().intensity(2, 600 * SECOND).backoff(Backoff::NONE);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(limits);
    let keeper = builder.policy(policy).start().await.unwrap();
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    for crash in 0..3 {
        storage.script(|_| Fault::Panic);
        assert!(keeper.append(&s, message("x")).await.is_err(), "crash {crash}");
        storage.calm();
        sleep(30 * SECOND).await;
    }
    let quarantined = keeper.append(&s, message("x")).await.unwrap_err();
    assert_matches!(quarantined, AppendError::Unavailable(Unavailable::Quarantined { .. }));
}

/// A stream that its policy quarantines after a crash expires all the same.
#[tokio::test(start_paused = true)]
async fn a_stream_that_its_policy_quarantines_expires() {
    let storage = Scripted::new();
    let clock = TestClock::following_tokio(0);
    let builder = Streamkeeper::builder().shared_storage(storage.clone()).clock(clock);
    let keeper = builder.policy(StandardPolicy::temporary()).start().await.unwrap();
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(60), ..stream() }).await.unwrap();
    storage.script(|_| Fault::Panic);
    assert!(keeper.append(&s, message("x")).await.is_err());
    storage.calm();
    sleep(80 * SECOND).await;
    assert!(storage.state(&s).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_dormant_fork_that_expires_releases_its_source() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let source = name("source");
    let fork = name("fork");
    keeper.create(&source, stream()).await.unwrap();
    keeper.create(&fork, CreateRequest { expiry: ttl(60), ..fork_of(&source) }).await.unwrap();
    keeper.delete(&source).await.unwrap();
    sleep(40 * SECOND).await;
    assert!(storage.state(&source).is_some_and(|state| state.soft_deleted));
    sleep(25 * SECOND).await;
    assert!(storage.state(&fork).is_none());
    assert!(storage.state(&source).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_recreated_stream_has_its_own_deadline() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let s = name("s");
    keeper.create(&s, CreateRequest { expiry: ttl(30), ..stream() }).await.unwrap();
    sleep(20 * SECOND).await;
    keeper.delete(&s).await.unwrap();
    keeper.create(&s, CreateRequest { expiry: ttl(300), ..stream() }).await.unwrap();
    sleep(200 * SECOND).await;
    assert!(storage.state(&s).is_some());
    sleep(101 * SECOND).await;
    assert!(storage.state(&s).is_none());
}

/// Every acknowledged append is present exactly once, even if the stream became dormant in between.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn falling_asleep_races_with_everything() {
    let storage = Scripted::new();
    let limits = SystemConfig::default().dormant_after(Duration::from_millis(4)).awake_streams(8);
    let keeper = with_limits(&storage, limits).await;
    let mut writers = Vec::new();
    for writer in 0..32_u64 {
        let keeper = keeper.clone();
        writers.push(spawn(async move {
            let s = name(&format!("s/{}", writer / 2));
            keeper.create(&s, stream()).await.unwrap();
            for i in 0..150 {
                let body = format!("{writer}:{i};");
                let append =
                    AppendRequest { content_type: text(), body: body.into(), ..Default::default() };
                keeper.append(&s, append).await.unwrap();
                if i % 3 == 0 {
                    keeper.read(&s, ReadFrom::Start, 64).await.unwrap();
                }
                if i % 10 == writer % 10 {
                    sleep(Duration::from_millis(6)).await;
                }
            }
        }));
    }
    for writer in writers {
        writer.await.unwrap();
    }
    for s in 0..16_u64 {
        let all = contents(&keeper, &name(&format!("s/{s}"))).await;
        for writer in [2 * s, 2 * s + 1] {
            let prefix = format!("{writer}:");
            let own: Vec<&str> = all.split(';').filter(|text| text.starts_with(&prefix)).collect();
            let expected: Vec<String> = (0..150).map(|i| format!("{writer}:{i}")).collect();
            assert_eq!(own, expected);
        }
    }
    let loads: u64 = (0..16).map(|s| storage.loads(&name(&format!("s/{s}")))).sum();
    assert!(loads > 100, "they slept: {loads}");
}

/// Followers and long-polls miss no message of a stream that becomes dormant between messages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_readers_miss_nothing_of_a_drowsy_stream() {
    let storage = Scripted::new();
    let limits = SystemConfig::default().dormant_after(Duration::from_millis(4));
    let keeper = with_limits(&storage, limits).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    let poller = spawn({
        let keeper = keeper.clone();
        let s = s.clone();
        async move {
            let mut from = ReadFrom::Start;
            let mut read = Vec::new();
            while read.len() < 60 {
                let page = keeper.read_live(&s, from, ALL, Duration::from_millis(9)).await.unwrap();
                read.extend(texts(&page));
                from = ReadFrom::At(page.next_offset);
                sleep(Duration::from_millis(7)).await;
            }
            read
        }
    });
    for i in 0..60 {
        keeper.append(&s, message(format!("{i};"))).await.unwrap();
        sleep(Duration::from_millis(if i % 4 == 0 { 12 } else { 1 })).await;
    }
    let read = poller.await.unwrap().concat();
    assert_eq!(read, (0..60).map(|i| format!("{i};")).collect::<String>());
}

#[tokio::test(start_paused = true)]
async fn a_crowd_goes_dormant_without_being_idle_for_long() {
    let storage = Scripted::new();
    let limits = SystemConfig::default().dormant_after(3600 * SECOND).awake_streams(100);
    let keeper = with_limits(&storage, limits).await;
    let names: Vec<_> = (0..1000).map(|i| name(&format!("s/{i}"))).collect();
    for s in &names {
        keeper.create(s, stream()).await.unwrap();
        sleep(Duration::from_millis(2)).await;
    }
    let before: Vec<u64> = names.iter().map(|s| storage.loads(s)).collect();
    for s in &names {
        keeper.metadata(s).await.unwrap();
    }
    let woken = names.iter().zip(before).filter(|(s, before)| storage.loads(s) > *before).count();
    assert!(woken >= 850, "only {woken} of 1000 were dormant");
}

/// Appends to each stream in turn. Returns the number of loads that this took.
async fn round(keeper: &Streamkeeper, storage: &Scripted, names: &[StreamName]) -> usize {
    let loads = || names.iter().map(|s| storage.loads(s)).sum::<u64>();
    let before = loads();
    for s in names {
        keeper.append(s, message("token")).await.unwrap();
        sleep(Duration::from_millis(2)).await;
    }
    (loads() - before) as usize
}

/// The cost follows the number of streams beyond the limit for busy ones. Streams that are used once
/// take no room from them, and no more memory than the ordinary limit allows.
#[tokio::test(start_paused = true)]
async fn busy_streams_keep_their_actors_beyond_the_limit() {
    const LIMIT: usize = 64;
    let cases =
        [0, 4 * LIMIT].into_iter().flat_map(|most| [32_usize, 72, 128, 320].map(|n| (most, n)));
    for (busy_limit, busy) in cases {
        let case = format!("{busy} busy streams, limit {busy_limit}");
        let most = busy_limit.max(LIMIT);
        let storage = Scripted::new();
        let mut limits = SystemConfig::default().dormant_after(3600 * SECOND).awake_streams(LIMIT);
        limits.busy_streams = busy_limit;
        let keeper = with_limits(&storage, limits).await;
        let active = || keeper.processes(None, 1000).streams.len();
        let names: Vec<_> = (0..busy).map(|i| name(&format!("busy/{i}"))).collect();
        for s in &names {
            keeper.create(s, stream()).await.unwrap();
        }
        let mut loads = 0;
        for number in 0..30 {
            for once in 0..10 {
                keeper.create(format!("once/{number}/{once}"), stream()).await.unwrap();
            }
            loads += round(&keeper, &storage, &names).await;
            let allowed = (busy.clamp(LIMIT, most) + 10) * 5 / 4;
            assert!(number == 0 || active() <= allowed, "{case}: {} active", active());
            sleep(SECOND).await;
        }
        // A stream is evicted once before it counts as busy.
        assert!(loads <= busy + 30 * busy.saturating_sub(most), "{case}: {loads} loads");
        sleep(25 * SECOND).await;
        assert!(active() <= LIMIT, "{case}: {} active afterwards", active());
    }
}

#[tokio::test(start_paused = true)]
async fn a_durable_producer_is_found_without_a_load_for_each_question() {
    let storage = Scripted::new();
    let keeper = drowsy(&storage).await;
    let s = name("s");
    let id = produced("", "p", 0, 0).producer.unwrap().id;
    let last_seq = async || keeper.find_producer(&s, &id).await.map(|known| known.last_seq);
    assert_eq!(last_seq().await, None);
    keeper.create(&s, stream()).await.unwrap();
    keeper.append(&s, produced("a", "p", 0, 0)).await.unwrap();
    sleep(20 * SECOND).await;
    let loads = storage.loads(&s);
    for _ in 0..3 {
        assert_eq!(last_seq().await, Some(0));
    }
    assert_eq!(storage.loads(&s), loads + 1);

    storage.script(|_| Fault::Hold);
    let _pending = spawn(append(&keeper, &s, produced("b", "p", 0, 1)));
    storage.until_held(&s, 1).await;
    let failure = async {
        sleep(SECOND).await;
        storage.fail_held(&s, StorageError::Full);
    };
    assert_eq!(tokio::join!(last_seq(), failure).0, Some(0), "the second append is not stored");
}
