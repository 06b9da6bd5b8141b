//! Merges the events of several nodes of a cluster, each of which follows the streams that it has.

use std::convert::Infallible;

use axum::body::{Body, BodyDataStream};
use axum::response::Response;
use bytes::Bytes;
use futures::stream::{self, BoxStream, FuturesUnordered, StreamExt};
use http::StatusCode;

use super::event::{Deleted, Event};
use super::event_id::{MAX_POSITIONS, Positions, check_count};
use crate::Problem;
use crate::fairness::budget::SMALL_BYTES;

/// Number of bytes that are held back from a piece of an event, because its ending may begin in
/// them.
const HELD_BYTES: usize = 32;

/// A comment, an event, or a part of a large event.
struct Piece {
    node: usize,
    text: Bytes,
    /// Whether the next piece of the node belongs to the same event.
    continues: bool,
}

/// The positions of the reader on one node, and whether it is up to date there.
type Progress = (Positions, bool);

/// Merges responses to the same request. The result ends when one of them ends.
///
/// # Errors
///
/// The nodes have too many streams together.
pub(crate) async fn merge(responses: Vec<Response>) -> Result<Response, Problem> {
    let mut head = None;
    let mut nodes = Vec::new();
    let mut progress = Vec::new();
    // An id is valid only with the positions of all nodes, so their first events become one.
    let mut comments = Bytes::new();
    let mut first = Event::default();
    let mut notices = Vec::new();
    for (index, response) in responses.into_iter().enumerate() {
        if response.status() != StatusCode::OK {
            // A node that needs no connection has all streams.
            return Ok(response);
        }
        let (parts, body) = response.into_parts();
        let mut events = split(index, body);
        let event = loop {
            let text = events.next().await.ok_or_else(Problem::node_lost)?.text;
            match Event::decode(&text) {
                Some(event) => break event,
                None => comments = text,
            }
        };
        head.get_or_insert(parts);
        first.push(&[&event.updates]);
        notices.push(event.deleted);
        progress.push((event.positions, event.is_up_to_date));
        nodes.push(events);
    }
    let head = head.ok_or_else(Problem::no_owner)?;
    // A node counts the streams of the others as deleted.
    first.deleted = notices
        .into_iter()
        .reduce(|all, one| {
            let (all, one) = all.zip(one)?;
            let count = (all.count + one.count).checked_sub(all.of).filter(|count| *count > 0)?;
            Some(Deleted { count, of: all.of, except: [all.except, one.except].concat() })
        })
        .flatten();
    set_progress(&mut first, &progress);
    check_count(first.positions.streams().count(), MAX_POSITIONS, "unfinished streams")?;
    let rest = interleave(nodes).map(move |Piece { node, text, continues }| {
        let ending = if continues { None } else { Event::split_ending(&text) };
        let Some((before, mut event)) = ending else { return text };
        progress[node] = (std::mem::take(&mut event.positions), event.is_up_to_date);
        set_progress(&mut event, &progress);
        [before, event.ending().as_bytes()].concat().into()
    });
    let events = stream::iter([[comments, first.encode()].concat().into()]).chain(rest);
    Ok(Response::from_parts(head, Body::from_stream(events.map(Ok::<Bytes, Infallible>))))
}

fn set_progress(event: &mut Event, nodes: &[Progress]) {
    event.is_up_to_date = nodes.iter().all(|(_, is_up_to_date)| *is_up_to_date);
    nodes.iter().for_each(|(positions, _)| event.positions.merge(positions));
}

/// Passes on the events of all nodes, each without interruption. Ends when one node ends.
fn interleave(nodes: Vec<BoxStream<'static, Piece>>) -> BoxStream<'static, Piece> {
    let waiting = FuturesUnordered::from_iter(nodes.into_iter().map(StreamExt::into_future));
    let pieces = stream::unfold((waiting, None), |(mut waiting, sending)| async move {
        let (piece, node) = match sending {
            Some(node) => StreamExt::into_future(node).await,
            None => waiting.next().await?,
        };
        let piece: Piece = piece?;
        if piece.continues {
            return Some((piece, (waiting, Some(node))));
        }
        waiting.push(node.into_future());
        Some((piece, (waiting, None)))
    });
    pieces.boxed()
}

/// Splits a body into events and comments, each with the empty line after it. Large events after
/// the first one are split further, so that no reader has its own copy of a large message.
fn split(node: usize, body: Body) -> BoxStream<'static, Piece> {
    let splitter = Splitter {
        body: body.into_data_stream(),
        frame: Bytes::new(),
        received: Vec::new(),
        has_event: false,
    };
    let pieces = stream::unfold(splitter, move |mut splitter| async move {
        let (text, continues) = splitter.next().await?;
        Some((Piece { node, text, continues }, splitter))
    });
    pieces.boxed()
}

struct Splitter {
    body: BodyDataStream,
    /// The rest of the last frame of the body.
    frame: Bytes,
    received: Vec<u8>,
    /// Whether the first event has ended.
    has_event: bool,
}

impl Splitter {
    /// Returns the next text, and whether its event continues.
    async fn next(&mut self) -> Option<(Bytes, bool)> {
        let has_id = |text: &[u8]| find(text, b"\nid:").is_some();
        let mut searched = 0;
        loop {
            let length = self.received.len();
            if let Some(end) = find(&self.received[searched..], b"\n\n") {
                let text = self.take(searched + end + 2);
                self.has_event = self.has_event || has_id(&text);
                return Some((text, false));
            }
            if self.has_event && length as u64 > SMALL_BYTES && !has_id(&self.received) {
                return Some((self.take(length - HELD_BYTES), true));
            }
            searched = length.saturating_sub(1);
            if self.frame.is_empty() {
                self.frame = self.body.next().await?.ok()?;
            }
            let part = self.frame.len().min(SMALL_BYTES as usize);
            self.received.extend_from_slice(&self.frame[..part]);
            // Unlike `advance`, this releases the memory of a frame at its end.
            self.frame = self.frame.slice(part..);
        }
    }

    fn take(&mut self, length: usize) -> Bytes {
        let rest = self.received.split_off(length);
        std::mem::replace(&mut self.received, rest).into()
    }
}

/// The index of the first occurrence of a pattern.
fn find(text: &[u8], pattern: &[u8]) -> Option<usize> {
    // The search for one byte is much faster, and a large message has no line break.
    if !text.contains(&pattern[0]) {
        return None;
    }
    text.windows(pattern.len()).position(|it| it == pattern)
}

#[cfg(test)]
mod tests {
    use streamkeeper::StreamId;
    use uuid::Uuid;

    use super::super::event_id::Position;
    use super::*;

    fn id(positions: &[(u128, u64)]) -> String {
        let mut all = Positions::default();
        for (stream, position) in positions {
            let id = StreamId::new(Uuid::from_u128(*stream));
            all.insert(id, Position::new(id, *position, false));
        }
        all.encode()
    }

    fn event(updates: &str, is_up_to_date: bool, positions: &[(u128, u64)]) -> String {
        let id = id(positions);
        format!("data:{{\"updates\":[{updates}],\"upToDate\":{is_up_to_date}}}\nid:{id}\n\n")
    }

    #[tokio::test]
    async fn each_event_has_the_positions_on_all_nodes() {
        let one =
            [event("1", true, &[(1, 1)]), ": comment\n\n".into(), event("3", true, &[(1, 9)])];
        let two = [event("2", false, &[(2, 2)])];
        // The second node stays connected. Its first event arrives in pieces.
        let (begin, end) = two[0].split_at(9);
        let pieces = [begin, end].map(|piece| Ok::<_, Infallible>(piece.to_owned()));
        let two = stream::iter(pieces).chain(stream::pending());
        let responses =
            vec![Response::new(Body::from(one.concat())), Response::new(Body::from_stream(two))];
        let merged = merge(responses).await.unwrap();
        let text = axum::body::to_bytes(merged.into_body(), usize::MAX).await.unwrap();
        let expected = [
            event("1,\ndata:2", false, &[(1, 1), (2, 2)]),
            ": comment\n\n".to_owned(),
            event("3", false, &[(1, 9), (2, 2)]),
        ];
        assert_eq!(std::str::from_utf8(&text).unwrap(), expected.concat());
    }

    #[tokio::test]
    async fn a_large_event_passes_in_pieces_that_no_other_event_interrupts() {
        // The ending begins at each place near the end of a piece.
        for size in (0..80).step_by(3).map(|less| 2 * SMALL_BYTES as usize - less) {
            let large = format!("\"{}\"", "x".repeat(size));
            let response = |node: u128, updates: &str| {
                let events = [event("", true, &[(node, 0)]), event(updates, false, &[(node, 5)])];
                let events = stream::iter(events.map(Ok::<_, Infallible>));
                Response::new(Body::from_stream(events.chain(stream::pending())))
            };
            let merged = merge(vec![response(1, &large), response(2, "2")]).await.unwrap();
            let expected = [
                event("", true, &[(1, 0), (2, 0)]),
                event(&large, false, &[(1, 5), (2, 0)]),
                event("2", false, &[(1, 5), (2, 5)]),
            ];
            let expected = expected.concat().into_bytes();
            let mut pieces = merged.into_body().into_data_stream();
            let mut text = Vec::new();
            while text.len() < expected.len() {
                text.extend(pieces.next().await.unwrap().unwrap());
            }
            assert!(text == expected, "{size}");
        }
    }

    #[tokio::test]
    async fn all_nodes_share_the_limit_of_streams() {
        let streams =
            |from: u128| (from..from + 3000).map(|stream| (stream, 1)).collect::<Vec<_>>();
        let part = |from| Response::new(Body::from(event("", true, &streams(from))));
        assert!(merge(vec![part(1)]).await.is_ok());
        let refused = merge(vec![part(1), part(3001)]).await.unwrap_err();
        assert_eq!(refused.code(), "too_many_streams");
    }
}
