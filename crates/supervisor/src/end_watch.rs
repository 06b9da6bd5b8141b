//! Reports how a supervisor ended to the holders of its handle.

use tokio::sync::watch;

use crate::ExitReason;

/// Sender side. Part of the actor's state, so that every end, including a kill, drops it.
#[derive(Debug)]
pub(crate) struct EndReporter {
    reason: Option<ExitReason>,
    ended: watch::Sender<Option<ExitReason>>,
}

/// Receiver side, held by the handles.
#[derive(Debug, Clone)]
pub(crate) struct EndWatch(watch::Receiver<Option<ExitReason>>);

/// Creates a connected reporter and watch.
pub(crate) fn end_watch() -> (EndReporter, EndWatch) {
    let (ended, watch) = watch::channel(None);
    (EndReporter { reason: None, ended }, EndWatch(watch))
}

impl EndReporter {
    /// Records the exit reason. The first call wins.
    pub(crate) fn record(&mut self, reason: ExitReason) {
        self.reason.get_or_insert(reason);
    }
}

impl Drop for EndReporter {
    fn drop(&mut self) {
        // Without a recorded reason, the actor was killed.
        self.ended.send_replace(Some(self.reason.take().unwrap_or(ExitReason::Killed)));
    }
}

impl EndWatch {
    pub(crate) async fn ended(mut self) -> ExitReason {
        let reason = self.0.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or(ExitReason::Killed)
    }
}
