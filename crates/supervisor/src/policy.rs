//! The trait of restart policies, with its input and its result.

use std::sync::Arc;
use std::time::Duration;

use crate::{ExitReason, Intensity};

/// Decides what happens after a child has ended or could not be started again.
///
/// A policy is stateless: the supervisor keeps the history of each child and passes it in. It is
/// called inside the supervisor and must not block: no child is started meanwhile. A panic in
/// `decide` counts as [`Verdict::Quarantine`], and one in `intensity` as the default intensity.
///
/// This policy restarts a child three times within a minute, and then quarantines it. To use it for
/// streams, pass it to `Streamkeeper::builder().policy(..)`.
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_supervisor::{ExitReason, Incident, Intensity, RestartPolicy, Verdict};
///
/// struct ThreeTimes;
///
/// impl RestartPolicy for ThreeTimes {
///     fn decide(&self, incident: &Incident<'_>) -> Verdict {
///         if !incident.exit.is_abnormal() {
///             Verdict::Stop
///         } else if incident.restarts_in_period < self.intensity().max_restarts {
///             Verdict::Restart { after: Duration::from_millis(10) }
///         } else {
///             Verdict::Quarantine
///         }
///     }
///
///     fn intensity(&self) -> Intensity {
///         Intensity::new(3, Duration::from_secs(60))
///     }
/// }
///
/// let mut incident = Incident::first("orders/1", &ExitReason::Killed);
/// assert!(matches!(ThreeTimes.decide(&incident), Verdict::Restart { .. }));
/// incident.restarts_in_period = 3;
/// assert_eq!(ThreeTimes.decide(&incident), Verdict::Quarantine);
/// ```
pub trait RestartPolicy: Send + Sync + 'static {
    /// Decides on one incident.
    fn decide(&self, incident: &Incident<'_>) -> Verdict;

    /// The period of [`Incident::restarts_in_period`]. Only [`decide`](Self::decide) enforces a
    /// limit on restarts.
    fn intensity(&self) -> Intensity {
        Intensity::default()
    }

    /// Describes the policy in one line, for operators. Default: the name of the type.
    fn describe(&self) -> String {
        std::any::type_name::<Self>().to_owned()
    }

    /// Explains how the policy's settings defeat each other, if they do. Default: `None`.
    fn warning(&self) -> Option<String> {
        None
    }

    /// Whether `Supervisor::terminate_child` removes the child. Asking `decide` would report an
    /// incident that has not happened. Default: `false`.
    fn is_temporary(&self) -> bool {
        false
    }
}

impl<P: RestartPolicy + ?Sized> RestartPolicy for Arc<P> {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        (**self).decide(incident)
    }

    fn intensity(&self) -> Intensity {
        (**self).intensity()
    }

    fn describe(&self) -> String {
        (**self).describe()
    }

    fn warning(&self) -> Option<String> {
        (**self).warning()
    }

    fn is_temporary(&self) -> bool {
        (**self).is_temporary()
    }
}

/// The exit of a child, or a failed restart, with the child's history.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct Incident<'a> {
    /// The child's key in a dynamic supervisor, or its id in a static one.
    pub child: &'a str,
    /// The reason of the exit.
    pub exit: &'a ExitReason,
    /// Earlier restarts within the policy's period, without this incident. The count stops at
    /// 100,000, or at the policy's `max_restarts` if that is higher.
    pub restarts_in_period: u32,
    /// Earlier restarts since the child last stayed up for a whole period. This is the attempt
    /// number for a backoff.
    pub consecutive: u32,
    /// All earlier restarts of this child. The count begins again when a dynamic supervisor starts
    /// a new child with the same key, for example for a stream that has been dormant.
    pub restarts: u64,
    /// The time the child was up; zero if it could not be started.
    pub uptime: Duration,
    /// A random number, uniform in `[0, 1)`, for jitter.
    pub chance: f64,
    /// Set by `FittedDelays`, or by the child itself. It is here so that it passes through
    /// policies that delegate.
    pub(crate) fits_delays: bool,
}

impl<'a> Incident<'a> {
    /// Creates an incident without a history, for tests of a policy.
    pub fn first(child: &'a str, exit: &'a ExitReason) -> Self {
        Self {
            child,
            exit,
            restarts_in_period: 0,
            consecutive: 0,
            restarts: 0,
            uptime: Duration::ZERO,
            chance: 0.0,
            fits_delays: false,
        }
    }
}

/// The decision of a policy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Start the child again after a wait.
    Restart {
        /// The wait; zero restarts immediately.
        after: Duration,
    },
    /// Keep the child down, but keep its spec, until the quarantine is lifted. Siblings are not
    /// affected. A static supervisor has no quarantine and escalates.
    Quarantine,
    /// Remove the child.
    Stop,
    /// Stop all children and fail, so that the parent decides.
    Escalate,
}
