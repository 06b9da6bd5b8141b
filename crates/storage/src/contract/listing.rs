//! Listings: all names, sorted and in pages; streams that time can change.

use std::num::NonZeroU64;

use streamkeeper_protocol::stream::{Expiry, Record, Retention};
use streamkeeper_protocol::{StreamName, Ttl};

use super::writer::Writer;
use crate::{Storage, StreamSize};

/// Streams that time can change are listed in pages. The list may contain others, too.
pub async fn scheduled_streams_are_listed(storage: &impl Storage) {
    for name in ["b", "d", "f"] {
        Writer::created(storage, name).await;
    }
    let ttl = Ttl::new(60).map(Expiry::Ttl).expect("a TTL");
    let retention = Retention { max_messages: NonZeroU64::new(1), ..Default::default() };
    for name in ["a", "c", "e"] {
        let mut writer = Writer::new(storage, name);
        let mut record = writer.creation(None, None);
        if let Record::Created { config, .. } = &mut record {
            match name {
                "c" => config.expiry = ttl,
                _ => config.retention = retention,
            }
        }
        writer.write(record).await;
        writer.assert_loads().await;
    }
    let mut seen = Vec::new();
    let mut after = None;
    loop {
        let page = storage.scheduled(after.as_ref(), 2).await.expect("a list");
        assert!(page.len() <= 2);
        let Some(last) = page.last() else { break };
        after = Some(last.clone());
        seen.extend(page.iter().map(|name| name.as_str().to_owned()));
    }
    assert!(seen.is_sorted());
    for name in ["a", "c", "e"] {
        assert!(seen.iter().any(|held| held == name), "{name} is not among {seen:?}");
    }
    for name in ["a", "c", "e", "missing"] {
        let name = StreamName::new(name).expect("a name");
        assert!(!storage.is_unscheduled(&name), "{name} needs a look");
    }
}

/// Names are listed sorted, by prefix, in pages.
pub async fn names_are_listed_sorted_in_pages(storage: &impl Storage) {
    for name in ["b/2", "a", "b/1", "b", "b/3", "c"] {
        Writer::created(storage, name).await;
    }
    let names = |prefix: &'static str, after: Option<&'static str>, limit| async move {
        let after = after.map(|name| StreamName::new(name).expect("a name"));
        let page = storage.list(prefix, after.as_ref(), limit).await.expect("a list");
        page.iter().map(|name| name.as_str().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(names("", None, 100).await, ["a", "b", "b/1", "b/2", "b/3", "c"]);
    assert_eq!(names("b/", None, 2).await, ["b/1", "b/2"]);
    assert_eq!(names("b/", Some("b/2"), 2).await, ["b/3"]);
    assert!(names("b/", Some("b/3"), 2).await.is_empty());
}

/// Sizes are listed sorted, by prefix, in pages. They do not include trimmed messages.
pub async fn sizes_are_listed_like_names(storage: &impl Storage) {
    for name in ["a", "b/empty", "c"] {
        Writer::created(storage, name).await;
    }
    let mut trimmed = Writer::created(storage, "b/trimmed").await;
    for message in ["one", "two", "three"] {
        trimmed.append(message).await;
    }
    trimmed.write(Record::Truncated { before: 3, messages: 1 }).await;
    let first = storage.sizes("b/", None, 1).await.expect("a list");
    let empty = StreamName::new("b/empty").expect("a name");
    assert_eq!(first, [(empty.clone(), StreamSize::default())]);
    let rest = storage.sizes("b/", Some(&empty), 9).await.expect("a list");
    assert_eq!(rest, [(trimmed.name, StreamSize { messages: 2, bytes: 8 })]);
}
