//! Events: the changes of a subscription, in their stored form.

use serde::{Deserialize, Serialize};

use super::{Hold, LinkType, Removal, SubscriptionConfig, SubscriptionState, WakeId};
use crate::stream::StreamId;
use crate::{Offset, StreamName, Timestamp};

/// A change of a subscription. The events of one decision are written atomically.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum SubscriptionEvent {
    /// The subscription was created.
    Created {
        /// Its configuration.
        config: SubscriptionConfig,
        /// The URL for callbacks of workers that a webhook has woken.
        callback_url: Option<String>,
        /// The creation time.
        at: Timestamp,
    },
    /// The subscription was confirmed by a client that reaches the server at another address.
    CallbackMoved {
        /// The new URL for callbacks.
        callback_url: Option<String>,
    },
    /// A stream was linked. If it was already linked in the other way, its cursor does not change.
    Linked {
        /// The stream.
        stream: StreamName,
        /// The type of the link.
        link_type: LinkType,
        /// The incarnation; `None` if the stream does not exist yet.
        life: Option<StreamId>,
        /// The start position of the cursor.
        acked: u64,
    },
    /// A link to a stream was removed.
    Unlinked {
        /// The stream.
        stream: StreamName,
        /// The type of the removed link.
        link_type: LinkType,
    },
    /// A linked stream was created or recreated. Its cursor starts at zero.
    Began {
        /// The stream.
        stream: StreamName,
        /// The new incarnation.
        life: StreamId,
    },
    /// A linked stream was deleted. An explicit link remains and waits for the next incarnation.
    Ended {
        /// The stream.
        stream: StreamName,
        /// Its pending data. Releases without holds ignore this member.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        removed: Option<Removal>,
    },
    /// Work is pending, and a new wake has started.
    Woken {
        /// The id of the wake.
        wake_id: WakeId,
        /// The generation of the wake: one more than that of the previous wake.
        generation: u64,
        /// A stream with pending work.
        stream: StreamName,
    },
    /// The call of a webhook has started, and with it the lease.
    Attempted {
        /// The end of the lease.
        expires_at: Timestamp,
    },
    /// No worker could be woken.
    Failed {
        /// The time of the next attempt.
        retry_at: Timestamp,
    },
    /// The event of the wake was written to the wake stream after an earlier failure.
    Notified,
    /// A webhook has accepted the work and will call back.
    Delivered,
    /// A worker has claimed the work, which starts the lease.
    Claimed {
        /// The name of the worker.
        worker: String,
        /// The end of the lease.
        expires_at: Timestamp,
    },
    /// The worker has extended its lease.
    Extended {
        /// The new end of the lease.
        expires_at: Timestamp,
    },
    /// A cursor has advanced, or stays for a retry. Both end the hold and the failures of its batch.
    Acked {
        /// The stream.
        stream: StreamName,
        /// The new position of the cursor.
        position: u64,
        /// The time, if pending data remains. Releases without a backlog ignore this member.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        at: Option<Timestamp>,
    },
    /// The wake has ended, and its token is no longer valid.
    Released {
        /// The reason.
        reason: Release,
    },
    /// The events have this version from now on. Older releases refuse this event.
    Format {
        /// The version.
        version: u32,
    },
    /// A worker has received a hold.
    Granted {
        /// The stream.
        stream: StreamName,
        /// The hold.
        hold: Hold,
    },
    /// A hold has ended without an acknowledgement or a failure.
    Returned {
        /// The stream.
        stream: StreamName,
        /// The time until which the handler has deferred the stream. Releases without deferrals
        /// ignore this member, and deliver the batch at once.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        until: Option<Timestamp>,
    },
    /// A hold has ended with a failure, and its stream pauses.
    StreamFailed {
        /// The stream.
        stream: StreamName,
        /// Whether the worker's lease has expired, as after a crash.
        expired: bool,
        /// The end of the pause.
        retry_at: Timestamp,
    },
    /// A hold on removed data has ended: its worker has reported or processed that data.
    Reported {
        /// The stream.
        stream: StreamName,
        /// The offset in the worker's result.
        offset: Offset,
    },
    /// The complete state. It replaces all earlier events.
    Snapshot {
        /// The state at this point.
        state: Box<SubscriptionState>,
    },
}

/// Reason why a wake ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Release {
    /// The worker has finished.
    Done,
    /// The worker has released the work, or a seek has ended the wake.
    Given,
    /// The lease has expired.
    Expired,
    /// The work disappeared before a worker claimed it.
    NoWork,
}
