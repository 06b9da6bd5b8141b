//! Lifecycle events of stream actors: one enum for listeners, the log and counters.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};
use std::time::Duration;

use futures::Stream;
use futures::stream::{BoxStream, StreamExt, unfold};
use serde::Serialize;
use streamkeeper_protocol::StreamName;
use streamkeeper_supervisor::ExitReason;
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::{RecvError, TryRecvError};
use tokio_util::sync::CancellationToken;

use crate::crash::CrashReport;
pub(crate) use crate::crash::seconds;

/// Number of events by which a listener may lag before it misses some.
pub const EVENT_BACKLOG: usize = 1024;

/// One change in the lifecycle of a stream's actor.
///
/// Each is also one event in the log (`tracing`) and one increment of a counter of the [`metrics`]
/// crate, whose name is in the table. If an event has a cause, its [kind](ExitReason::kind) is the
/// counter's label `cause`.
///
/// | event | counter | level |
/// |---|---|---|
/// | `Started` | `streamkeeper_stream_started_total` | debug |
/// | `Crashed` | `streamkeeper_stream_crashed_total{cause}` | warn |
/// | `CrashReported` | none | warn |
/// | `Restarting` | `streamkeeper_stream_restarting_total` | info |
/// | `Quarantined` | `streamkeeper_stream_quarantined_total{cause}` | error |
/// | `Escalated` | `streamkeeper_stream_escalated_total{cause}` | error |
/// | `Degraded` | `streamkeeper_stream_degraded_total` | warn |
/// | `Resumed` | `streamkeeper_stream_resumed_total` | info |
/// | `Released` | `streamkeeper_stream_released_total` | info |
/// | `Dormant` | `streamkeeper_stream_dormant_total` | debug |
/// | `Woken` | `streamkeeper_stream_woken_total` | debug |
/// | `Stopped` | `streamkeeper_stream_stopped_total` | debug |
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use futures::StreamExt;
/// use streamkeeper::{CreateRequest, StreamName, Streamkeeper, SupervisionEvent};
///
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let mut events = keeper.events();
/// let name = StreamName::new("chat/1")?;
/// keeper.create(&name, CreateRequest::text()).await?;
/// assert_eq!(events.next().await, Some(SupervisionEvent::Started { name }));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum SupervisionEvent {
    /// The stream's actor has started, for the first time or again.
    Started {
        /// The stream.
        name: StreamName,
    },
    /// The actor ended unexpectedly or could not be started.
    Crashed {
        /// The stream.
        name: StreamName,
        /// The reason for the crash.
        cause: ExitReason,
    },
    /// The actor will be started again.
    Restarting {
        /// The stream.
        name: StreamName,
        /// Delay before the restart. Serialized in seconds.
        #[serde(serialize_with = "seconds")]
        after: Duration,
        /// Number of restarts of this actor, including this one.
        restarts: u64,
    },
    /// The stream stays down for
    /// [`SystemConfig::quarantine_time`](crate::SystemConfig::quarantine_time), or until
    /// [`lift_quarantine`](crate::Streamkeeper::lift_quarantine).
    Quarantined {
        /// The stream.
        name: StreamName,
        /// The last crash.
        reason: ExitReason,
    },
    /// Storage does not accept writes of the stream. Writes fail at once, reads continue, and the
    /// stream resumes automatically.
    Degraded {
        /// The stream.
        name: StreamName,
        /// The error of storage.
        reason: String,
    },
    /// Storage accepts writes of the stream again.
    Resumed {
        /// The stream.
        name: StreamName,
    },
    /// The quarantine's time has passed, or an operator has lifted it: the stream is started again.
    /// If it exceeds its restart limit again, it is quarantined for twice as long.
    Released {
        /// The stream.
        name: StreamName,
    },
    /// The stream's policy escalated the crash: the supervisor ended, and all streams are restarted
    /// on demand.
    Escalated {
        /// The stream.
        name: StreamName,
        /// The last crash.
        reason: ExitReason,
    },
    /// The idle stream's actor was stopped. The next request starts another one.
    Dormant {
        /// The stream.
        name: StreamName,
    },
    /// A request needs a stream that exists and has no actor, because it was dormant or the system
    /// has just started. `Started` follows.
    Woken {
        /// The stream.
        name: StreamName,
    },
    /// The stream's actor has ended: the stream was deleted or has expired, its restart policy does
    /// not restart it, or the system is shutting down.
    Stopped {
        /// The stream.
        name: StreamName,
    },
    /// The report of a crash. It follows the event of the policy's verdict.
    CrashReported {
        /// The stream.
        name: StreamName,
        /// The report.
        report: Arc<CrashReport>,
    },
    /// A node of the [tree](crate::Streamkeeper::tree) other than a stream has crashed.
    NodeCrashed {
        /// The path of the node.
        path: String,
        /// The reason for the crash.
        cause: ExitReason,
    },
    /// A node of the tree other than a stream has been restarted.
    NodeRestarted {
        /// The path of the node.
        path: String,
    },
    /// The listener was too slow and has missed events. Sent to that listener only.
    Missed {
        /// Number of missed events.
        events: u64,
    },
}

impl SupervisionEvent {
    /// The stream that the event is about.
    pub fn name(&self) -> Option<&StreamName> {
        match self {
            Self::Started { name }
            | Self::Crashed { name, .. }
            | Self::Restarting { name, .. }
            | Self::Quarantined { name, .. }
            | Self::Degraded { name, .. }
            | Self::Resumed { name }
            | Self::Released { name }
            | Self::Escalated { name, .. }
            | Self::Dormant { name }
            | Self::Woken { name }
            | Self::CrashReported { name, .. }
            | Self::Stopped { name } => Some(name),
            Self::NodeCrashed { .. } | Self::NodeRestarted { .. } | Self::Missed { .. } => None,
        }
    }

    /// Logs and counts the event.
    fn record(&self) {
        match self {
            Self::Started { name } => {
                tracing::debug!(stream = %name, "stream started");
                metrics::counter!("streamkeeper_stream_started_total").increment(1);
            }
            Self::Crashed { name, cause } => {
                let kind = cause.kind();
                tracing::warn!(stream = %name, cause = kind, reason = %cause, "stream crashed");
                metrics::counter!("streamkeeper_stream_crashed_total", "cause" => kind)
                    .increment(1);
            }
            Self::Restarting { name, after, restarts } => {
                tracing::info!(stream = %name, ?after, restarts, "stream restarting");
                metrics::counter!("streamkeeper_stream_restarting_total").increment(1);
            }
            Self::Quarantined { name, reason } => {
                let kind = reason.kind();
                tracing::error!(stream = %name, cause = kind, %reason, "stream quarantined");
                metrics::counter!("streamkeeper_stream_quarantined_total", "cause" => kind)
                    .increment(1);
            }
            Self::Degraded { name, reason } => {
                tracing::warn!(stream = %name, reason, "stream degraded");
                metrics::counter!("streamkeeper_stream_degraded_total").increment(1);
            }
            Self::Resumed { name } => {
                tracing::info!(stream = %name, "stream resumed");
                metrics::counter!("streamkeeper_stream_resumed_total").increment(1);
            }
            Self::Released { name } => {
                tracing::info!(stream = %name, "stream released from quarantine");
                metrics::counter!("streamkeeper_stream_released_total").increment(1);
            }
            Self::Escalated { name, reason } => {
                let kind = reason.kind();
                tracing::error!(stream = %name, cause = kind, %reason, "stream escalated");
                metrics::counter!("streamkeeper_stream_escalated_total", "cause" => kind)
                    .increment(1);
            }
            Self::Dormant { name } => {
                tracing::debug!(stream = %name, "stream dormant");
                metrics::counter!("streamkeeper_stream_dormant_total").increment(1);
            }
            Self::Woken { name } => {
                tracing::debug!(stream = %name, "stream woken");
                metrics::counter!("streamkeeper_stream_woken_total").increment(1);
            }
            Self::Stopped { name } => {
                tracing::debug!(stream = %name, "stream stopped");
                metrics::counter!("streamkeeper_stream_stopped_total").increment(1);
            }
            Self::CrashReported { report, .. } => report.log(),
            // The supervisors log these.
            Self::NodeCrashed { .. } | Self::NodeRestarted { .. } => {}
            Self::Missed { .. } => {}
        }
    }
}

/// Distributes events to the log, the counters and the listeners.
#[derive(Debug)]
pub(crate) struct EventBus {
    sender: broadcast::Sender<SupervisionEvent>,
    ended: CancellationToken,
}

impl Default for EventBus {
    fn default() -> Self {
        Self { sender: broadcast::Sender::new(EVENT_BACKLOG), ended: CancellationToken::new() }
    }
}

impl EventBus {
    /// Publishes an event to the log, the counters and the listeners.
    pub(crate) fn publish(&self, event: SupervisionEvent) {
        event.record();
        // Cheap without listeners: this compares a number and returns.
        let _ = self.sender.send(event);
    }

    /// Subscribes to the events from now on.
    pub(crate) fn listen(&self) -> Events {
        let listener =
            EventReceiver { receiver: self.sender.subscribe(), ended: self.ended.clone() };
        let events = unfold(listener, |mut events| async { Some((events.next().await?, events)) });
        // Without `fuse`, a poll after the end would panic.
        Events(events.fuse().boxed())
    }

    /// Ends the event streams of all listeners.
    pub(crate) fn end(&self) {
        self.ended.cancel();
    }
}

struct EventReceiver {
    receiver: broadcast::Receiver<SupervisionEvent>,
    ended: CancellationToken,
}

impl EventReceiver {
    async fn next(&mut self) -> Option<SupervisionEvent> {
        tokio::select! {
            biased;
            event = self.receiver.recv() => match event {
                Ok(event) => Some(event),
                Err(RecvError::Lagged(missed)) => Some(SupervisionEvent::Missed { events: missed }),
                Err(RecvError::Closed) => None,
            },
            () = self.ended.cancelled() => match self.receiver.try_recv() {
                Ok(event) => Some(event),
                Err(TryRecvError::Lagged(missed)) => Some(SupervisionEvent::Missed { events: missed }),
                Err(TryRecvError::Empty | TryRecvError::Closed) => None,
            },
        }
    }
}

/// The events of a system since the call of [`Streamkeeper::events`].
///
/// Ends when the system has shut down. A listener that lags by more than [`EVENT_BACKLOG`] events
/// receives [`SupervisionEvent::Missed`] with their number and continues with the remaining events.
///
/// [`Streamkeeper::events`]: crate::Streamkeeper::events
pub struct Events(BoxStream<'static, SupervisionEvent>);

impl Stream for Events {
    type Item = SupervisionEvent;

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut TaskContext<'_>,
    ) -> Poll<Option<SupervisionEvent>> {
        self.0.poll_next_unpin(context)
    }
}

impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}
