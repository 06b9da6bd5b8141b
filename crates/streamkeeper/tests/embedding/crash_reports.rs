//! Crash reports: their content, and how long they are kept.

use std::assert_matches;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, future};
use streamkeeper::supervisor::{Backoff, ExitReason, StandardPolicy};
use streamkeeper::{
    CRASH_REPORTS, CRASH_REPORTS_PER_STREAM, CrashVerdict, RequestKind, Streamkeeper,
    SupervisionEvent,
};
use tokio::time::sleep;

use crate::kit::*;

#[tokio::test(start_paused = true)]
async fn a_report_describes_the_panic_but_not_the_message() {
    let storage = Scripted::new();
    let keeper = keeper(&storage).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    sleep(Duration::from_secs(7)).await;
    let events = keeper.events();
    let mut faults = [Fault::After(Duration::from_millis(5)), Fault::Panic].into_iter();
    storage.script(move |_| faults.next().unwrap_or(Fault::None));
    join_all((0..5).map(|_| append(&keeper, &s, message("secret")))).await;

    let report = keeper.crash_reports_of(&s).remove(0);
    assert_matches!(&report.cause, ExitReason::Panicked(text) if text.contains("injected"));
    assert!(report.location.as_ref().unwrap().contains("calls.rs:"), "{report}");
    assert_eq!(report.request, Some(RequestKind::Append));
    assert_eq!((report.queue_length, report.commits_in_flight, report.restarts), (3, 1, 1));
    assert_eq!(report.uptime.as_secs(), 7);
    assert_eq!(report.verdict, CrashVerdict::Restart { after: Duration::ZERO });
    let json = serde_json::to_string(&report).unwrap();
    assert!(!format!("{report} {report:?} {json}").contains("secret"));
    let expected = SupervisionEvent::CrashReported { name: s, report };
    assert!(events.any(|event| future::ready(event == expected)).await);
}

#[tokio::test(start_paused = true)]
async fn the_history_outlasts_dormancy_but_not_the_stream() {
    let keeper = keeper(&Scripted::new()).await;
    let s = name("s");
    keeper.create(&s, stream()).await.unwrap();
    for restarts in 1..=3 {
        assert!(keeper.kill(&s));
        sleep(Duration::from_secs(600)).await;
        assert_eq!(keeper.process(&s), None, "it is dormant");
        keeper.metadata(&s).await.unwrap();
        let process = keeper.process(&s).unwrap();
        assert_eq!(process.restarts, restarts);
        assert_eq!(process.last_crash.as_deref(), Some(&ExitReason::Killed));
    }
    let report = &keeper.crash_reports()[0];
    assert_eq!((report.request, &report.location), (None, &None));
    keeper.delete(&s).await.unwrap();
    keeper.create(&s, stream()).await.unwrap();
    sleep(Duration::from_secs(600)).await;
    keeper.metadata(&s).await.unwrap();
    assert_eq!(keeper.process(&s).unwrap().restarts, 0);
}

#[tokio::test(start_paused = true)]
async fn the_newest_reports_are_kept_and_one_stream_cannot_displace_others() {
    let policy = StandardPolicy::transient().intensity(10_000, Duration::from_secs(60));
    let keeper = Streamkeeper::builder()
        .memory()
        .policy(policy.backoff(Backoff::NONE))
        .start()
        .await
        .unwrap();
    let crash = async |stream: &str| {
        keeper.create(stream, crate::kit::stream()).await.unwrap();
        assert!(keeper.kill(stream));
        settle().await;
    };
    crash("once").await;
    for _ in 0..CRASH_REPORTS {
        crash("often").await;
    }
    assert_eq!(keeper.crash_reports().len(), 1 + CRASH_REPORTS_PER_STREAM);
    assert_eq!(keeper.crash_reports_of("often")[0].restarts, CRASH_REPORTS as u64);
    for number in 0..CRASH_REPORTS {
        crash(&number.to_string()).await;
    }
    assert_eq!(keeper.crash_reports().len(), CRASH_REPORTS);
    assert_eq!(keeper.crash_reports_of("once"), []);
}
