//! The connection of a reader of many streams: its events, comments while it is idle, and its end.

use std::convert::Infallible;

use bytes::Bytes;
use futures::stream;
use streamkeeper::server::ServerExt;
use tokio::time::Instant;

use super::source::Source;
use crate::Api;
use crate::read::live_readers::LiveReaderSlot;
use crate::read::sse::{ConnectionTimer, EXPIRED, KEEP_ALIVE, RECONNECTED, RECYCLED, TimerEvent};
use crate::request::lease::Lease;

pub(super) struct Connection {
    source: Source,
    timer: ConnectionTimer,
    lease: Lease,
    /// Prepared events; the last one is sent first.
    first: Vec<Bytes>,
    has_ended: bool,
    _slot: LiveReaderSlot,
}

impl Connection {
    pub(super) fn new(api: &Api, source: Source, lease: Lease, slot: LiveReaderSlot) -> Self {
        let left = lease.left();
        let timer = ConnectionTimer::begin(&api.options, api.keeper.random(), Instant::now(), left);
        Self { source, timer, lease, first: Vec::new(), has_ended: false, _slot: slot }
    }

    /// Prepares the first event. Returns whether there is nothing to report, now or later.
    pub(super) async fn begin(&mut self, continues: bool) -> bool {
        self.first.extend(self.source.next().await);
        if continues {
            self.first.push(RECONNECTED);
        }
        self.source.is_silent()
    }

    pub(super) fn into_stream(self) -> impl stream::Stream<Item = Result<Bytes, Infallible>> {
        // Boxed, because it is moved with each event.
        stream::unfold(Box::new(self), |mut connection| async move {
            let event = connection.next().await?;
            Some((Ok(event), connection))
        })
    }

    async fn next(&mut self) -> Option<Bytes> {
        if let Some(event) = self.first.pop() {
            return Some(event);
        }
        while !self.has_ended {
            if self.timer.is_past_deadline() {
                self.has_ended = true;
                return Some(if self.timer.expires { EXPIRED } else { RECYCLED });
            }
            tokio::select! {
                biased;
                event = self.source.next() => {
                    if self.lease.has_ended() {
                        self.has_ended = true;
                        return Some(EXPIRED);
                    }
                    self.timer.last = Instant::now();
                    self.has_ended = event.is_none();
                    return event;
                }
                event = self.timer.next() => if event == TimerEvent::Idle {
                    return Some(KEEP_ALIVE);
                },
            }
        }
        None
    }
}
