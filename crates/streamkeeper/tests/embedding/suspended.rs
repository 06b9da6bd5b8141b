//! A stream in a quarantine or in a long restart delay refuses only new data.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper::server::ServerExt;
use streamkeeper::supervisor::{Incident, RestartPolicy, Verdict};
use streamkeeper::{
    AppendError, CreateRequest, DeleteError, EraseRequest, ReadError, ReadFrom, StreamName,
    Streamkeeper, SystemConfig, Unavailable,
};
use streamkeeper_storage::StorageError;
use streamkeeper_testkit::spawn;
use tokio::time::sleep;

use crate::kit::*;

const HOUR: Duration = Duration::from_secs(3600);
const VERDICTS: [Verdict; 2] = [Verdict::Quarantine, Verdict::Restart { after: HOUR }];

struct Always(Verdict);

impl RestartPolicy for Always {
    fn decide(&self, _: &Incident<'_>) -> Verdict {
        self.0
    }
}

struct Fixture {
    storage: Arc<Scripted>,
    keeper: Streamkeeper,
    s: StreamName,
}

impl Fixture {
    /// Creates a running stream with the messages `a`, `b` and `c`.
    async fn new(verdict: Verdict, request: CreateRequest) -> Self {
        let storage = Scripted::new();
        let config = SystemConfig::default().quarantine_time(Duration::from_secs(1));
        let builder = Streamkeeper::builder().shared_storage(storage.clone()).config(config);
        let builder = builder.policy(Always(verdict)).quarantine_time_for("s*", HOUR);
        let keeper = builder.start().await.unwrap();
        let s = name("s");
        keeper.create(&s, request).await.unwrap();
        append_all(&keeper, &s, ["a", "b", "c"].map(String::from)).await;
        Self { storage, keeper, s }
    }

    async fn suspend(&self) {
        assert!(self.keeper.kill(&self.s));
        settle().await;
        self.assert_suspended().await;
    }

    async fn assert_suspended(&self) {
        let refused = self.keeper.append(&self.s, message("new")).await.unwrap_err();
        assert!(matches!(refused, AppendError::Unavailable(_)) && !refused.outcome_unknown());
    }
}

/// Follows a stream in a task until it ends, and returns the text or the error.
async fn follow(
    Fixture { keeper, s, .. }: &Fixture,
) -> tokio::task::JoinHandle<Result<String, ReadError>> {
    let mut follower = keeper.pages(s, ReadFrom::Start, 1).await.unwrap();
    spawn(async move {
        let mut text = String::new();
        while let Some(page) = follower.next().await? {
            text.push_str(&texts(&page).concat());
        }
        Ok(text)
    })
}

#[tokio::test(start_paused = true)]
async fn live_reads_return_the_stored_data_and_then_wait() {
    for verdict in VERDICTS {
        let it = Fixture::new(verdict, stream()).await;
        let poll = || {
            let keeper = it.keeper.clone();
            spawn(async move { keeper.read_live("s", ReadFrom::Now, ALL, 2 * HOUR).await })
        };
        let early_follower = follow(&it).await;
        let early_poll = poll();
        settle().await;
        it.suspend().await;
        let late_follower = follow(&it).await;
        let late_poll = poll();
        sleep(HOUR / 2).await;
        it.assert_suspended().await;
        sleep(HOUR).await;
        it.keeper.append(&it.s, message("d")).await.unwrap();
        it.keeper.close(&it.s).await.unwrap();
        for text in join_all([early_follower, late_follower]).await {
            assert_eq!(text.unwrap().unwrap(), "abcd");
        }
        for page in join_all([early_poll, late_poll]).await {
            assert_eq!(texts(&page.unwrap().unwrap()), ["d"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_ends_its_followers() {
    let it = Fixture::new(Verdict::Quarantine, stream()).await;
    it.suspend().await;
    let follower = follow(&it).await;
    settle().await;
    assert!(it.keeper.shutdown(Duration::from_secs(1)).await.is_clean());
    assert_eq!(follower.await.unwrap().unwrap(), "abc");
}

#[tokio::test(start_paused = true)]
async fn a_deletion_ends_the_suspension_and_the_readers() {
    for verdict in VERDICTS {
        let it = Fixture::new(verdict, stream()).await;
        it.suspend().await;
        let follower = follow(&it).await;
        settle().await;
        it.keeper.delete(&it.s).await.unwrap();
        assert_eq!(follower.await.unwrap(), Err(ReadError::NotFound));
        assert!(it.keeper.create(&it.s, stream()).await.unwrap().fresh);
        it.keeper.append(&it.s, message("new")).await.unwrap();
        assert_eq!((it.keeper.quarantined().len(), it.keeper.quarantined_count()), (0, 0));
        sleep(2 * HOUR).await;
        assert_eq!(contents(&it.keeper, &it.s).await, "new");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_that_fails_leaves_it_suspended() {
    let it = Fixture::new(Verdict::Quarantine, stream()).await;
    it.suspend().await;
    let full = Unavailable::Storage(StorageError::Full);
    for (fault, why) in [
        (Fault::Panic, Unavailable::OutcomeUnknown),
        (Fault::Refuse(StorageError::Full), full.clone()),
        (Fault::Fail(StorageError::Full), full),
    ] {
        it.storage.script(move |_| fault.clone());
        assert_eq!(it.keeper.delete(&it.s).await, Err(DeleteError::Unavailable(why)));
        it.storage.calm();
        it.assert_suspended().await;
        assert_eq!(contents(&it.keeper, &it.s).await, "abc");
    }
    let other = it.keeper.create("other", stream()).await.unwrap().id;
    assert_matches!(it.keeper.bound_to(other).delete(&it.s).await, Err(DeleteError::Rejected(_)));
    it.assert_suspended().await;
}

#[tokio::test(start_paused = true)]
async fn a_source_ends_with_its_last_fork() {
    let it = Fixture::new(Verdict::Quarantine, stream()).await;
    it.keeper.create("fork", fork_of(&it.s)).await.unwrap();
    it.suspend().await;
    it.keeper.delete(&it.s).await.unwrap();
    assert_eq!(it.keeper.metadata(&it.s).await, Err(ReadError::Gone));
    assert_eq!(contents(&it.keeper, &name("fork")).await, "abc");
    it.keeper.delete("fork").await.unwrap();
    settle().await;
    assert_eq!(it.storage.state(&it.s), None);
}

#[tokio::test(start_paused = true)]
async fn retention_trims_and_erasures_work() {
    for verdict in VERDICTS {
        let it = Fixture::new(verdict, keeping(2)).await;
        it.suspend().await;
        sleep(Duration::from_secs(60)).await;
        assert_eq!(contents(&it.keeper, &it.s).await, "bc");
        assert_eq!(it.keeper.trim(&it.s, ReadFrom::Last(1)).await.unwrap().messages, 1);
        let all = EraseRequest::new().range(ReadFrom::Start, ReadFrom::Now);
        assert_eq!(it.keeper.erase(&it.s, all).await.unwrap().messages, 1);
        assert_eq!(contents(&it.keeper, &it.s).await.trim(), "");
        it.assert_suspended().await;
    }
}

#[tokio::test(start_paused = true)]
async fn reads_renew_its_ttl_and_it_expires_without_them() {
    for verdict in VERDICTS {
        let it = Fixture::new(verdict, CreateRequest { expiry: ttl(100), ..stream() }).await;
        it.suspend().await;
        for _ in 0..5 {
            sleep(Duration::from_secs(80)).await;
            assert_eq!(contents(&it.keeper, &it.s).await, "abc");
        }
        sleep(Duration::from_secs(120)).await;
        assert_eq!(it.storage.state(&it.s), None);
        assert!(it.keeper.create(&it.s, stream()).await.unwrap().fresh);
    }
}
