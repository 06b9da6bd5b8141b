//! A consumer whose handler stores the offsets returns to the handler's offset after an error.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper_client::transport::BoxError;
use streamkeeper_client::{BatchHandler, Consumer, DataBatch, StreamOffset};
use tokio::time::sleep;

use crate::supervised_readers::{MINUTE, create, system};

/// A handler that commits after every two messages. Its clones share the database.
#[derive(Clone, Default)]
struct Transactions(Arc<Mutex<Database>>);

#[derive(Default)]
struct Database {
    committed: Rows,
    /// The committed rows, and those of the open transaction.
    current: Rows,
    calls: usize,
    /// The calls of `handle_batch` that roll back and fail, counted from 1.
    failing: Vec<usize>,
    gaps: Vec<(StreamOffset, StreamOffset)>,
}

#[derive(Clone, Default)]
struct Rows {
    messages: Vec<u64>,
    offset: Option<StreamOffset>,
}

impl BatchHandler for Transactions {
    type Error = BoxError;

    async fn stored_offset(&mut self) -> Result<Option<StreamOffset>, BoxError> {
        Ok(self.0.lock().current.offset.clone())
    }

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), BoxError> {
        let mut database = self.0.lock();
        database.calls += 1;
        if database.failing.contains(&database.calls) {
            database.current = database.committed.clone();
            return Err("the transaction was rolled back".into());
        }
        database.current.messages.extend(batch.items::<u64>()?);
        database.current.offset = Some(batch.next_offset.clone());
        if database.current.messages.len() >= database.committed.messages.len() + 2 {
            database.committed = database.current.clone();
        }
        Ok(())
    }

    async fn handle_gap(
        &mut self,
        from: &StreamOffset,
        until: &StreamOffset,
    ) -> Result<(), BoxError> {
        self.0.lock().gaps.push((from.clone(), until.clone()));
        Ok(())
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollback_loses_no_message_of_a_stream_that_the_consumer_has_waited_for() {
    for from in ["-1", "now", "now-1"] {
        for failing in [vec![1], vec![2], vec![3], vec![4], vec![2, 4], vec![3, 4]] {
            let (_keeper, client) = system().await;
            let handler = Transactions::default();
            handler.0.lock().failing.clone_from(&failing);
            let builder = Consumer::builder(client.stream("scores")).from(from).wait_for_stream();
            let consumer = builder.offsets_in_handler().start(handler.clone());
            assert!(consumer.started().await);
            let stream = create(&client, "0").await;
            for message in ["1", "2", "3"] {
                sleep(Duration::from_secs(5)).await;
                stream.append(message).await.unwrap();
            }
            sleep(MINUTE).await;
            assert_eq!(handler.0.lock().current.messages, [0, 1, 2, 3], "{from} {failing:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_gap_is_reported_once_although_the_handler_fails_after_it() {
    let (_keeper, client) = system().await;
    let stream = create(&client, "[1,2]").await;
    let handled = stream.read("-1").await.unwrap().next_offset;
    let handler = Transactions::default();
    handler.0.lock().failing = (2..1000).collect();
    let builder = Consumer::builder(stream.clone()).skip_ahead();
    let _consumer = builder.offsets_in_handler().start(handler.clone());
    sleep(MINUTE).await;
    stream.append("[3,4,5]").await.unwrap();
    sleep(MINUTE).await;
    let first = stream.trim(StreamOffset::last(2)).await.unwrap().earliest_offset;
    sleep(3 * MINUTE).await;
    let second = stream.trim(StreamOffset::last(1)).await.unwrap().earliest_offset;
    sleep(3 * MINUTE).await;
    handler.0.lock().failing.clear();
    sleep(MINUTE).await;
    let database = handler.0.lock();
    assert_eq!(database.gaps, [(handled, first.clone()), (first, second)]);
    assert_eq!(database.current.messages, [1, 2, 5]);
}
