//! The reports of the latest crashes.

use std::sync::Arc;

use crate::{CrashReport, IntoStreamName, Streamkeeper};

impl Streamkeeper {
    /// Returns the reports of the latest crashes of streams, newest first.
    ///
    /// The system keeps [`CRASH_REPORTS`](crate::CRASH_REPORTS) in memory, and at most
    /// [`CRASH_REPORTS_PER_STREAM`](crate::CRASH_REPORTS_PER_STREAM) of one stream. A report
    /// remains when its stream becomes dormant or is deleted.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::prelude::*;
    /// use streamkeeper::supervisor::ExitReason;
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// keeper.create("orders", CreateRequest::text()).await?;
    /// keeper.kill("orders");
    /// keeper.append("orders", AppendRequest::text("after the restart")).await?;
    /// assert_eq!(keeper.crash_reports()[0].cause, ExitReason::Killed);
    /// # Ok(())
    /// # }
    /// ```
    pub fn crash_reports(&self) -> Vec<Arc<CrashReport>> {
        self.system.registry.crash_reports.all()
    }

    /// Returns the [crash reports](Self::crash_reports) of one stream name, newest first.
    ///
    /// An invalid name has no reports.
    pub fn crash_reports_of(&self, name: impl IntoStreamName) -> Vec<Arc<CrashReport>> {
        let Ok(name) = name.into_stream_name() else { return Vec::new() };
        self.system.registry.crash_reports.of(&name)
    }
}
