//! The cursors of subscriptions after a restore that may have lost data.

use streamkeeper_protocol::stream::Incarnation;
use streamkeeper_protocol::subscription::Description;

use super::Subscriptions;

impl Subscriptions {
    /// Gives cursors in restored data the offsets that they had before the restore. The tracker
    /// knows only the epoch of the restore, which is valid, too, so it stays if a stream fails.
    pub(super) async fn with_own_epochs(&self, mut description: Description) -> Description {
        let storage = &self.system.runtime.storage;
        let Some(restore) = storage.last_restore() else { return description };
        for link in &mut description.links {
            let Ok(Some(mut state)) = storage.load_without_producers(&link.path).await else {
                continue;
            };
            state.note_restore(restore);
            let stream = state.incarnation();
            let position = link.acked_offset.position();
            if stream.has(link.acked_offset) && stream.branch(position) == state.id {
                link.acked_offset = Incarnation { id: state.id, lineage: &[] }.offset(position);
            }
        }
        description
    }
}
