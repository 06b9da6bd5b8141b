//! The messages that belong to one stream.

use crate::format::places::{Place, Places};

/// The sequence numbers of all messages of a stream, except for replacements.
#[derive(Debug, Default)]
pub(crate) struct Layout {
    pub(crate) places: Places,
    /// The sequence number of the message that lists the places for forks on other nodes, or 0.
    for_forks: u64,
    /// Messages that are no longer needed, but that the last checkpoint may refer to.
    pub(crate) unused: Vec<u64>,
}

impl Layout {
    pub(crate) fn new(places: Places, for_forks: u64) -> Self {
        Self { places, for_forks, unused: Vec::new() }
    }

    pub(crate) fn for_forks(&self) -> u64 {
        self.for_forks
    }

    /// Records a message with the places for forks, unless a later one is known.
    pub(crate) fn set_for_forks(&mut self, sequence: u64) {
        if sequence > self.for_forks {
            let previous = std::mem::replace(&mut self.for_forks, sequence);
            self.unused.extend(Some(previous).filter(|previous| *previous > 0));
        }
    }

    /// Replaces an index page by its content, so that its first groups can be removed.
    pub(crate) fn unfold(&mut self, page: &Place, content: &Places) {
        if self.places.replace(&[*page], content.iter()) {
            self.unused.extend(page.messages());
        }
    }

    /// Removes the consecutive index entries of deleted groups. If a checkpoint has meanwhile moved
    /// those entries into an index page, removes nothing and returns `false`.
    pub(crate) fn remove(&mut self, places: &[Place]) -> bool {
        let is_removed = self.places.replace(places, []);
        let pages = places.iter().filter(|place| is_removed && !place.is_group());
        self.unused.extend(pages.flat_map(Place::messages));
        is_removed
    }

    /// The messages that are left once all groups but the last are deleted; `None` before that.
    pub(crate) fn remains(&self) -> Option<Vec<u64>> {
        let mut places = self.places.iter();
        let last = places.next().filter(|_| places.next().is_none())?;
        let for_forks = Some(self.for_forks).filter(|sequence| *sequence > 0);
        Some(last.messages().chain(for_forks).chain(self.unused.iter().copied()).collect())
    }
}
