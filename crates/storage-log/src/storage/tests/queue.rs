//! The time at which the commit thread is woken.

use std::collections::VecDeque;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use super::*;

/// A queue, and a thread that takes requests from it once and returns their number.
fn queue() -> (Arc<Queue>, JoinHandle<usize>) {
    let queue = Arc::new(Queue::default());
    let receiver = QueueReceiver(queue.clone());
    let taken = thread::spawn(move || {
        let mut requests = VecDeque::new();
        assert!(receiver.take(&mut requests));
        requests.len()
    });
    (queue, taken)
}

/// A request, and the receiver that waits for it.
fn request() -> (Request, oneshot::Receiver<()>) {
    let (barrier, passed) = oneshot::channel();
    (Request::Barrier(barrier), passed)
}

#[tokio::test]
async fn tasks_that_are_ready_share_a_batch() {
    let (queue, taken) = queue();
    for _ in 0..10 {
        let queue = queue.clone();
        tokio::spawn(async move { assert!(queue.push(request().0)) });
    }
    let taken = tokio::task::spawn_blocking(|| taken.join().unwrap());
    assert_eq!(taken.await.unwrap(), 10);
}

/// The paused clock advances only when every task waits for a timer.
#[tokio::test(start_paused = true)]
async fn a_lone_request_waits_for_no_timer() {
    let (queue, taken) = queue();
    let (request, passed) = request();
    let begun = tokio::time::Instant::now();
    assert!(queue.push(request));
    // The thread takes the request and drops it.
    assert!(passed.await.is_err());
    assert_eq!(begun.elapsed(), Duration::ZERO);
    assert_eq!(taken.join().unwrap(), 1);
}

#[test]
fn without_a_runtime_the_thread_is_called_at_once() {
    let (queue, taken) = queue();
    assert!(queue.push(request().0));
    assert_eq!(taken.join().unwrap(), 1);
}

#[test]
fn a_runtime_that_ends_calls_the_thread() {
    let (queue, taken) = queue();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async { assert!(queue.push(request().0)) });
    drop(runtime);
    assert_eq!(taken.join().unwrap(), 1);
}

#[test]
fn a_closed_queue_is_emptied_first() {
    let queue = Arc::new(Queue::default());
    let mut requests = VecDeque::new();
    assert!(queue.push(request().0));
    queue.close();
    assert!(!queue.push(request().0));
    let receiver = QueueReceiver(queue);
    assert!(receiver.take(&mut requests));
    requests.clear();
    assert!(!receiver.take(&mut requests));
}

#[test]
fn requests_are_rejected_after_the_receiver_is_dropped() {
    let queue = Arc::new(Queue::default());
    let (pushed, mut passed) = request();
    assert!(queue.push(pushed));
    drop(QueueReceiver(queue.clone()));
    assert_eq!(passed.try_recv(), Err(oneshot::error::TryRecvError::Closed));
    assert!(!queue.push(request().0));
}

/// A queue whose thread waits for this number of writers, and then takes the requests.
fn waiting_for(writers: usize, time: Duration) -> (Arc<Queue>, JoinHandle<(usize, bool)>) {
    let queue = Arc::new(Queue::default());
    let receiver = QueueReceiver(queue.clone());
    assert_eq!(receiver.expect_writers(writers), (0, None));
    let taken = thread::spawn(move || {
        receiver.collect_writers(time);
        let mut requests = VecDeque::new();
        assert!(receiver.take(&mut requests));
        let (_, returned_in) = receiver.expect_writers(requests.len());
        (requests.len(), returned_in.is_some())
    });
    (queue, taken)
}

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn a_wait_for_writers_ends_with_the_last_one() {
    let (queue, taken) = waiting_for(3, HOUR);
    (0..3).for_each(|_| assert!(queue.push(request().0)));
    assert_eq!(taken.join().unwrap(), (3, true));
}

#[test]
fn a_wait_for_a_writer_that_has_left_ends_in_time() {
    let (queue, taken) = waiting_for(2, Duration::from_millis(10));
    assert!(queue.push(request().0));
    assert_eq!(taken.join().unwrap(), (1, false));
}

#[test]
fn closing_ends_a_wait_for_writers_and_loses_no_request() {
    let (queue, taken) = waiting_for(2, HOUR);
    assert!(queue.push(request().0));
    queue.close();
    assert_eq!(taken.join().unwrap(), (1, false));
}
