//! The list of `Stream-Erase`: a refused list erases nothing, and an accepted one erases exactly
//! the messages of its items.

use std::collections::BTreeSet;

use http::Request;
use serde_json::{Value, json};

use crate::service::{MESSAGES, message, with_service};

pub(crate) fn erase(list: &[u8]) {
    let Some(erased) = erased_by(list) else { return };
    let mut by_items = BTreeSet::new();
    for item in list.split(|byte| *byte == b',') {
        let numbers = erased_by(item).expect("each item is accepted alone");
        let known = std::str::from_utf8(item).ok().and_then(|item| named(item.trim()));
        assert!(known.is_none_or(|known| numbers == known), "{numbers:?}");
        by_items.extend(numbers);
    }
    assert_eq!(erased, by_items);
}

/// The messages of an item that has only numbers; `None` for other forms.
fn named(item: &str) -> Option<BTreeSet<usize>> {
    let position = |text: &str| match text.strip_prefix("now-") {
        Some(count) => Some(MESSAGES.saturating_sub(count.parse().ok()?)),
        None => Some(MESSAGES.min(text.strip_prefix("message:")?.parse().ok()?)),
    };
    match item.split_once("..") {
        Some((from, until)) => Some((position(from)?..position(until)?).collect()),
        None => Some([position(item)?].into()),
    }
}

/// The numbers of the messages that a list erases; `None` if it is refused.
fn erased_by(list: &[u8]) -> Option<BTreeSet<usize>> {
    let mut erased = None;
    with_service(async |service| {
        let patch = Request::patch("/s/a").header("stream-erase", list);
        let Some((status, report)) = service.send(patch).await else { return };
        let left: Value = serde_json::from_str(&service.get("a").await.unwrap().1).unwrap();
        assert_eq!(left.as_array().unwrap().len(), MESSAGES);
        let blanks = BTreeSet::from_iter((0..MESSAGES).filter(|n| left[n] != message(*n)));
        assert!(blanks.iter().all(|number| left[number].is_null()), "{left}");
        if status.is_success() {
            let counted = json!({ "messages": blanks.len(), "bytes": 10 * blanks.len() });
            assert_eq!(serde_json::from_str::<Value>(&report).unwrap(), counted);
            erased = Some(blanks);
        } else {
            assert!(blanks.is_empty(), "refused, but erased: {left}");
        }
    });
    erased
}
