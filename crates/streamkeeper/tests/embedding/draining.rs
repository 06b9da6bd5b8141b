//! The time before and during a shutdown: which waits end, and that no loop blocks its thread.

use std::assert_matches;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::LocalBoxFuture;
use futures::{FutureExt, StreamExt, poll};
use streamkeeper::server::{RunningServer, ServerExt};
use streamkeeper::supervisor::{
    ChildSpec, DynamicSupervisor, NoObserver, Shutdown, StandardPolicy,
};
use streamkeeper::{CreateRequest, LiveAppendRequest, Offset, ProgressError, ReadFrom};
use streamkeeper_testkit::Log;
use tokio::time::{Instant, sleep};

use crate::kit::*;
use crate::owners::supervise;
use crate::projection_waits::start;

const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_secs(3600);

/// A loop that ignores the results of a call.
fn repeat<'a, T>(mut call: impl AsyncFnMut() -> T + 'a) -> LocalBoxFuture<'a, ()> {
    let calls = async move {
        for _ in 0..1000 {
            call().await;
        }
    };
    calls.boxed_local()
}

#[tokio::test(start_paused = true)]
async fn a_loop_around_a_call_that_no_longer_waits_lets_other_tasks_run() {
    let mut blocking = Vec::new();
    for is_shut_down in [false, true] {
        let (keeper, _supervisor, progress) = start().await;
        keeper.create("s/1", stream()).await.unwrap();
        let mut follower = keeper.pages("s/1", ReadFrom::Now, ALL).await.unwrap();
        let mut group = keeper.group();
        group.watch("s/");
        let live = keeper.append_live("s/1", LiveAppendRequest::default()).await.unwrap();
        RunningServer::new(&keeper).finish();
        if is_shut_down {
            keeper.shutdown(SECOND).await;
        }
        let listen = async || {
            let mut listener = keeper.listener();
            listener.listen("s/1", ReadFrom::Now);
            listener.count().await
        };
        for (call, calls) in [
            ("read_live", repeat(|| keeper.read_live("s/1", ReadFrom::Now, ALL, HOUR))),
            ("follow", repeat(|| keeper.pages("s/1", ReadFrom::Now, ALL))),
            ("Follower::next", repeat(async || follower.next().await)),
            ("GroupFollower::next", repeat(async || group.next().await)),
            ("listen", repeat(listen)),
            ("reached", repeat(|| progress.reached("s/1", Offset::new(100), HOUR))),
            ("interrupted", repeat(|| live.interrupted())),
            ("append_when_room", repeat(|| keeper.append_when_room("s/1", message("x")))),
        ] {
            settle().await;
            if poll!(calls).is_ready() {
                blocking.push((call, is_shut_down));
            }
        }
    }
    assert_eq!(blocking, []);
}

#[tokio::test(start_paused = true)]
async fn a_waiting_long_poll_ends_at_once_and_a_new_one_pauses_only_without_data() {
    let keeper = keeper(&Scripted::new()).await;
    keeper.create("s", stream().body("a")).await.unwrap();
    let mut waiting = pin!(keeper.read_live("s", ReadFrom::Now, ALL, HOUR));
    assert!(poll!(&mut waiting).is_pending());
    let began = Instant::now();
    RunningServer::new(&keeper).finish();
    assert!(waiting.await.unwrap().chunks.is_empty());
    assert_eq!(texts(&keeper.read_live("s", ReadFrom::Start, ALL, HOUR).await.unwrap()), ["a"]);
    assert_eq!(began.elapsed(), Duration::ZERO);
    assert!(keeper.read_live("s", ReadFrom::Now, ALL, HOUR).await.unwrap().chunks.is_empty());
    assert_eq!(began.elapsed(), Duration::from_millis(10));
}

#[tokio::test(start_paused = true)]
async fn only_a_late_child_of_a_nested_supervisor_is_named_in_a_warning() {
    // If the pool has the same shutdown timeout as its children, it is killed before it can report
    // them.
    for pool_time in [Shutdown::default(), Shutdown::Drain { timeout: 20 * SECOND }] {
        let log = Log::of_this_thread();
        let pool = ChildSpec::new("pool", StandardPolicy::permanent(), |parent| async {
            let pool = DynamicSupervisor::start(Arc::new(NoObserver), 0, Some(parent)).await?;
            for (name, time) in [("thumbnail", 4 * SECOND), ("upload", HOUR)] {
                let work = move |_| sleep(time).map(Ok);
                let job = ChildSpec::task("job", StandardPolicy::transient(), work);
                pool.start_child(name.to_owned(), job).await?;
            }
            Ok(pool.cell())
        });
        supervise(vec![pool.shutdown(pool_time)]).await.shutdown(30 * SECOND).await;
        let warnings = log.warnings().concat();
        assert_eq!(warnings.matches("upload").count(), 1, "{warnings}");
        assert!(!warnings.contains("thumbnail"), "{warnings}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_projection_continues_during_a_drain_and_ends_with_the_live_reads() {
    let (keeper, _supervisor, progress) = start().await;
    let project = async |name| {
        let created = keeper.create(name, CreateRequest::json().body("1")).await.unwrap();
        progress.reached(name, created.next_offset, HOUR).await
    };
    let mut group = keeper.group();
    group.watch("s/");
    keeper.begin_drain();
    assert!(group.next().await.is_none());
    project("s/1").await.unwrap();
    RunningServer::new(&keeper).finish();
    assert_matches!(project("s/2").await, Err(ProgressError::Ended));
}
