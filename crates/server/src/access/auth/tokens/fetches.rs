//! Decides when the keys of the issuer are fetched, and lets requests wait for a fetch.
//!
//! Anyone can send a token with an invented key, so fetches are limited. An unknown key is
//! therefore not always a wrong one: only a fetch that began after the token arrived proves that
//! the issuer lacks it.

use std::time::Duration;

use quick_cache::sync::Cache;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout};

/// Minimum time between the starts of two fetches, even if tokens have unknown keys.
const FETCH_INTERVAL: Duration = Duration::from_secs(30);

/// Time after which the keys are fetched again, so that withdrawn keys become invalid.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// Maximum time that a request waits for a fetch.
const MAX_WAIT: Duration = Duration::from_secs(10);

/// A request waits for a fetch that may begin within this time. Otherwise, of several clients that
/// retry with ever new tokens, only the first after each interval would receive a final answer.
const MAX_WAIT_FOR_START: Duration = Duration::from_secs(5);

/// Number of tokens whose first arrival is remembered. A forgotten token counts as new.
const REMEMBERED_TOKENS: usize = 10_000;

/// Coordinates the task that fetches with the requests that wait for it.
pub(super) struct Fetches {
    progress: watch::Sender<Progress>,
    /// The fetch that had begun last when a token first arrived, by the end of its signature.
    arrivals: Cache<[u8; 16], u64>,
}

/// Fetches are numbered from 1. Each number here is the latest of its kind, or 0.
#[derive(Debug, Clone, Copy)]
struct Progress {
    requested: u64,
    begun: u64,
    ended: u64,
    succeeded: u64,
    /// The earliest start of the next fetch.
    next_start: Instant,
}

impl Fetches {
    pub(super) fn new() -> Self {
        let next_start = Instant::now();
        let progress = Progress { requested: 0, begun: 0, ended: 0, succeeded: 0, next_start };
        Self { progress: watch::Sender::new(progress), arrivals: Cache::new(REMEMBERED_TOKENS) }
    }

    /// Waits for the running fetch, or for the next one if it may begin soon. Returns whether a
    /// fetch has succeeded that began after this token first arrived.
    pub(super) async fn request(&self, token: &str) -> bool {
        let mut progress = self.progress.subscribe();
        let Progress { begun, ended, next_start, .. } = *progress.borrow();
        let arrival = self.first_arrival(token, begun);
        let is_running = begun > ended;
        let may_begin = !is_running && next_start <= Instant::now() + MAX_WAIT_FOR_START;
        if may_begin {
            self.progress.send_modify(|latest| latest.requested = latest.requested.max(begun + 1));
        }
        if is_running || may_begin {
            // A timeout is like a failed fetch.
            let _ = timeout(MAX_WAIT, progress.wait_for(|latest| latest.ended > ended)).await;
        }
        self.progress.borrow().succeeded > arrival
    }

    fn first_arrival(&self, token: &str, begun: u64) -> u64 {
        let Some(end) = token.as_bytes().last_chunk() else { return begun };
        self.arrivals.get(end).unwrap_or_else(|| {
            self.arrivals.insert(*end, begun);
            begun
        })
    }

    /// Calls `fetch` at once, regularly, and on request. Never returns. `fetch` returns whether it
    /// has succeeded.
    pub(super) async fn run<F: Future<Output = bool>>(&self, fetch: impl Fn() -> F) {
        let mut progress = self.progress.subscribe();
        loop {
            let next_start = Instant::now() + FETCH_INTERVAL;
            self.progress.send_modify(|progress| {
                progress.begun += 1;
                progress.next_start = next_start;
            });
            let has_succeeded = fetch().await;
            self.progress.send_modify(|progress| {
                progress.ended = progress.begun;
                if has_succeeded {
                    progress.succeeded = progress.begun;
                }
            });
            // Retry more often until the first keys are available.
            let pause = if self.progress.borrow().succeeded == 0 {
                FETCH_INTERVAL
            } else {
                REFRESH_INTERVAL
            };
            let requested = progress.wait_for(|progress| progress.requested > progress.begun);
            let _ = timeout(pause, requested).await;
            sleep_until(next_start).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures::future::join_all;
    use tokio::time::sleep;

    use super::*;

    /// Runs `clients` beside an issuer that takes `latency`. Returns the starts of the fetches.
    async fn beside_issuer(
        latency: Duration,
        is_up: bool,
        clients: impl AsyncFnOnce(&Fetches, &RefCell<Vec<Instant>>),
    ) -> Vec<Instant> {
        let fetches = Fetches::new();
        let starts = RefCell::new(Vec::new());
        let fetch = || async {
            starts.borrow_mut().push(Instant::now());
            sleep(latency).await;
            is_up
        };
        tokio::select! {
            () = fetches.run(fetch) => unreachable!("it never returns"),
            () = clients(&fetches, &starts) => {}
        }
        starts.into_inner()
    }

    /// A token that no other call returns.
    fn new_token() -> String {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        format!("{:020}", NEXT.fetch_add(1, Ordering::Relaxed))
    }

    #[tokio::test(start_paused = true)]
    async fn each_client_that_retries_gets_a_true_proof_and_fetches_stay_limited() {
        for latency in [0, 40, 900, 4000].map(Duration::from_millis) {
            let starts = beside_issuer(latency, true, async |fetches, starts| {
                // They begin at all times of an interval. Some keep their token, and retry at any
                // pace. The others take a new one, and retry after 1 to 4 s.
                let clients = (0..300).map(async |number| {
                    sleep(Duration::from_millis(number * 337)).await;
                    let keeps_token = number % 3 == 0;
                    let pause = Duration::from_secs(1 + number % if keeps_token { 31 } else { 4 });
                    let deadline = Instant::now() + FETCH_INTERVAL + MAX_WAIT;
                    let mut token = new_token();
                    let mut issued = Instant::now();
                    while !fetches.request(&token).await {
                        assert!(Instant::now() <= deadline, "{number} is starved");
                        sleep(pause).await;
                        if !keeps_token {
                            token = new_token();
                            issued = Instant::now();
                        }
                    }
                    assert!(starts.borrow().last() >= Some(&issued), "{number} has no proof");
                });
                join_all(clients).await;
            });
            let starts = starts.await;
            assert!(starts.windows(2).all(|pair| pair[1] - pair[0] >= FETCH_INTERVAL));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn simultaneous_requests_share_one_fetch() {
        let starts = beside_issuer(Duration::from_millis(50), true, async |fetches, _| {
            sleep(FETCH_INTERVAL * 2).await;
            let proofs = join_all((0..40).map(async |_| fetches.request(&new_token()).await)).await;
            assert_eq!(proofs, [true; 40]);
            sleep(FETCH_INTERVAL * 2).await;
        });
        assert_eq!(starts.await.len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn an_issuer_that_fails_or_hangs_proves_nothing() {
        for (latency, is_up) in [(Duration::ZERO, false), (MAX_WAIT * 2, true)] {
            beside_issuer(latency, is_up, async |fetches, _| {
                for _ in 0..100 {
                    sleep(Duration::from_secs(17)).await;
                    let asked = Instant::now();
                    assert!(!fetches.request(&new_token()).await);
                    assert!(asked.elapsed() <= MAX_WAIT);
                }
            })
            .await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn without_requests_it_fetches_often_only_until_the_first_success() {
        for (is_up, expected) in [(true, 3), (false, 21)] {
            let idle = async |_: &Fetches, _: &_| sleep(Duration::from_secs(610)).await;
            assert_eq!(beside_issuer(Duration::ZERO, is_up, idle).await.len(), expected);
        }
    }
}
