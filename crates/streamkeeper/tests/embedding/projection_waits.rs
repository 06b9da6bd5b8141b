//! The cost of waiting for a projection does not depend on other callers or streams.

use std::collections::HashMap;
use std::error::Error;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::Mutex;
use streamkeeper::supervisor::Supervisor;
use streamkeeper::{
    AppendRequest, CreateRequest, Offset, Projection, ProjectionProgress, StreamName, Streamkeeper,
};
use streamkeeper_testkit::spawn;
use tokio::time::{Instant, sleep};

use crate::owners::supervise;

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

const HOUR: Duration = Duration::from_secs(3600);
const ROUND_TRIP: Duration = Duration::from_millis(1);

/// A projection that stores only its offsets.
#[derive(Clone, Default)]
struct Offsets(Arc<Mutex<HashMap<StreamName, Offset>>>);

impl Projection for Offsets {
    type Event = u64;

    async fn offset(&mut self, name: &StreamName) -> Outcome<Option<Offset>> {
        sleep(ROUND_TRIP).await;
        Ok(self.0.lock().get(name).copied())
    }

    async fn apply(&mut self, name: &StreamName, _: Vec<u64>, next: Offset) -> Outcome {
        sleep(ROUND_TRIP).await;
        self.0.lock().insert(name.clone(), next);
        Ok(())
    }
}

pub(crate) async fn start() -> (Streamkeeper, Supervisor, ProjectionProgress) {
    let keeper = Streamkeeper::builder().memory().start().await.unwrap();
    let offsets = Offsets::default();
    let (child, progress) =
        keeper.projection_with_progress("offsets", "s/", move || Ok(offsets.clone()));
    (keeper, supervise(vec![child]).await, progress)
}

async fn create(keeper: &Streamkeeper, name: &str) -> Offset {
    keeper.create(name, CreateRequest::json().body("1")).await.unwrap().next_offset
}

/// Waits for an offset, and returns how often the caller was woken.
async fn wake_ups(progress: ProjectionProgress, name: String, offset: Offset) -> usize {
    let mut reached = pin!(progress.reached(name, offset, HOUR));
    let mut polls = 0;
    let counted = poll_fn(|context| {
        polls += 1;
        reached.as_mut().poll(context)
    });
    counted.await.unwrap();
    polls - 1
}

#[tokio::test(start_paused = true)]
async fn a_caller_is_not_woken_for_other_streams() {
    let (keeper, _tree, progress) = start().await;
    let mut callers = Vec::new();
    for number in 0..200 {
        let name = format!("s/{number}");
        let end = create(&keeper, &name).await;
        callers.push(spawn(wake_ups(progress.clone(), name, end)));
    }
    let most = join_all(callers).await.into_iter().map(Result::unwrap).max().unwrap();
    assert!(most <= 3, "{most}");
}

#[tokio::test(start_paused = true)]
async fn a_caller_is_not_woken_for_earlier_events_of_its_stream() {
    let (keeper, _tree, progress) = start().await;
    create(&keeper, "s/1").await;
    // Each of these appends fills a page.
    let page = format!("[{}1]", "1000000000000000,".repeat(4000));
    let mut callers = Vec::new();
    for _ in 0..20 {
        let appended = keeper.append("s/1", AppendRequest::json(page.clone())).await.unwrap();
        callers.push(spawn(wake_ups(progress.clone(), "s/1".into(), appended.next_offset)));
    }
    let most = join_all(callers).await.into_iter().map(Result::unwrap).max().unwrap();
    assert!(most <= 3, "{most}");
}

#[tokio::test(start_paused = true)]
async fn after_a_restart_a_caller_does_not_wait_behind_other_streams() {
    for are_others_busy in [false, true] {
        let (keeper, tree, progress) = start().await;
        let others: Vec<String> = (0..500).map(|number| format!("s/{number}")).collect();
        for name in &others {
            create(&keeper, name).await;
        }
        let end = create(&keeper, "s/last").await;
        progress.reached("s/last", end, HOUR).await.unwrap();

        assert!(tree.kill_child("offsets").await);
        sleep(10 * ROUND_TRIP).await;
        for name in others.iter().filter(|_| are_others_busy) {
            keeper.append(name, AppendRequest::json("2")).await.unwrap();
        }
        let start = Instant::now();
        progress.reached("s/last", end, HOUR).await.unwrap();
        assert!(start.elapsed() <= 5 * ROUND_TRIP, "{:?}", start.elapsed());
    }
}
