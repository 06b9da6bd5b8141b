//! Partitioned dynamic supervisor: one handle, and partitions do not disturb each other.
#![allow(deprecated, reason = "it must keep working")]

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_supervisor::{
    ChildStartError, ExitReason, LiftError, PartitionFlags, PartitionedSupervisor, TerminateError,
};

use crate::probe::{Command, Recorder, eager, ping, send_command, spec};

async fn partitioned(partitions: usize) -> (PartitionedSupervisor<u32>, Arc<Recorder>) {
    let recorder = Recorder::new();
    let partitions = NonZeroUsize::new(partitions).expect("some");
    let flags = PartitionFlags { partitions, ..PartitionFlags::default() };
    let supervisor = PartitionedSupervisor::start(flags, recorder.clone(), None).await;
    (supervisor.expect("nothing can fail"), recorder)
}

#[tokio::test(start_paused = true)]
async fn children_are_found_by_key_whichever_partition_has_them() {
    let (supervisor, recorder) = partitioned(4).await;
    for key in 0..50 {
        let child = supervisor.start_child(key, spec(eager())).await.unwrap();
        assert_eq!(ping(&child).await, 1);
        let again = supervisor.start_child(key, spec(eager())).await;
        assert!(matches!(again, Err(ChildStartError::AlreadyStarted)));
    }
    let counts = supervisor.count_children().await;
    assert_eq!((counts.total, counts.running), (50, 50));
    let keys: HashSet<u32> =
        supervisor.which_children().await.into_iter().map(|child| child.key).collect();
    assert_eq!(keys.len(), 50);

    send_command(&recorder.started("7", 1).await, Command::Panic);
    assert_eq!(ping(&recorder.started("7", 2).await).await, 1, "restarted with a fresh state");
    assert!(matches!(supervisor.lift_quarantine(&7).await, Err(LiftError::NotQuarantined)));
    supervisor.terminate_child(&7).await.unwrap();
    assert_eq!(supervisor.terminate_child(&7).await, Err(TerminateError::NotFound));

    let report = supervisor.shutdown(Duration::from_secs(5)).await;
    assert_eq!((report.drained, report.is_clean()), (49, true));
    assert_eq!(supervisor.stopped().await, ExitReason::Shutdown);
    let late = supervisor.start_child(1, spec(eager())).await;
    assert!(matches!(late, Err(ChildStartError::ShuttingDown)));
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_ends_is_restarted_and_takes_only_its_share_along() {
    let (supervisor, recorder) = partitioned(4).await;
    for key in 0..50 {
        supervisor.start_child(key, spec(eager())).await.unwrap();
    }
    let partition = supervisor.cell().get_children().into_iter().next().expect("there are four");
    let share = partition.get_children().len();
    assert!((1..50).contains(&share), "{share} of 50");
    partition.stop(Some("by the test".into()));
    partition.wait(None).await.unwrap();
    assert_eq!(supervisor.count_children().await.total, 50 - share);

    // The children of that partition can be started again as soon as it is back.
    for key in 0..50 {
        loop {
            match supervisor.start_child(key, spec(eager())).await {
                Ok(_) | Err(ChildStartError::AlreadyStarted) => break,
                Err(ChildStartError::ShuttingDown) => tokio::task::yield_now().await,
                Err(other) => panic!("{other}"),
            }
        }
    }
    assert_eq!(supervisor.count_children().await.total, 50);
    recorder.started("0", 1).await;
    supervisor.shutdown(Duration::from_secs(5)).await;
}

#[tokio::test(start_paused = true)]
async fn stopped_as_an_actor_its_partitions_drain_at_once() {
    let (supervisor, recorder) = partitioned(4).await;
    let begun = tokio::time::Instant::now();
    for key in 0..50 {
        let child = supervisor.start_child(key, spec(eager())).await.unwrap();
        send_command(&child, Command::Work(Duration::from_secs(1)));
    }
    supervisor.cell().stop(None);
    assert_eq!(supervisor.stopped().await, ExitReason::Shutdown);
    assert_eq!(begun.elapsed(), Duration::from_secs(1));
    let stopped = recorder.lines().iter().filter(|line| line.ends_with(" stopped")).count();
    assert_eq!(stopped, 50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn callers_on_many_threads_start_each_key_once() {
    let (supervisor, _) = partitioned(3).await;
    let callers = (0..8).map(|_| {
        let supervisor = supervisor.clone();
        tokio::spawn(async move {
            let mut won = 0;
            for key in 0..100 {
                match supervisor.start_child(key, spec(eager())).await {
                    Ok(_) => won += 1,
                    Err(ChildStartError::AlreadyStarted) => {}
                    Err(other) => panic!("{other}"),
                }
            }
            won
        })
    });
    let won: u32 = futures::future::join_all(callers).await.into_iter().map(Result::unwrap).sum();
    assert_eq!(won, 100);
    assert_eq!(supervisor.count_children().await.running, 100);
    supervisor.shutdown(Duration::from_secs(5)).await;
}
