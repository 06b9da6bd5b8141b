//! The position of a consumer, and what its handler and its offset store know of it. Pure.

use crate::{DataBatch, StreamOffset};

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The offset of the next read; `None` until it is loaded.
    position: Option<StreamOffset>,
    /// Whether the offset store has yet to receive `position`.
    is_unsaved: bool,
    /// Whether a read has found the stream, so that `position` is no longer relative.
    has_found_stream: bool,
    /// The end of the last handled batch.
    handled: Option<StreamOffset>,
    /// The last result of the handler's `init`.
    own_offset: Option<StreamOffset>,
    /// Whether the handler has been asked for its offset since it last failed.
    knows_own_offset: bool,
}

impl Progress {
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

    pub(super) fn needs_own_offset(&self) -> bool {
        !self.knows_own_offset
    }

    /// Notes an error of the handler, which may have stored its result nevertheless.
    pub(super) fn handler_failed(&mut self) {
        self.knows_own_offset = false;
    }

    /// Takes the result of the handler's `init`. An unchanged one is ignored, because a handler may
    /// always return the offset with which it was created.
    pub(super) fn own_offset_is(&mut self, own: Option<StreamOffset>) {
        self.knows_own_offset = true;
        if own.is_some() && own != self.own_offset {
            self.position.clone_from(&own);
            self.own_offset = own;
        }
    }

    /// Sets the position from the offset store or the builder.
    pub(super) fn start_at(&mut self, position: StreamOffset) {
        self.position = Some(position);
    }

    /// Sets a position that must be stored.
    pub(super) fn move_to(&mut self, position: StreamOffset) {
        self.is_unsaved |= self.position.as_ref() != Some(&position);
        self.position = Some(position);
    }

    pub(super) fn handled_until(&mut self, end: StreamOffset) {
        self.handled = Some(end.clone());
        self.move_to(end);
    }

    /// Moves to the start of a batch, if that is known. A relative position such as `now` is
    /// thereby resolved once, and not again after an error or a restart.
    ///
    /// `earliest` is the start of a batch that was read from the beginning.
    pub(super) fn received(&mut self, batch: &DataBatch, earliest: Option<StreamOffset>) {
        self.has_found_stream = true;
        let end_of_nothing = batch.data.is_empty().then(|| batch.next_offset.clone());
        if let Some(start) = end_of_nothing.or(batch.start_offset.clone()).or(earliest) {
            self.move_to(start);
        }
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
        }
    }
}
