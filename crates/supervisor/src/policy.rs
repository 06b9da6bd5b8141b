//! The trait of restart policies, and its result.

use std::sync::Arc;
use std::time::Duration;

use crate::{Incident, Intensity, StandardPolicy};

/// Decides what happens after a child has ended or could not be started again.
///
/// Every function from an [`Incident`] to a [`Verdict`] is a policy, and so are a
/// [`StandardPolicy`], a `Box<dyn RestartPolicy>` and an `Arc` of a policy. Implement the trait
/// only if you need its other methods.
///
/// A policy is stateless: the supervisor keeps the history of each child and passes it in. It is
/// called inside the supervisor and must not block: no child is started meanwhile. A panic counts
/// as [`Verdict::Quarantine`].
///
/// This policy restarts a child three times within a minute, and then quarantines it. To use it for
/// streams, pass it to `Streamkeeper::builder().policy(..)`.
///
/// ```
/// use std::time::Duration;
/// use streamkeeper_supervisor::{ExitReason, Incident, RestartPolicy, Verdict};
///
/// let policy = |incident: &Incident| match incident.restarts_within(Duration::from_mins(1)) {
///     0..3 => Verdict::Restart { after: Duration::from_millis(20) },
///     _ => Verdict::Quarantine,
/// };
///
/// let first = Incident::first("orders/1", &ExitReason::Killed);
/// assert!(matches!(policy.decide(&first), Verdict::Restart { .. }));
/// let fourth = first.after_restarts(3, Duration::from_secs(1));
/// assert_eq!(policy.decide(&fourth), Verdict::Quarantine);
/// ```
///
/// The policy of a stream, a writer, a consumer or a worker is asked only about crashes. That of
/// your own task or actor also receives its normal exits. To let such a child end, return
/// [`Verdict::Stop`] unless the exit [is abnormal](crate::ExitReason::is_abnormal).
#[diagnostic::on_unimplemented(
    note = "a closure needs the type of its argument: `|incident: &Incident| ..`",
    note = "box your own policy as `Box<dyn RestartPolicy>`"
)]
pub trait RestartPolicy: Send + Sync + 'static {
    /// Decides on one incident.
    fn decide(&self, incident: &Incident<'_>) -> Verdict;

    /// Describes the policy in one line, for operators. Default: the name of the type.
    fn describe(&self) -> String {
        std::any::type_name::<Self>().to_owned()
    }

    /// Explains how the policy's settings defeat each other, if they do. Default: `None`.
    fn warning(&self) -> Option<String> {
        None
    }

    /// The policy's restart limit, if it has a single one. Default: `None`.
    ///
    /// A [`StandardPolicy`] then counts exactly up to this limit, also beyond 1,000. The quarantine
    /// of a stream doubles if it follows the previous one within this period, or else within 60 s.
    fn limit(&self) -> Option<Intensity> {
        None
    }

    /// Whether `Supervisor::terminate_child` removes the child. Asking `decide` would report an
    /// incident that has not happened. Default: `false`.
    fn is_temporary(&self) -> bool {
        false
    }
}

impl<F: Fn(&Incident<'_>) -> Verdict + Send + Sync + ?Sized + 'static> RestartPolicy for F {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        self(incident)
    }
}

/// The methods of a pointer to a policy.
macro_rules! forward_to_pointee {
    () => {
        fn decide(&self, incident: &Incident<'_>) -> Verdict {
            (**self).decide(incident)
        }

        fn describe(&self) -> String {
            (**self).describe()
        }

        fn warning(&self) -> Option<String> {
            (**self).warning()
        }

        fn limit(&self) -> Option<Intensity> {
            (**self).limit()
        }

        fn is_temporary(&self) -> bool {
            (**self).is_temporary()
        }
    };
}

impl<P: RestartPolicy + ?Sized> RestartPolicy for Arc<P> {
    forward_to_pointee!();
}

// A boxed function is a function, so an implementation for every box would overlap with theirs.
impl RestartPolicy for Box<dyn RestartPolicy> {
    forward_to_pointee!();
}

impl RestartPolicy for Box<dyn RestartPolicy + Send + Sync> {
    forward_to_pointee!();
}

impl RestartPolicy for Box<StandardPolicy> {
    forward_to_pointee!();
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
