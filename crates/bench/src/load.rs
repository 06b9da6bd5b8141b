//! Load generation and its measurement.
//!
//! In a closed loop each worker sends its next request after the response to the previous one.
//! Latencies are then those of a fully loaded server, and a slow response delays the next request.
//! At a fixed rate ([`pace`]) latencies count from the time at which a request was due, even if it
//! was sent later.

pub(crate) mod pace;
mod sample;
pub(crate) mod together;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

pub(crate) use self::sample::{Figure, Sample};
use crate::process;

/// The highest latency that is recorded exactly, in nanoseconds.
const MAX_NANOS: u64 = 60_000_000_000;

/// Creates a histogram of latencies in nanoseconds, with three significant digits.
pub(crate) fn histogram() -> io::Result<Histogram<u64>> {
    Histogram::new_with_max(MAX_NANOS, 3).map_err(io::Error::other)
}

/// The time that workers have to finish their last request.
const LAST_REQUEST: Duration = Duration::from_secs(20);

/// The time window of a measurement.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Window {
    /// The time under load before the measurement.
    pub(crate) warm_up: Duration,
    /// The duration of the measurement.
    pub(crate) measured: Duration,
}

/// Counts operations within a window. Clones share their counts.
#[derive(Debug, Clone)]
pub(crate) struct Meter {
    from: Instant,
    until: Instant,
    latencies: Arc<Mutex<Histogram<u64>>>,
    /// The operations that have ended within the window, and so have used its processor time.
    operations: Arc<AtomicU64>,
    bytes: Arc<AtomicU64>,
}

impl Meter {
    /// Creates a meter whose window begins with a warm-up now.
    pub(crate) fn start(window: Window) -> io::Result<Self> {
        together::wait_for_other();
        let from = Instant::now() + window.warm_up;
        Ok(Self {
            from,
            until: from + window.measured,
            latencies: Arc::new(Mutex::new(histogram()?)),
            operations: Arc::default(),
            bytes: Arc::default(),
        })
    }

    /// Counts an operation that has just ended, if that is within the window.
    pub(crate) fn count(&self, begun: Instant) -> Instant {
        let now = Instant::now();
        if self.contains(now) {
            self.operations.fetch_add(1, Ordering::Relaxed);
            self.latencies.lock().saturating_record((now - begun).as_nanos() as u64);
        }
        now
    }

    /// Counts an operation that has just ended, if that is within the window. Its latency counts
    /// if it was due within the window, however late it has ended.
    pub(crate) fn count_due(&self, due: Instant) {
        let now = Instant::now();
        if self.contains(now) {
            self.operations.fetch_add(1, Ordering::Relaxed);
        }
        if self.contains(due) {
            self.latencies.lock().saturating_record((now - due).as_nanos() as u64);
        }
    }

    /// Counts bytes that have just arrived, if that is within the window.
    pub(crate) fn count_bytes(&self, bytes: usize) {
        if self.contains(Instant::now()) {
            self.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    }

    fn contains(&self, time: Instant) -> bool {
        (self.from..=self.until).contains(&time)
    }

    /// Returns the bytes counted so far.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns a quantile of the latencies counted so far, in microseconds.
    pub(crate) fn micros(&self, quantile: f64) -> f64 {
        self.latencies.lock().value_at_quantile(quantile) as f64 / 1000.0
    }

    /// Returns the end of the window.
    pub(crate) fn until(&self) -> Instant {
        self.until
    }

    /// Whether the window has ended, so that workers should stop.
    pub(crate) fn is_over(&self, now: Instant) -> bool {
        now > self.until
    }

    /// Runs the workers until the window ends. The caller must still set the sample's value.
    pub(crate) async fn measure(
        self,
        server: u32,
        workers: JoinSet<io::Result<()>>,
    ) -> io::Result<Sample> {
        self.measure_all(&[server], process::cpu_seconds, workers).await
    }

    /// Like [`measure`](Self::measure), for a server with several processes. `cpu_seconds` reads
    /// their processor time.
    pub(crate) async fn measure_all(
        self,
        servers: &[u32],
        cpu_seconds: fn(u32) -> f64,
        mut workers: JoinSet<io::Result<()>>,
    ) -> io::Result<Sample> {
        let load = std::process::id();
        let sum = |figure: fn(u32) -> f64| servers.iter().copied().map(figure).sum::<f64>();
        let commits = |pid| process::cpu_seconds_of_named(pid, "log-commit");
        let cpu = || (sum(cpu_seconds), cpu_seconds(load), sum(commits));
        until(self.from, &mut workers).await?;
        let before = cpu();
        let begun = Instant::now();
        until(self.until, &mut workers).await?;
        let after = cpu();
        let seconds = begun.elapsed().as_secs_f64();
        let server_rss_mib = sum(process::resident_mib);
        let finish = async {
            while let Some(worker) = workers.join_next().await {
                worker.map_err(io::Error::other)??;
            }
            io::Result::Ok(())
        };
        timeout(LAST_REQUEST, finish)
            .await
            .map_err(|_| io::Error::other("the server does not keep up with the load"))??;
        let operations = self.operations.load(Ordering::Relaxed);
        let max = self.latencies.lock().max();
        if operations == 0 {
            return Err(io::Error::other("no response arrived within the measurement window"));
        }
        let serial =
            Figure::new("commit thread, µs/op", (after.2 - before.2) * 1e6 / operations as f64);
        Ok(Sample {
            value: 0.0,
            operations,
            bytes: self.bytes(),
            seconds,
            p50_us: self.micros(0.5),
            p99_us: self.micros(0.99),
            max_us: max as f64 / 1000.0,
            server_cpu_seconds: after.0 - before.0,
            load_cpu_seconds: after.1 - before.1,
            server_rss_mib,
            server_peak_mib: sum(process::peak_mib),
            figures: Vec::from_iter((serial.value > 0.0).then_some(serial)),
        })
    }
}

/// Waits until the deadline. Fails early if a worker fails.
async fn until(deadline: Instant, workers: &mut JoinSet<io::Result<()>>) -> io::Result<()> {
    let wait = sleep_until(deadline);
    tokio::pin!(wait);
    loop {
        tokio::select! {
            () = &mut wait => return Ok(()),
            Some(worker) = workers.join_next() => worker.map_err(io::Error::other)??,
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_response_after_the_window_has_a_latency_but_does_not_raise_the_rate() {
        let window = Window { warm_up: Duration::ZERO, measured: Duration::from_secs(2) };
        let meter = Meter::start(window).unwrap();
        let due = Instant::now();
        let mut workers = JoinSet::new();
        for seconds in [1, 5] {
            let meter = meter.clone();
            workers.spawn(async move {
                sleep(Duration::from_secs(seconds)).await;
                meter.count_due(due);
                Ok(())
            });
        }
        let sample = meter.measure(std::process::id(), workers).await.unwrap();
        assert_eq!(sample.operations, 1);
        assert!(sample.max_us >= 5e6, "{} µs", sample.max_us);
    }
}
