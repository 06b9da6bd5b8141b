//! A tokio task whose end is always reported, and the handle to it.

use std::any::Any;
use std::fmt;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use futures::FutureExt;
use futures::future::CatchUnwind;
use futures::task::AtomicWaker;
use pin_project_lite::pin_project;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use crate::ExitReason;
use crate::panics::panic_message;

/// Identifies a watched task within the process. Never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TaskId(u64);

impl TaskId {
    fn next() -> Self {
        static LAST: AtomicU64 = AtomicU64::new(0);
        Self(LAST.fetch_add(1, Ordering::Relaxed) + 1)
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "task {}", self.0)
    }
}

/// A handle to a watched task: cheap to clone, and dropping it stops nothing.
#[derive(Clone)]
pub struct TaskRef(Arc<TaskCell>);

const DRAIN: u8 = 1;
const STOP: u8 = 2;

struct TaskCell {
    id: TaskId,
    /// 0, [`DRAIN`] or [`STOP`].
    request: AtomicU8,
    requests: Notify,
    /// Waker of the task itself, for [`TaskRef::poll_requested`].
    task: AtomicWaker,
    killed: AtomicBool,
    ended: AtomicBool,
    /// See [`TaskRef::fit_restart_delays`].
    fits_delays: AtomicBool,
    /// See [`TaskRef::finish_for_good`].
    is_final: AtomicBool,
    end: Notify,
    abort: OnceLock<AbortHandle>,
}

impl TaskRef {
    /// Creates a handle to a task that is not spawned yet. A kill before [`spawn`](Self::spawn)
    /// takes effect then.
    pub(crate) fn new() -> Self {
        Self(Arc::new(TaskCell {
            id: TaskId::next(),
            request: AtomicU8::new(0),
            requests: Notify::new(),
            task: AtomicWaker::new(),
            killed: AtomicBool::new(false),
            ended: AtomicBool::new(false),
            fits_delays: AtomicBool::new(false),
            is_final: AtomicBool::new(false),
            end: Notify::new(),
            abort: OnceLock::new(),
        }))
    }

    /// Makes the supervisor treat this child's policy as if it were wrapped in
    /// [`FittedDelays`](crate::FittedDelays), even if the application has replaced that policy.
    /// Call it in the child's start function.
    #[doc(hidden)]
    pub fn fit_restart_delays(&self) {
        self.0.fits_delays.store(true, Ordering::Relaxed);
    }

    pub(crate) fn fits_restart_delays(&self) -> bool {
        self.0.fits_delays.load(Ordering::Relaxed)
    }

    /// Makes the supervisor remove this child at its exit without asking its policy, which the
    /// application may have replaced. For an end that a restart would only repeat.
    #[doc(hidden)]
    pub fn finish_for_good(&self) {
        self.0.is_final.store(true, Ordering::Release);
    }

    pub(crate) fn is_finished_for_good(&self) -> bool {
        self.0.is_final.load(Ordering::Acquire)
    }

    /// Spawns the task. `report` is called exactly once, after `work` was dropped: with its output,
    /// or with the reason why there is none.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
        report: impl FnOnce(Result<T, ExitReason>) + Send + 'static,
    ) {
        self.start(None, self.watch(work, report));
    }

    /// Like [`spawn`](Self::spawn), with one more allocation. tokio's code for a task is then
    /// compiled once, not once for each type of work. Without `runtime`, it uses the current one.
    pub(crate) fn spawn_boxed<T: Send + 'static>(
        &self,
        runtime: Option<&Handle>,
        work: impl Future<Output = T> + Send + 'static,
        report: impl FnOnce(Result<T, ExitReason>) + Send + 'static,
    ) {
        self.start(runtime, self.watch(work, report).boxed());
    }

    fn watch<W, T, R>(&self, work: W, report: R) -> Watched<W, T, R>
    where
        W: Future<Output = T>,
        R: FnOnce(Result<T, ExitReason>),
    {
        let work = Some(AssertUnwindSafe(work).catch_unwind());
        let guard = ExitGuard { task: self.clone(), report: Some(report), output: None };
        Watched { work, guard }
    }

    fn start(&self, runtime: Option<&Handle>, watched: impl Future<Output = ()> + Send + 'static) {
        let task = match runtime {
            Some(runtime) => runtime.spawn(watched),
            None => tokio::spawn(watched),
        };
        let abort = self.0.abort.get_or_init(|| task.abort_handle());
        if self.0.killed.load(Ordering::SeqCst) {
            abort.abort();
        }
    }

    /// Reports the end of a task that is never spawned.
    pub(crate) fn refuse<T>(&self, report: impl FnOnce(Result<T, ExitReason>)) {
        let output = Some(Err(ExitReason::Shutdown));
        drop(ExitGuard { task: self.clone(), report: Some(report), output });
    }

    /// Returns the id of the task.
    pub fn id(&self) -> TaskId {
        self.0.id
    }

    /// Asks the task to process the requests it has accepted and then end. Only children of a
    /// supervisor react to this, through their [`TaskContext`](crate::TaskContext).
    pub fn drain(&self) {
        self.request(DRAIN);
    }

    /// Asks the task to end after its current step. As with [`drain`](Self::drain), only children
    /// react.
    pub fn stop(&self) {
        self.request(STOP);
    }

    fn request(&self, request: u8) {
        self.0.request.fetch_max(request, Ordering::SeqCst);
        self.0.requests.notify_waiters();
        self.0.task.wake();
    }

    /// Whether the task was asked to drain or to stop.
    pub(crate) fn is_requested(&self) -> bool {
        self.0.request.load(Ordering::SeqCst) >= DRAIN
    }

    /// Whether the task was asked to stop.
    pub(crate) fn is_stop_requested(&self) -> bool {
        self.0.request.load(Ordering::SeqCst) >= STOP
    }

    /// Ready once the task was asked to drain or to stop. Wakes only the most recent caller.
    pub(crate) fn poll_requested(&self, context: &mut Context<'_>) -> Poll<()> {
        // Registered before the check, so that a request in between is not missed.
        self.0.task.register(context.waker());
        if self.is_requested() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Waits until the task was asked to stop, or, unless `stop` is set, to drain.
    pub(crate) async fn requested(&self, stop: bool) {
        let least = if stop { STOP } else { DRAIN };
        let mut request = std::pin::pin!(self.0.requests.notified());
        loop {
            // Registered before the check, so that a request in between is not missed.
            request.as_mut().enable();
            if self.0.request.load(Ordering::SeqCst) >= least {
                return;
            }
            request.as_mut().await;
            request.set(self.0.requests.notified());
        }
    }

    /// Ends the task at its next await point. Reported as [`ExitReason::Killed`], unless the task
    /// ends by itself first.
    pub fn kill(&self) {
        self.0.killed.store(true, Ordering::SeqCst);
        if let Some(abort) = self.0.abort.get() {
            abort.abort();
        }
    }

    /// Whether the task has ended and its end was reported.
    pub fn has_ended(&self) -> bool {
        self.0.ended.load(Ordering::SeqCst)
    }

    /// Waits until the task has ended and its end was reported. Cancellation safe.
    pub async fn wait(&self) {
        let mut end = std::pin::pin!(self.0.end.notified());
        // Registered before the check, so that an end in between is not missed.
        end.as_mut().enable();
        if !self.has_ended() {
            end.await;
        }
    }
}

impl fmt::Debug for TaskRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TaskRef").field(&self.0.id.0).finish()
    }
}

pin_project! {
    /// A future whose end is reported. Not an `async` block, which would store the work twice.
    struct Watched<W, T, R>
    where
        W: Future<Output = T>,
        R: FnOnce(Result<T, ExitReason>),
    {
        // `None` once it has completed.
        #[pin]
        work: Option<CatchUnwind<AssertUnwindSafe<W>>>,
        guard: ExitGuard<T, R>,
    }
}

impl<W, T, R> Future for Watched<W, T, R>
where
    W: Future<Output = T>,
    R: FnOnce(Result<T, ExitReason>),
{
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut this = self.project();
        if let Some(work) = this.work.as_mut().as_pin_mut() {
            let outcome = ready!(work.poll(context));
            // If this drop panics, the task has no output.
            this.work.set(None);
            this.guard.output = Some(outcome.map_err(|payload| panicked(payload.as_ref())));
        }
        Poll::Ready(())
    }
}

/// Reports the end of a task, even if tokio drops it before it completes.
struct ExitGuard<T, R: FnOnce(Result<T, ExitReason>)> {
    task: TaskRef,
    report: Option<R>,
    output: Option<Result<T, ExitReason>>,
}

impl<T, R: FnOnce(Result<T, ExitReason>)> Drop for ExitGuard<T, R> {
    fn drop(&mut self) {
        let cell = &self.task.0;
        let outcome = self.output.take().unwrap_or_else(|| {
            Err(if std::thread::panicking() {
                ExitReason::Panicked("a destructor panicked".to_owned())
            } else if cell.killed.load(Ordering::SeqCst) {
                ExitReason::Killed
            } else {
                ExitReason::Cancelled
            })
        });
        let report = self.report.take();
        let reporting = AssertUnwindSafe(|| report.map(|report| report(outcome)));
        if catch_unwind(reporting).is_err() {
            tracing::error!(task = %cell.id, "the report of a task's end panicked");
        }
        cell.ended.store(true, Ordering::SeqCst);
        cell.end.notify_waiters();
    }
}

fn panicked(payload: &(dyn Any + Send)) -> ExitReason {
    ExitReason::Panicked(panic_message(payload))
}
