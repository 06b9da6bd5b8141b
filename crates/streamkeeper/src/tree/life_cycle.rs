//! The life cycle of a system: the activations of its tree, and its end.
//!
//! An *activation* lasts from the start of the tree until its storage is released. One task outside
//! of the tree performs all activations, so each end takes the same steps, on the system's runtime,
//! even if its caller is dropped. The system's [`Owner`] starts activations and stops them.
//!
//! ```text
//!           start                 stop, shutdown or failure
//! waiting ---------> running -------------------------------> releasing ---+
//!   ^ |                                                                    |
//!   | +--> ended     after a shutdown, or once the starter is dropped      |
//!   +----------------------------------------------------------------------+
//! ```
//!
//! Handles refer to the system, not to an activation, so they remain valid across restarts. If the
//! runtime ends first, it drops the task, which ends the system without waiting.

use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::RwLock;
use streamkeeper_protocol::InvalidPrefix;
use streamkeeper_supervisor::{ChildStartError, ExitReason, ShutdownReport, Supervisor};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use super::System;
use super::owner::{ActivationRequest, Owner, STOP_DEADLINE, Starter};
use super::storages::{StorageSource, Storages};
use crate::error::{StartError, Unavailable};
use crate::runtime::{PrefixStorages, StorageLayout};

/// The name of the storage in a shutdown report.
const STORAGE: &str = "storage";
/// Maximum time to wait until the storage is closed.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The state that the handles share with the task.
#[derive(Default)]
pub(crate) struct LifeCycle {
    /// The top supervisor of the latest activation, and the time of its start.
    top: RwLock<Option<(Supervisor, Instant)>>,
    /// The deadline of the first call of `shutdown`.
    shutdown: watch::Sender<Option<Duration>>,
    end: watch::Sender<Option<End>>,
    layout: OnceLock<StorageLayout>,
}

/// The result of an activation, or of a system's last activation.
#[derive(Clone)]
pub(crate) struct End {
    pub(crate) reason: ExitReason,
    pub(crate) report: ShutdownReport,
}

impl End {
    fn of(reason: ExitReason) -> Self {
        Self { reason, report: ShutdownReport::default() }
    }
}

impl LifeCycle {
    /// Returns the top supervisor, which may have ended; `None` before the first activation.
    pub(crate) fn top(&self) -> Option<Supervisor> {
        self.top.read().as_ref().map(|(top, _)| top.clone())
    }

    /// Returns the layout of the storages; `None` if the system has only one.
    pub(crate) fn storage_layout(&self) -> Option<&StorageLayout> {
        self.layout.get()
    }

    /// Returns the time at which the latest activation began.
    pub(crate) fn began(&self) -> Option<Instant> {
        self.top.read().as_ref().map(|(_, began)| *began)
    }

    /// Returns the reason of the system's end, once it has released its storage.
    pub(crate) fn reason_of_end(&self) -> Option<ExitReason> {
        self.end.borrow().as_ref().map(|end| end.reason.clone())
    }

    /// Waits until the system has ended for good and has released its storage. Cancel safe.
    pub(crate) async fn ended(&self) -> End {
        when_set(&self.end).await
    }
}

async fn when_set<T: Clone>(value: &watch::Sender<Option<T>>) -> T {
    let mut changes = value.subscribe();
    loop {
        if let Some(value) = changes.borrow_and_update().clone() {
            return value;
        }
        // Fails only if the sender is dropped, which is borrowed here.
        let _ = changes.changed().await;
    }
}

impl System {
    /// Spawns the task that performs the activations. The system ends after its starter is dropped.
    pub(crate) fn begin_life_cycle(
        self: &Arc<Self>,
        owner: Owner,
        default: StorageSource,
        others: PrefixStorages,
        invalid_prefix: Option<InvalidPrefix>,
    ) -> Starter {
        let storages = Storages::attach(&self.runtime, default, others);
        if let Some(layout) = storages.layout() {
            self.life_cycle.layout.get_or_init(|| layout);
        }
        let (starter, requests) = Starter::new();
        let runner = Runner { system: self.clone(), owner, storages, invalid_prefix };
        let system = self.clone();
        self.runtime.lasting.spawn_then("system", runner.live(requests), move |end| {
            if matches!(end, Err(ExitReason::Cancelled)) {
                tracing::error!(
                    "the tokio runtime ended before Streamkeeper was shut down, so unfinished \
                     writes may be lost; await `Streamkeeper::shutdown` before `main` returns"
                );
            }
            system.finish(end.unwrap_or_else(End::of));
        });
        starter
    }

    /// Begins the shutdown, which ends the system for good. The first deadline stays in effect.
    pub(crate) fn request_shutdown(&self, deadline: Duration) {
        self.begin_end(Unavailable::ShuttingDown);
        self.life_cycle.shutdown.send_modify(|first| _ = first.get_or_insert(deadline));
    }

    fn begin_end(&self, reason: Unavailable) {
        self.runtime.begin_end(reason);
        self.registry.end_live_reads();
    }

    /// The last step of a system. It does not wait, so it also works while the runtime ends.
    fn finish(&self, end: End) {
        self.begin_end(Unavailable::Stopped);
        if let Some(top) = self.life_cycle.top() {
            top.cell().kill();
        }
        self.registry.slots.clear();
        self.runtime.events.end();
        // The drop of a custom storage may panic, and callers wait for the next line.
        let _ = std::panic::catch_unwind(AssertUnwindSafe(|| self.runtime.attached.detach()));
        self.life_cycle.end.send_replace(Some(end));
    }

    /// Stops all parts in order.
    async fn stop_tree(&self, top: &Supervisor, deadline: Duration) -> ShutdownReport {
        let began = Instant::now();
        let left = || deadline.saturating_sub(began.elapsed());
        self.retention.shutdown(left()).await;
        // Before the streams, because these write to them.
        let writes = self.runtime.writes.close(left()).await;
        let subscriptions = self.subscriptions.shutdown(left()).await;
        // The streams first, for their report. The empty tree above them then stops quickly.
        let streams = self.registry.shutdown(left()).await;
        let tasks = self.runtime.tasks.close(left()).await;
        top.shutdown(left()).await;
        let mut report = streams;
        report.drained += subscriptions.drained;
        report.stopped.extend(subscriptions.stopped);
        report.killed.extend([subscriptions.killed, writes.killed, tasks.killed].concat());
        report
    }
}

/// The way in which an activation ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// The owner has asked for the end, and waits for it.
    Orderly,
    /// The tree has failed, or its owner was killed. A restart should follow without delay.
    Abrupt,
}

/// The state of the task.
struct Runner {
    system: Arc<System>,
    owner: Owner,
    storages: Storages,
    /// A mistake in the configuration, with which every start fails.
    invalid_prefix: Option<InvalidPrefix>,
}

impl Runner {
    async fn live(mut self, mut requests: mpsc::Receiver<ActivationRequest>) -> End {
        let mut end = End::of(ExitReason::Shutdown);
        while let Some(request) = self.next(&mut requests).await {
            let ActivationRequest { started, stop, ended } = request;
            // The owner may have dropped its receivers.
            match self.start().await {
                Ok(top) => {
                    let _ = started.send(Ok(()));
                    end = self.run(&top, stop).await;
                    let _ = ended.send(end.reason.clone());
                }
                Err(error) => {
                    end = End::of(ExitReason::StartFailed(error.to_string()));
                    self.release(Ending::Abrupt, &mut end.report).await;
                    let _ = started.send(Err(error));
                }
            }
        }
        self.system.begin_end(Unavailable::Stopped);
        self.release(Ending::Orderly, &mut end.report).await;
        end
    }

    /// Waits for the next request to start; `None` if the system is to end.
    async fn next(
        &self,
        requests: &mut mpsc::Receiver<ActivationRequest>,
    ) -> Option<ActivationRequest> {
        tokio::select! {
            biased;
            _ = when_set(&self.system.life_cycle.shutdown) => None,
            request = requests.recv() => request,
        }
    }

    async fn start(&mut self) -> Result<Supervisor, StartError> {
        if let Some(error) = &self.invalid_prefix {
            return Err(error.clone().into());
        }
        let system = &self.system;
        self.storages.open().await?;
        system.runtime.load_clock_history().await;
        if !system.runtime.resume() {
            return Err(ChildStartError::Ignored.into());
        }
        let top = system.start_tree().await?;
        *system.life_cycle.top.write() = Some((top.clone(), Instant::now()));
        Ok(top)
    }

    /// Waits until the tree fails or is to stop, and ends the activation.
    async fn run(&self, top: &Supervisor, stop: oneshot::Receiver<()>) -> End {
        let system = &self.system;
        let (mut report, ending) = tokio::select! {
            biased;
            _ = top.stopped() => (ShutdownReport::default(), Ending::Abrupt),
            (deadline, ending) = self.stop_requested(stop) => {
                (system.stop_tree(top, deadline).await, ending)
            }
        };
        let reason = top.stopped().await;
        self.release(ending, &mut report).await;
        if !report.is_clean() {
            let ShutdownReport { stopped, killed, .. } = &report;
            tracing::warn!(?stopped, ?killed, "some processes missed the shutdown deadline");
        }
        End { reason, report }
    }

    /// Waits for a shutdown, or for the owner to stop the activation. Returns the deadline.
    async fn stop_requested(&self, stop: oneshot::Receiver<()>) -> (Duration, Ending) {
        let shutdown = &self.system.life_cycle.shutdown;
        tokio::select! {
            biased;
            deadline = when_set(shutdown) => {
                self.system.begin_end(Unavailable::ShuttingDown);
                (deadline, Ending::Orderly)
            }
            requested = stop => {
                self.system.begin_end(self.owner.error_after_stop());
                (STOP_DEADLINE, if requested.is_ok() { Ending::Orderly } else { Ending::Abrupt })
            }
        }
    }

    /// Frees the tasks of a tree that has ended, and the storage unless the next activation needs
    /// it.
    async fn release(&self, ending: Ending, report: &mut ShutdownReport) {
        let System { runtime, registry, .. } = &*self.system;
        self.system.begin_end(self.owner.error_after_failure());
        // They cannot complete without streams.
        runtime.writes.close(Duration::ZERO).await;
        runtime.tasks.close(Duration::ZERO).await;
        // A supervisor that was killed has not reported the end of its streams.
        registry.slots.clear();
        let closing = async {
            if runtime.refusal().is_end() {
                runtime.storage.close().await;
            } else {
                self.storages.close_for_restart().await;
            }
            // Only the supervisor knows whether another activation follows, or the program's exit.
            if ending == Ending::Orderly {
                runtime.storage.flush().await;
            }
        };
        let closed = timeout(CLOSE_TIMEOUT, AssertUnwindSafe(closing).catch_unwind()).await;
        if !matches!(closed, Ok(Ok(()))) {
            tracing::error!("closing the storage panicked or timed out; it may still be locked");
            report.killed.push(STORAGE.into());
        }
    }
}
