//! Erasing, for backends that have an [`Eraser`](crate::Eraser).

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

    eraser.erase(writer.id, vec![3..4, 11..15]).await.expect("the messages are erased");
    writer.append("five").await;
    let text = writer.text(0, ALL, ALL).await.replace('\0', " ");
    assert_eq!(text, "one   three    five");
    assert_eq!(other.text(0, ALL, ALL).await, "onetwothreefour");
    writer.assert_loads().await;
    assert!(eraser.revision().is_stable() && eraser.revision() != before);
    assert_eq!(eraser.erase(fresh_id(), Vec::new()).await, Err(StorageError::NotFound));
}
