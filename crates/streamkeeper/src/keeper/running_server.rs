//! The part of `streamkeeper_http::serve_until` that concerns the whole system.

use crate::Streamkeeper;

/// A running HTTP server of a system. Projections and the readers of answers continue while one
/// exists.
#[derive(Debug)]
pub struct RunningServer {
    keeper: Streamkeeper,
    has_finished: bool,
}

impl RunningServer {
    /// Counts a server until it finishes or is dropped.
    pub fn new(keeper: &Streamkeeper) -> Self {
        keeper.system.runtime.servers.lock().add();
        Self { keeper: keeper.clone(), has_finished: false }
    }

    /// Waits until no answer is being written, or the last server has finished.
    pub async fn answers_ended(&self) {
        let runtime = &self.keeper.system.runtime;
        tokio::select! {
            biased;
            () = runtime.running_answers.closed() => {}
            () = runtime.drained.begun() => {}
        }
    }

    /// Ends live reads, projections and the readers of answers, as soon as no other server runs.
    pub fn finish(mut self) {
        self.has_finished = true;
    }
}

impl Drop for RunningServer {
    fn drop(&mut self) {
        let is_drained = self.keeper.system.runtime.servers.lock().remove(self.has_finished);
        if is_drained {
            self.keeper.end_live_reads();
        }
    }
}
