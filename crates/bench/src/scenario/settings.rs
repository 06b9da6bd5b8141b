//! The settings of a run, common to all scenarios.

use std::time::Duration;

use serde::Serialize;

use crate::load::Window;

/// The settings of a run, common to all scenarios.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct Settings {
    /// The time window of each measurement.
    pub(crate) window: Window,
    /// The size of the replayed stream.
    pub(crate) replay_bytes: u64,
    /// The size of the stream with a long history.
    pub(crate) history_bytes: u64,
    /// The number of streams in `memory`.
    pub(crate) memory_streams: usize,
    /// The time for which `memory` waits until they are dormant.
    pub(crate) dormant_wait: Duration,
    /// Appends per second of writers with a fixed rate.
    pub(crate) rate: u32,
    /// The number of answers at once.
    pub(crate) answers: usize,
    /// Tokens per second of each answer.
    pub(crate) tokens: u32,
    /// The number of subscriptions in `subscriptions`.
    pub(crate) subscriptions: usize,
    /// The maximum time of one measurement, including its preparation.
    pub(crate) patience: Duration,
}
