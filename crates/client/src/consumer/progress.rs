//! The position of a consumer, and what its handler and its offset store know of it. Pure.

use std::mem;
use std::ops::RangeInclusive;

use crate::{DataBatch, StreamOffset};

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// Whether the handler stores the offsets.
    is_in_handler: bool,
    /// The offset of the next read; `None` until it is loaded.
    position: Option<StreamOffset>,
    /// Whether the offset store has yet to receive `position`.
    is_unsaved: bool,
    /// Whether a read has found the stream, so that `position` is no longer relative.
    has_found_stream: bool,
    origin: Origin,
    /// The position at which a handler without an offset has begun.
    start: Option<StreamOffset>,
    /// The end of the last handled batch.
    handled: Option<StreamOffset>,
    /// The last offset that the handler has returned.
    own_offset: Option<StreamOffset>,
    /// Whether the handler has returned its offset since the start, or since its last error.
    has_asked_handler: bool,
    /// Whether the handler has chosen the position in place of a lost one, and no read has
    /// succeeded since.
    is_untried_choice: bool,
    /// Whether the position is lost, so that the application may have cleared the stored offset.
    is_lost: bool,
    /// The latest gap that the handler knows of. Its own offset may still be in there.
    gap: Option<RangeInclusive<StreamOffset>>,
}

/// The kind of a position, which decides whether a trim ends the consumer.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The consumer chose this start itself, and has not handled a message yet. If a trim removes
    /// the position, the consumer continues after the removed messages, as a new one would.
    ChosenStart,
    /// The position was loaded. The offset store knows whether it is a chosen start.
    Stored,
    /// The caller expects all messages from this position.
    #[default]
    Fixed,
}

impl Progress {
    pub(super) fn new(is_in_handler: bool) -> Self {
        Self { is_in_handler, ..Self::default() }
    }

    pub(super) fn position(&self) -> Option<StreamOffset> {
        self.position.clone()
    }

    pub(super) fn handled(&self) -> Option<StreamOffset> {
        self.handled.clone()
    }

    /// The offset that must be stored before the consumer continues.
    pub(super) fn unsaved(&self) -> Option<StreamOffset> {
        self.position.clone().filter(|_| self.is_unsaved)
    }

    pub(super) fn saved(&mut self) {
        self.is_unsaved = false;
    }

    pub(super) fn must_ask_handler(&self) -> bool {
        !self.has_asked_handler
    }

    pub(super) fn has_own_offset(&self) -> bool {
        self.own_offset.is_some()
    }

    /// Notes an error of the handler, which may have stored its result nevertheless.
    pub(super) fn handler_failed(&mut self) {
        self.has_asked_handler = false;
    }

    /// Takes the handler's offset. Beside an offset store, an unchanged one is ignored, because
    /// such a handler may always return the offset with which it was created.
    pub(super) fn own_offset_is(&mut self, own: Option<StreamOffset>) {
        let is_cleared = own.is_none() && (!self.is_in_handler || self.has_own_offset());
        if mem::take(&mut self.is_lost) && is_cleared {
            // As after a restart, the offset store or else the builder decides.
            let handled = self.handled.take().filter(|_| !self.is_in_handler);
            *self = Self { handled, ..Self::new(self.is_in_handler) };
        }
        self.has_asked_handler = true;
        if own.is_some() && (self.is_in_handler || own != self.own_offset) {
            self.return_to(own.clone());
            self.own_offset = own;
            self.origin = Origin::Fixed;
        } else if self.is_in_handler && self.own_offset.take().is_some() {
            // The handler has rolled back all its batches.
            self.return_to(self.start.clone());
            self.handled = None;
            self.is_unsaved = true;
        }
    }

    /// Sets the position, but not into a gap that the handler would be told about a second time.
    fn return_to(&mut self, offset: Option<StreamOffset>) {
        self.position = match (offset, &self.gap) {
            (Some(offset), Some(gap)) if offset == *gap.start() || gap.contains(&offset) => {
                Some(gap.end().clone())
            }
            (offset, _) => offset,
        };
    }

    /// Moves past a gap that the handler knows of.
    pub(super) fn skip(&mut self, from: StreamOffset, until: StreamOffset) {
        let adjacent = self.gap.take().filter(|gap| *gap.end() == from);
        let start = adjacent.map_or(from, |gap| gap.into_inner().0);
        self.gap = Some(start..=until.clone());
        self.move_to(until);
    }

    /// Notes that the position is lost, so that the stored offset is loaded again. A position that
    /// the handler has chosen remains, because the stored offset may be the one that it replaces.
    pub(super) fn position_is_lost(&mut self) {
        if !self.is_untried_choice {
            self.is_lost = true;
            self.has_asked_handler = false;
        }
    }

    pub(super) fn is_untried_choice(&self) -> bool {
        self.is_untried_choice
    }

    /// Begins again at the offset that the handler has chosen in place of a lost one.
    pub(super) fn replace_lost(&mut self, chosen: StreamOffset) {
        *self = Self {
            // A relative position is stored once a read has resolved it.
            is_unsaved: !chosen.is_from_end(),
            position: Some(chosen),
            own_offset: self.own_offset.take().filter(|_| !self.is_in_handler),
            has_asked_handler: true,
            is_untried_choice: true,
            ..Self::new(self.is_in_handler)
        };
    }

    /// Sets the position from the offset store or the builder.
    pub(super) fn start_at(&mut self, position: StreamOffset, origin: Origin) {
        self.position = Some(position);
        self.origin = origin;
    }

    /// Sets a position that must be stored.
    fn move_to(&mut self, position: StreamOffset) {
        self.is_unsaved |= self.position.as_ref() != Some(&position);
        self.position = Some(position);
    }

    pub(super) fn handled_until(&mut self, end: StreamOffset) {
        self.origin = Origin::Fixed;
        self.handled = Some(end.clone());
        self.move_to(end);
    }

    /// Moves to the start of a batch, if that is known. A relative position such as `now` is
    /// thereby resolved once, and not again after an error or a restart.
    pub(super) fn received(&mut self, batch: &DataBatch) {
        self.has_found_stream = true;
        self.is_untried_choice = false;
        if batch.data.is_empty() {
            self.move_to(batch.next_offset.clone());
        } else if let Some(start) = batch.start_offset.as_ref().or(batch.earliest_offset.as_ref()) {
            self.origin = Origin::ChosenStart;
            self.move_to(start.clone());
        }
        if self.handled.is_none() && self.own_offset.is_none() {
            self.start.clone_from(&self.position);
        }
    }

    pub(super) fn origin(&self) -> Origin {
        self.origin
    }

    /// Takes the offset store's answer to whether the loaded position is a chosen start.
    pub(super) fn stored_is_start(&mut self, is_start: bool) {
        self.origin = if is_start { Origin::ChosenStart } else { Origin::Fixed };
    }

    /// Whether the position does not come from an existing stream. If it does, a missing stream was
    /// deleted. `from` is the start offset of the builder.
    pub(super) fn is_before_stream(&self, from: &StreamOffset) -> bool {
        let is_start = |position: &StreamOffset| {
            position == from || *position == StreamOffset::beginning() || position.is_from_end()
        };
        !self.has_found_stream && self.position.as_ref().is_some_and(is_start)
    }

    /// Notes that the stream does not exist yet. All its messages will then be later than `now`.
    pub(super) fn stream_is_missing(&mut self) {
        if self.position.as_ref().is_some_and(StreamOffset::is_from_end) {
            self.move_to(StreamOffset::beginning());
            self.start = Some(StreamOffset::beginning());
        }
    }
}
