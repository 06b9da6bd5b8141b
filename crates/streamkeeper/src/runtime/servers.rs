//! Counts the HTTP servers of a system. Running requests may need projections and the readers of
//! answers, so these end only when the last server does.

/// The running calls of `serve_until`.
#[derive(Debug, Default)]
pub(crate) struct Servers {
    running: usize,
    has_any_finished: bool,
}

impl Servers {
    pub(crate) fn add(&mut self) {
        self.running += 1;
    }

    /// Removes a server that has finished or was cancelled. Returns whether the drain is over.
    /// Cancelling alone does not end the drain, because the application may serve again.
    pub(crate) fn remove(&mut self, has_finished: bool) -> bool {
        self.running -= 1;
        self.has_any_finished |= has_finished;
        self.running == 0 && self.has_any_finished
    }
}
