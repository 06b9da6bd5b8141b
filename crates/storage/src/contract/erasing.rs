//! Erasing, for backends that have an [`Eraser`](crate::Eraser).

use streamkeeper_protocol::stream::Record;

use super::writer::{ALL, Writer, fresh_id};
use crate::{Storage, StorageError};

/// Erased messages keep their positions and lengths, others do not change, and the revision does.
pub async fn erasing_changes_only_the_given_messages(storage: &impl Storage) {
    let Some(eraser) = storage.eraser() else { return };
    let mut writer = Writer::created(storage, "erased").await;
    let mut other = Writer::created(storage, "other").await;
    for message in ["one", "two", "three", "four"] {
        writer.append(message).await;
        other.append(message).await;
    }
    assert_eq!(writer.text(0, ALL, ALL).await, "onetwothreefour");
    let before = eraser.revision();

    eraser.erase(writer.id, vec![3..4, 11..15], Vec::new()).await.expect("the messages are erased");
    writer.append("five").await;
    let text = writer.text(0, ALL, ALL).await.replace('\0', " ");
    assert_eq!(text, "one   three    five");
    assert_eq!(other.text(0, ALL, ALL).await, "onetwothreefour");
    writer.assert_loads().await;
    assert!(eraser.revision().is_stable() && eraser.revision() != before);
    assert_eq!(eraser.erase(fresh_id(), Vec::new(), Vec::new()).await, Err(StorageError::NotFound));
}

/// A deleted stream that is kept for a fork can be erased by its id.
pub async fn a_soft_deleted_stream_can_be_erased(storage: &impl Storage) {
    let Some(eraser) = storage.eraser() else { return };
    let mut writer = Writer::created(storage, "source").await;
    for message in ["one", "two", "three"] {
        writer.append(message).await;
    }
    writer.write(Record::ForkAdded { fork: fresh_id(), keeps: 0 }).await;
    writer.write(Record::SoftDeleted).await;

    eraser.erase(writer.id, vec![0..1, 6..11], Vec::new()).await.expect("the messages are erased");
    assert_eq!(writer.text(0, ALL, ALL).await.replace('\0', " "), "   two     ");
    writer.assert_loads().await;
}

/// Erasing the earlier incarnations of a name leaves the current one, also if it is soft-deleted.
pub async fn erasing_ended_streams_changes_no_other(storage: &impl Storage) {
    let Some(eraser) = storage.eraser() else { return };
    let mut ended = Writer::created(storage, "reused").await;
    ended.append("old").await;
    ended.write(Record::Deleted).await;
    let mut writer = Writer::created(storage, "reused").await;
    writer.append("new").await;
    for record in [Record::ForkAdded { fork: fresh_id(), keeps: 0 }, Record::SoftDeleted] {
        writer.write(record).await;
        eraser.erase_ended(&writer.name).await.expect("the call succeeds");
        if eraser.supports_prefixes() {
            eraser.erase_ended_below("", &|_| {}).await.expect("the call succeeds");
        }
        assert_eq!(writer.text(0, ALL, ALL).await, "new");
        writer.assert_loads().await;
    }
}
