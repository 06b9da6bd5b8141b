//! The task of a writer as the child of a supervisor.
//!
//! The items, the epoch and the sequence numbers belong to the handles, not to the task. A
//! restarted task therefore sends the same batches again, and the server drops duplicates.
//!
//! A writer that has failed ends its child with the error. That child is not restarted: it would
//! fail again at once, until the supervisor gives up and ends all its siblings.

use std::sync::Arc;

use streamkeeper_supervisor::{ChildFailure, ChildSpec, StandardPolicy, TaskContext};
use tokio::sync::Semaphore;

use super::{Options, Shared, new_shared, task};
use crate::writer::{Writer, WriterError};

/// The part of a writer that its child spec owns. Once it is dropped, no task can start again.
struct Child {
    shared: Arc<Shared>,
    /// One permit, so that a task never runs beside a predecessor that is still being killed.
    turn: Semaphore,
}

impl Drop for Child {
    fn drop(&mut self) {
        self.shared.end(WriterError::SupervisorEnded { outcome_unknown: true });
    }
}

pub(in crate::writer) fn child_spec(id: String, options: Options) -> (ChildSpec, Writer) {
    let shared = new_shared(options);
    let child = Arc::new(Child { shared: shared.clone(), turn: Semaphore::new(1) });
    let policy = StandardPolicy::transient();
    let spec = ChildSpec::task(id, policy, move |context| {
        context.task().fit_restart_delays();
        let child = child.clone();
        async move {
            let result = child.run(&context).await;
            if child.shared.core.lock().is_abandoned {
                context.task().finish_for_good();
            }
            result.map_err(ChildFailure::new)
        }
    });
    (spec, Writer::new(shared))
}

impl Child {
    async fn run(&self, context: &TaskContext) -> Result<(), WriterError> {
        self.shared.hurry.send_replace(false);
        let sending = async {
            let _turn = self.turn.acquire().await;
            task::run(&self.shared).await;
        };
        // The writer still accepts items: the drain may precede a restart of all siblings.
        let drained = async {
            context.drain_requested().await;
            self.shared.hurry.send_replace(true);
            // A failure is returned below.
            let _ = self.shared.flush().await;
        };
        tokio::select! {
            () = sending => {}
            () = drained => {}
            () = context.stop_requested() => {}
        }
        self.shared.core.lock().failure.clone().map_or(Ok(()), Err)
    }
}
