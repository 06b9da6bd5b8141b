//! Listens to the announcements of other owners.

use std::sync::Arc;

use futures::StreamExt;

use super::Node;
use crate::format::TERM_HEADER;
use crate::format::names::parse_subject;
use crate::nats::answer::number;
use crate::streams::Streams;
use crate::write::inspect::Announcement;
use crate::write::publish::OWNER_HEADER;

/// Detects new owners immediately, and not only with the next write. This is only a hint: a write
/// is the reliable test.
pub(super) async fn listen(node: Arc<Node>) {
    let Streams { source, .. } = &*node.streams;
    let Ok(mut owners) = source.link.client.subscribe(source.names.owners()).await else {
        return std::future::pending().await;
    };
    while let Some(message) = owners.next().await {
        let Some((shard, None)) = parse_subject(&message.subject) else { continue };
        let Some(slot) = node.shards.get(shard as usize) else { continue };
        let headers = message.headers.unwrap_or_default();
        let sequence = number(&headers, "Nats-Sequence").unwrap_or(0);
        let term = number(&headers, TERM_HEADER).unwrap_or(sequence);
        let token = headers.get(OWNER_HEADER).map_or_default(ToString::to_string);
        // A takeover that is under way looks at it when it has listed the streams.
        *slot.heard.lock() = Announcement { sequence, term, token };
        slot.yield_to_successor();
    }
}
