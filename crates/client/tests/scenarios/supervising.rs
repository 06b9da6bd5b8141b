//! A supervisor restarts and stops writers.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use streamkeeper_client::WriterError;
use streamkeeper_supervisor::{
    ChildEvent, ChildSpec, ExitReason, Shutdown, StandardPolicy, Supervisor, SupervisorFlags,
};
use streamkeeper_testkit::{Log, eventually, within};
use tokio::sync::{Notify, mpsc};

use crate::kit::{Bench, Fault};

#[tokio::test]
async fn a_writer_outlasts_a_panic_and_sends_its_items_at_a_shutdown() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let sends = AtomicUsize::new(0);
    let builder = stream.writer("w").linger(Duration::from_secs(3600)).on_send(move |_, _, _| {
        assert!(sends.fetch_add(1, Ordering::Relaxed) > 0, "a bug that a restart cures");
    });
    let (child, writer) = builder.child_spec("writer").unwrap();
    let receipt = writer.append_acked("one,").await.unwrap();
    let supervisor = supervise(child).await;
    writer.flush().await.unwrap();
    assert!(!receipt.await.unwrap().duplicate);
    assert_eq!(supervisor.which_children().await[0].restarts, 1);

    writer.append("two").await.unwrap();
    assert!(supervisor.shutdown(Duration::from_secs(60)).await.is_clean());
    assert_eq!(bench.content("a").await, "one,two");
    eventually("the writer has ended", async || writer.append("late").await.is_err()).await;
}

#[tokio::test]
async fn items_that_a_shutdown_leaves_unconfirmed_fail() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    bench.proxy.script("POST", &[Fault::Hold(Arc::new(Notify::new()))]);
    let (child, writer) = stream.writer("w").epoch(0).child_spec("writer").unwrap();
    let supervisor = supervise(child.shutdown(Shutdown::BrutalKill)).await;
    let sent = writer.append_acked("1").await.unwrap();
    eventually("the batch is sent", async || bench.proxy.seen("POST") == 1).await;
    let queued = writer.append_acked("2").await.unwrap();
    supervisor.shutdown(Duration::from_secs(60)).await;
    for (receipt, is_in_doubt) in [(sent, true), (queued, false)] {
        let error = within("the receipt", receipt).await.unwrap_err();
        assert_matches!(error, WriterError::SupervisorEnded { .. });
        assert_eq!(error.outcome_unknown(), is_in_doubt);
    }
}

#[tokio::test]
async fn a_refused_writer_fails_its_child_and_leaves_the_supervisor_running() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let (child, writer) = stream.writer("w").child_spec("writer").unwrap();
    let (sender, mut exits) = mpsc::unbounded_channel();
    let observer = Arc::new(move |event: &ChildEvent<_>| {
        if let ChildEvent::Exited { reason, .. } = event {
            sender.send(reason.clone()).unwrap();
        }
    });
    let flags = SupervisorFlags::default();
    let child = child.policy(StandardPolicy::permanent());
    let supervisor = Supervisor::start(flags, vec![child], observer, None).await.unwrap();
    writer.append("one").await.unwrap();
    writer.flush().await.unwrap();
    bench.replace("a", "other").await;
    writer.append("lost").await.unwrap();
    let exit = within("the exit", exits.recv()).await.unwrap();
    assert_matches!(exit, ExitReason::Failed(why) if why.contains("the writer has failed"));
    assert!(supervisor.shutdown(Duration::from_secs(60)).await.is_clean());
    assert_matches!(exits.try_recv(), Err(_), "the child was restarted");
}

#[tokio::test]
async fn a_dropped_writer_logs_its_failure_and_the_number_of_its_items() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.close().await.unwrap();
    let log = Log::of_this_thread();
    let writer = stream.writer("w").linger(Duration::from_secs(3600)).start().unwrap();
    for item in ["1", "2", "3"] {
        writer.append(item).await.unwrap();
    }
    drop(writer);
    let is_report = |line: &String| line.contains("unconfirmed=3") && line.contains("closed");
    eventually("the loss is logged", async || log.warnings().iter().any(is_report)).await;
}

#[test]
fn a_writer_logs_the_items_that_the_end_of_its_runtime_loses() {
    let log = Log::of_this_thread();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        stream.writer("w").start().unwrap().append("lost").await.unwrap();
    });
    drop(runtime);
    assert!(log.warnings().iter().any(|line| line.contains("unconfirmed=1")));
}

async fn supervise(child: ChildSpec) -> Supervisor {
    Supervisor::start_children([child]).await.unwrap()
}
