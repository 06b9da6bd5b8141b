//! Prints messages up to the limits of a read, and knows where the next read continues.

use bytes::Bytes;
use streamkeeper_client::{DataBatch, StreamOffset};

use crate::messages::form::Form;
use crate::messages::items::{Item, Items};
use crate::messages::position;
use crate::terminal::exit::Failure;
use crate::terminal::output::Output;

/// Prints data up to the limits.
pub(super) struct Printer {
    pub(super) out: Output,
    pub(super) items: Items,
    pub(super) form: Form,
    pub(super) is_json: bool,
    /// Whether offsets of the server count bytes, so that each message has one.
    pub(super) counts_bytes: bool,
    pub(super) limit: Limit,
    /// The end of the printed data, if it is known.
    pub(super) end: Option<StreamOffset>,
}

/// The remaining output limit.
pub(super) struct Limit {
    pub(super) items: Option<usize>,
    pub(super) bytes: Option<usize>,
}

impl Printer {
    pub(super) fn print(&mut self, batch: &DataBatch) -> Result<(), Failure> {
        for item in self.items.push(&batch.data)? {
            self.item(&item, &batch.next_offset)?;
        }
        if !self.limit.is_reached() {
            self.end = Some(batch.next_offset.clone());
        }
        if batch.up_to_date {
            self.out.flush()?;
        }
        Ok(())
    }

    /// Prints the rest, and returns the offset at which the next read continues.
    pub(super) fn finish(mut self) -> Result<Option<StreamOffset>, Failure> {
        if let (Some(rest), Some(end)) = (self.items.rest(), self.end.clone()) {
            self.item(&rest, &end)?;
        }
        self.out.finish()?;
        Ok(self.end)
    }

    fn item(&mut self, item: &Item, batch_end: &StreamOffset) -> Result<(), Failure> {
        if self.limit.is_reached() {
            return Ok(());
        }
        let end = item.end(batch_end, self.counts_bytes);
        let text = self.form.of(&item.data, end.as_ref(), self.is_json);
        let printed = self.limit.take(&text);
        if self.form.is_json(self.is_json) {
            self.out.json(&printed)?
        } else {
            self.out.bytes(&printed)?
        }
        let left = text.len() - printed.len();
        self.end = match end {
            end if left == 0 => end,
            Some(end) if self.counts_bytes && !self.is_json => position::earlier(&end, left),
            _ => None,
        };
        Ok(())
    }
}

impl Limit {
    pub(super) fn is_reached(&self) -> bool {
        self.items == Some(0) || self.bytes == Some(0)
    }

    /// The part of a message that is within the limit.
    fn take(&mut self, item: &Bytes) -> Bytes {
        let length = self.bytes.unwrap_or(usize::MAX).min(item.len());
        self.items = self.items.map(|left| left - 1);
        self.bytes = self.bytes.map(|left| left - length);
        item.slice(..length)
    }
}
