//! OTP supervision on [ractor]: child specs, restart policies, intensity, backoff, quarantine.
//! Independent of what the children do.
//!
//! A supervisor starts children, is notified when one ends, and applies the child's policy. There
//! are two kinds, with OTP's names:
//!
//! * [`Supervisor`]: a fixed list of children, started in order and stopped in reverse, with a
//!   [`Strategy`] that selects the siblings to restart together.
//! * [`DynamicSupervisor`]: children that are started and ended at any time, independent of each
//!   other, identified by a key.
//!
//! A child is a ractor actor or a tokio task ([`ChildSpec::task`]); restarts, shutdown and reports
//! are the same for both.
//!
//! Short-lived work runs in a [`TaskScope`], which returns panics as values.
//!
//! Both supervisors are ractor actors, so each can be a child of the other. Dropping a handle stops
//! nothing. An [`Observer`] receives each lifecycle event as it happens.
//!
//! ```
//! use std::{sync::Arc, time::Duration};
//! use ractor::{Actor, ActorProcessingErr, ActorRef};
//! use streamkeeper_supervisor::{ChildSpec, DynamicSupervisor, ChildEvent, StandardPolicy};
//!
//! struct Greeter;
//!
//! impl Actor for Greeter {
//!     type Msg = &'static str;
//!     type State = ();
//!     type Arguments = ();
//!
//!     async fn pre_start(
//!         &self,
//!         _: ActorRef<&'static str>,
//!         (): (),
//!     ) -> Result<(), ActorProcessingErr> {
//!         Ok(())
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), streamkeeper_supervisor::ChildStartError> {
//! let observer = |event: &ChildEvent<u32>| tracing::info!(?event);
//! let supervisor = DynamicSupervisor::start(Arc::new(observer), 42, None).await?;
//!
//! let policy = StandardPolicy::transient().intensity(3, Duration::from_secs(10));
//! let spec = ChildSpec::actor("greeter", policy, || (Greeter, ()));
//! let greeter = supervisor.start_child(7, spec).await?;
//! greeter.actor().expect("it is one").send_message("hello").expect("it is up");
//!
//! let report = supervisor.shutdown(Duration::from_secs(5)).await;
//! assert_eq!(report.drained, 1);
//! # Ok(())
//! # }
//! ```
//!
//! # Restarts by exit reason
//!
//! | how the child ended | [`ExitReason`] | permanent | transient | temporary |
//! |---|---|---|---|---|
//! | it stopped itself; a task returned `Ok` | `Normal` | restart | forget | forget |
//! | it was drained, or stopped with a reason | `Shutdown` | restart | forget | forget |
//! | it was killed | `Killed` | restart | restart | forget |
//! | a panic, or an actor's error that is a bare text | `Panicked` | restart | restart | forget |
//! | any other error, such as a [`ChildFailure`] | `Failed` | restart | restart | forget |
//! | its task was aborted | `Cancelled` | restart | restart | forget |
//! | it could not be started again | `StartFailed` | restart | restart | forget |
//!
//! An end that the supervisor itself requested never causes a restart. The exception is
//! [`kill_child`](Supervisor::kill_child), which exists to cause one. A failed *first* start is
//! handled by its caller.
//!
//! [`StandardPolicy`] adds a [`Backoff`] and an [`Intensity`] to the [`Restart`] type. For other
//! rules, write a function from an [`Incident`] to a [`Verdict`], which is a [`RestartPolicy`].
//!
//! # Differences from OTP
//!
//! A test compares both supervisors with OTP's. These differences matter most, and the project's
//! decision 008 lists all of them:
//!
//! * In a [`DynamicSupervisor`] restarts are counted per child, not per supervisor, and a child
//!   that exceeds its intensity is *quarantined*: it stays down, its key stays in use, and its
//!   siblings are not affected. [`lift_quarantine`](DynamicSupervisor::lift_quarantine) starts it
//!   again. OTP's behaviour is [`OnExhausted::Escalate`].
//! * A restart may wait for a backoff.
//! * Each start and restart runs in its own task: a slow `pre_start` delays only the siblings that
//!   depend on the child.
//! * A child is asked to drain before it is stopped, and stopped before it is killed: ractor's
//!   `stop` overtakes queued messages.
//! * A child of a [`Supervisor`] whose policy returned [`Verdict::Stop`] is not started again when
//!   its siblings are restarted; siblings that are up are restarted even if they are temporary.
//! * A shutdown cancels a restart in progress.
//!
//! # Limitations
//!
//! A kill takes effect at an await point: an actor that blocks its thread survives it. If a
//! supervisor itself is killed, its children are killed without `post_stop`, and its observer is
//! not notified.

// For the actors, see `streamkeeper_ractor_compat`. The order matters.
#[macro_use]
extern crate streamkeeper_ractor_compat;

/// The actor library, in the version that this crate uses.
#[allow(unused_imports, reason = "only some features of ractor have the macro")]
#[macro_use]
pub extern crate ractor;

mod backoff;
mod child_info;
mod child_ref;
mod child_spec;
mod deadline;
mod dynamic;
mod early_exits;
mod end_watch;
mod event;
mod exit_reason;
mod handle;
mod history;
mod incident;
mod intensity;
mod life_cycle;
mod panics;
mod parent;
mod past_restarts;
mod policy;
mod restart;
mod restart_times;
mod shutdown_report;
mod standard_policy;
mod start_error;
mod starting;
mod stopping;
mod supervisor;
mod task;

pub use backoff::Backoff;
pub use child_info::{ChildCounts, ChildInfo, ChildSample, ChildState};
pub use child_ref::{ChildId, ChildRef};
pub use child_spec::{ChildSpec, Shutdown, StartFn};
pub use deadline::LONGEST_WAIT;
pub use dynamic::{DynamicRef, DynamicSupervisor, ForgetError, Key, LiftError, TerminateError};
pub use event::{ChildEvent, NoObserver, Observer};
pub use exit_reason::{ChildFailure, ExitKind, ExitReason};
pub use incident::Incident;
pub use intensity::{Intensity, RestartWindow};
pub use panics::{panic_message, restart_after_panic};
pub use parent::Parent;
pub use past_restarts::PastRestarts;
pub use policy::{RestartPolicy, Verdict};
pub use restart::Restart;
pub use shutdown_report::ShutdownReport;
pub use standard_policy::{FittedDelays, OnExhausted, StandardPolicy};
pub use start_error::ChildStartError;
pub use supervisor::{RestartError, Strategy, Supervisor, SupervisorFlags, SupervisorRef};
pub use task::{TaskContext, TaskFailure, TaskId, TaskRef, TaskScope};
