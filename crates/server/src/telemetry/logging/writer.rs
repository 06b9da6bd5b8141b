//! Writes log lines in a separate thread, from a bounded queue. Callers never block and get no
//! errors.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;
use std::time::Duration;

use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use super::priority::with_priority;
use super::recent::RecentLines;

/// Maximum number of queued lines. Further ones are dropped.
const QUEUE_LINES: usize = 4096;

/// Maximum time to write the queued lines when the process ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);

/// A handle to the writer thread.
#[derive(Debug, Clone)]
pub(super) struct LogWriter {
    queue: SyncSender<Entry>,
    state: Arc<State>,
}

#[derive(Debug, Default)]
struct State {
    failing: AtomicBool,
    dropped: AtomicU64,
    recent: RecentLines,
}

#[derive(Debug)]
enum Entry {
    Line(Level, Vec<u8>),
    /// The number of omitted events from one place in the code.
    Suppressed {
        target: &'static str,
        line: u32,
        count: u64,
    },
    /// Notifies the sender when everything before it is written.
    Flush(SyncSender<()>),
}

impl LogWriter {
    /// Starts the writer thread.
    pub(super) fn start(output: impl Write + Send + 'static) -> Self {
        let (queue, entries) = sync_channel(QUEUE_LINES);
        let state = Arc::new(State::default());
        let of_thread = state.clone();
        let thread = thread::Builder::new().name("log-writer".to_owned());
        // If the thread cannot start, the queue is closed, and every line counts as dropped.
        let _ = thread.spawn(move || run(output, &entries, &of_thread));
        Self { queue, state }
    }

    /// Whether the last line could not be written.
    pub(super) fn is_failing(&self) -> bool {
        self.state.failing.load(Ordering::Relaxed)
    }

    /// The last lines, oldest first.
    pub(super) fn recent_lines(&self) -> Vec<String> {
        self.state.recent.all()
    }

    /// Reports omitted events.
    pub(super) fn suppressed(&self, target: &'static str, line: u32, count: u64) {
        self.enqueue(Entry::Suppressed { target, line, count });
    }

    /// Waits until all queued lines are written, for at most [`FLUSH_TIMEOUT`].
    pub(super) fn flush(&self) {
        let (written, when_written) = sync_channel(1);
        if self.queue.try_send(Entry::Flush(written)).is_ok() {
            let _ = when_written.recv_timeout(FLUSH_TIMEOUT);
        }
    }

    fn enqueue(&self, entry: Entry) {
        if self.queue.try_send(entry).is_err() {
            self.state.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

fn run(mut output: impl Write, entries: &Receiver<Entry>, state: &State) {
    for entry in entries {
        match entry {
            Entry::Line(level, line) => {
                state.recent.add(&line);
                let line = with_priority(level, &line);
                let written = output.write_all(&line).and_then(|()| output.flush());
                let failed = written.is_err();
                state.failing.store(failed, Ordering::Relaxed);
                if failed {
                    state.dropped.fetch_add(1, Ordering::Relaxed);
                    metrics::counter!("streamkeeper_log_lines_dropped_total").increment(1);
                    continue;
                }
                let dropped = state.dropped.swap(0, Ordering::Relaxed);
                if dropped > 0 {
                    tracing::warn!(lines = dropped, "log lines were dropped");
                }
            }
            // Logged as a normal event, so that it has the usual format.
            Entry::Suppressed { target, line, count } => {
                tracing::info!(count, module = target, line, "similar log events were left out");
            }
            Entry::Flush(written) => drop(written.send(())),
        }
    }
}

/// Collects one line and queues it.
#[derive(Debug)]
pub(super) struct Line<'a> {
    writer: &'a LogWriter,
    level: Level,
}

impl Write for Line<'_> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        self.writer.enqueue(Entry::Line(self.level, line.to_vec()));
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogWriter {
    type Writer = Line<'a>;

    fn make_writer(&'a self) -> Line<'a> {
        Line { writer: self, level: Level::INFO }
    }

    fn make_writer_for(&'a self, event: &Metadata<'_>) -> Line<'a> {
        Line { writer: self, level: *event.level() }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    struct Broken;

    impl Write for Broken {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// An output that only accepts a line when the test allows it.
    struct Blocked(mpsc::Receiver<()>, mpsc::Sender<Vec<u8>>);

    impl Write for Blocked {
        fn write(&mut self, line: &[u8]) -> io::Result<usize> {
            let _ = self.0.recv();
            let _ = self.1.send(line.to_vec());
            Ok(line.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_failing_output_does_not_fail_its_callers() {
        let writer = LogWriter::start(Broken);
        writer.make_writer().write_all(b"line\n").expect("writing never fails");
        writer.flush();
        assert!(writer.is_failing());
    }

    #[test]
    fn a_blocked_output_blocks_no_caller_and_keeps_a_bounded_queue() {
        let (release, held) = mpsc::channel();
        let (written, lines) = mpsc::channel();
        let writer = LogWriter::start(Blocked(held, written));
        for _ in 0..2 * QUEUE_LINES {
            writer.make_writer().write_all(b"line\n").expect("writing never fails");
        }
        let dropped = writer.state.dropped.load(Ordering::Relaxed);
        assert!(dropped >= QUEUE_LINES as u64 - 1, "{dropped}");
        drop(release);
        assert_eq!(lines.recv().expect("a line"), b"line\n");
    }
}
