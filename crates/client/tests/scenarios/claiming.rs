//! The claim of a writer: the newer one wins, and learns how many items its name has stored.

use std::assert_matches;

use streamkeeper_client::{AppendError, Writer, WriterBuilder, WriterError};

use crate::kit::{Bench, Fault};

/// Starts a writer, and stores items with it.
async fn write(builder: WriterBuilder, items: &[&'static str]) -> Result<Writer, WriterError> {
    let writer = builder.max_batch_items(2).start().unwrap();
    for item in items {
        writer.append(*item).await?;
    }
    writer.flush().await?;
    Ok(writer)
}

#[tokio::test]
async fn a_successor_counts_the_items_of_its_name_and_stops_the_predecessor() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let old = write(stream.writer("w"), &["a", "b", "c"]).await.unwrap();
    drop(write(stream.writer("other"), &["-"]).await.unwrap());
    let new = stream.writer("w").start().unwrap();
    assert_eq!(new.count().await.unwrap(), Some(3));
    old.append("late").await.unwrap();
    let error = old.flush().await.unwrap_err();
    assert_matches!(error, WriterError::Failed { error: AppendError::StaleEpoch { .. }, .. });
    new.close_with("d").await.unwrap();
    assert_eq!(new.count().await.unwrap(), Some(4));
    assert_eq!(stream.writer("w").start().unwrap().count().await.unwrap(), Some(4));
    assert_eq!(bench.content("a").await, "abc-d");
}

#[tokio::test]
async fn a_replay_stores_each_item_once_whatever_its_claim_meets() {
    for fault in [Fault::Pass, Fault::Drop, Fault::DropAnswer, Fault::Repeat] {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        drop(write(stream.writer("w"), &["a", "b", "c"]).await.unwrap());
        bench
            .proxy
            .script("POST", &[fault.clone(), Fault::Pass, fault.clone(), Fault::Pass, fault]);
        // The second run finds a finished job.
        for skipped in [3, 4] {
            let writer = write(stream.writer("w").replay(), &["a", "b", "c", "d"]).await.unwrap();
            assert!(writer.close().await.unwrap().is_some());
            assert_eq!((writer.stats().skipped, writer.count().await.unwrap()), (skipped, Some(4)));
        }
        let more = write(stream.writer("w").replay(), &["a", "b", "c", "d", "e"]).await;
        assert_matches!(more, Err(WriterError::Failed { error: AppendError::Closed { .. }, .. }));
        assert_eq!(bench.content("a").await, "abcd");
    }
}

#[tokio::test]
async fn a_replay_refuses_other_items_and_closes_only_after_all() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let run = async |items| write(stream.writer("w").replay(), items).await;
    run(&["a", "b"]).await.unwrap().detach().await.unwrap();
    for other in [&["a", "x", "c"][..], &["x", "a", "b"], &["ab", "c"]] {
        let error = run(other).await.unwrap_err();
        assert_matches!(error, WriterError::OtherInput { stored: 2, .. });
        assert!(error.to_string().contains("`replay_unchecked`"), "{error}");
    }
    for fewer in [&["a"][..], &[]] {
        run(fewer).await.unwrap().detach().await.unwrap();
        let closed = run(fewer).await.unwrap().close().await;
        assert_matches!(closed, Err(WriterError::OtherInput { stored: 2, .. }));
    }
    run(&["a", "b", "c"]).await.unwrap().close().await.unwrap();
    assert_eq!(bench.content("a").await, "abc");
}

#[tokio::test]
async fn a_replay_compares_only_if_both_writers_keep_a_checksum() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let name = || stream.writer("w");
    drop(write(name().replay(), &["a"]).await.unwrap());
    drop(write(name().replay_unchecked(), &["x", "b"]).await.unwrap());
    let unchecked = write(name().replay(), &["y", "y", "c"]).await.unwrap();
    assert_eq!(unchecked.stats().skipped, 2);
    let checked = write(name().replay(), &["z", "z", "c", "-"]).await;
    assert_matches!(checked, Err(WriterError::OtherInput { stored: 3, .. }));
    assert_eq!(write(name(), &["d"]).await.unwrap().count().await.unwrap(), Some(4));
    assert_eq!(bench.content("a").await, "abcd");
}

#[tokio::test]
async fn a_replay_with_an_unknown_count_is_refused_and_stops_nobody() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let old = write(stream.writer("w").epoch(0), &["a"]).await.unwrap();
    let refused = write(stream.writer("w").replay(), &["a", "b"]).await;
    assert_matches!(refused, Err(WriterError::UnknownCount));
    old.append("b").await.unwrap();
    old.flush().await.unwrap();
    for _ in 0..2 {
        assert_eq!(write(stream.writer("w"), &["c"]).await.unwrap().count().await.unwrap(), None);
    }
    assert_eq!(stream.temporary_writer().replay().start().unwrap_err().option(), "replay");
    assert_eq!(bench.content("a").await, "abcc");
}

#[tokio::test]
async fn a_writer_works_with_a_server_without_claims() {
    const NO_CLAIMS: Fault = Fault::Text(400, "Empty body");
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.append("a").producer("w", 0, 0).await.unwrap();
    bench.proxy.script("POST", &[NO_CLAIMS, Fault::DropAnswer]);
    assert_eq!(write(stream.writer("w"), &["b"]).await.unwrap().count().await.unwrap(), None);
    // An earlier writer's clock was ahead.
    stream.append("c").producer("w", 1 << 50, 0).await.unwrap();
    bench.proxy.script("POST", &[NO_CLAIMS]);
    assert_eq!(write(stream.writer("w"), &["d"]).await.unwrap().epoch(), (1 << 50) + 1);
    for replaying in [stream.writer("w").replay(), stream.writer("w").replay_unchecked()] {
        bench.proxy.script("POST", &[NO_CLAIMS]);
        let refused = write(replaying, &["e"]).await;
        assert_matches!(refused, Err(WriterError::UnknownCount));
    }
    assert_eq!(bench.content("a").await, "abcd");
}
