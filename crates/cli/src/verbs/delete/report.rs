//! The messages of `delete`: the outcome for each stream, and then the cause of the first failure.

use crate::terminal::exit::{Code, Failure};
use crate::terminal::notes::note;

/// The outcomes so far.
pub(super) struct Report {
    /// The failure of a single stream says all about it.
    has_several: bool,
    may_have_changed: bool,
    /// The first failure that ends the command.
    failure: Option<Failure>,
    /// The last stream that was missing. It is reported already.
    missing: Option<Failure>,
}

impl Report {
    pub(super) fn new(streams: usize) -> Self {
        Self { has_several: streams > 1, may_have_changed: false, failure: None, missing: None }
    }

    pub(super) fn add(&mut self, url: &str, result: Result<(), Failure>) {
        match result {
            Ok(()) => {
                self.may_have_changed = true;
                note(format_args!("deleted: {url}"));
            }
            Err(failure) if failure.code == Code::NotFound => {
                self.missing = Some(failure.reported());
            }
            Err(failure) => {
                let is_in_doubt = failure.may_have_changed();
                if self.has_several {
                    let outcome = if is_in_doubt { "may be deleted" } else { "not deleted" };
                    note(format_args!("{outcome}: {url}"));
                }
                self.may_have_changed |= is_in_doubt;
                self.failure.get_or_insert(failure);
            }
        }
    }

    pub(super) fn has_failed(&self) -> bool {
        self.failure.is_some()
    }

    pub(super) fn finish(self, untried: usize) -> Result<(), Failure> {
        if untried > 0 {
            note(format_args!("the last {untried} of the names were not tried"));
        }
        match self.failure {
            Some(failure) if self.may_have_changed => Err(failure.after_changes()),
            failure => failure.or(self.missing).map_or(Ok(()), Err),
        }
    }
}
