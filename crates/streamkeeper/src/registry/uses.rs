//! Keeps failures of the server from counting as the idleness of a stream with a TTL.
//!
//! ```text
//! failure                            where the use is kept
//! the stream has no actor            in its deadline, which the last actor has left
//! the storage refuses its record     in memory, and in `unstored_uses.rs` for a restart
//! requests do not reach the system   nowhere, so all streams outlast the outage
//! ```

use std::time::Duration;

use streamkeeper_protocol::StreamName;

use super::Registry;
use super::slots::WaitQueue;
use crate::stream::{CallError, Message, OUTAGE_GRACE, StreamKey};

/// The shortest wait for an actor that counts as a use. After a shorter one, only the actor decides
/// whether a request is a use, so that one which it rejects changes nothing.
const NOTABLE_WAIT: Duration = Duration::from_millis(100);

impl Registry {
    /// Counts the reads and appends that have waited for the next actor of a stream.
    pub(super) fn note_waiting_uses(&self, key: &StreamKey) {
        if let Some(waited) = self.slots.longest_use_wait(key).filter(|wait| *wait >= NOTABLE_WAIT)
            && let Some((access, expiry)) = self.deadlines.access_of(&key.name)
        {
            access.renew(self.runtime.clock.now(), waited, expiry);
        }
    }

    /// Rejects the visitors of a stream whose actor could not be started, and counts their uses.
    pub(super) fn turn_away(&self, name: &StreamName, queue: WaitQueue, why: &CallError) {
        if let Some(waited) = queue.longest_use_wait()
            && let Some((access, expiry)) = self.deadlines.access_of(name)
            && access.renew(self.runtime.clock.now(), waited, expiry)
        {
            self.unstored_uses.add(name, access.latest());
        }
        queue.reject(why);
    }

    /// Counts a read or a refused append of a suspended stream.
    pub(super) fn note_suspended_use(&self, name: &StreamName) {
        let Some((access, expiry)) = self.deadlines.access_of(name) else { return };
        let now = self.runtime.clock.now();
        if access.renew(now, Duration::ZERO, expiry) && access.note(now, expiry) {
            self.send(name, Message::RecordAccess);
        }
    }

    /// Records that the streams which this system has not loaded yet could not be used until now.
    pub(crate) fn note_outage_of_unknown_streams(&self) {
        *self.runtime.last_outage.lock() = Some(self.runtime.clock.now());
    }

    /// Records that the requests for any stream may fail now without reaching this system.
    pub(crate) fn note_outage(&self) {
        self.note_outage_of_unknown_streams();
        let now = self.runtime.clock.now();
        self.deadlines.for_each_until(now.plus(OUTAGE_GRACE), |access, expiry| {
            access.outlast_outage(now, expiry);
        });
        self.slots.for_each_running(|handle| {
            if let Some(live) = handle.view().live() {
                live.access.outlast_outage(now, live.config.expiry);
            }
        });
    }
}
