//! Parses positions in a stream: an offset, `-1`, `now`, `@TIME`, `message:NUMBER`, or a number of
//! messages before one of them.

use serde::de::IgnoredAny;
use streamkeeper_client::{DataBatch, Metadata, ReadError, Stream, StreamOffset};

use super::items::is_json;
use crate::remote::explain::POSITIONS;
use crate::terminal::exit::Failure;

/// The query parameter for smaller pages, and the name of that extension.
pub(crate) const PAGE_SIZE: &str = "page-size";

/// The query parameter for the offsets that a server adds to messages of the State Protocol.
pub(crate) const MESSAGE_OFFSETS: &str = "message-offsets";

/// Digits of each half of an offset of Streamkeeper.
const HALF: usize = 16;

/// Resolves a position to its current offset. `flag` is the name of its flag, for errors.
pub(crate) async fn resolve(
    stream: &Stream,
    found: &Metadata,
    flag: &str,
    text: &str,
) -> Result<StreamOffset, Failure> {
    let is_time = text.starts_with('@');
    let is_numbered = text.starts_with("message:");
    let is_counted = text.contains('-') && !is_time && text != "-1";
    if text == "now" {
        return Ok(found.next_offset.clone());
    }
    if !found.has_extension("relative-offsets") {
        return if is_time || is_counted || is_numbered {
            Err(Failure::usage(format!("{flag} {text}: this server knows only offsets and now")))
        } else {
            Ok(text.into())
        };
    }
    let invalid = |error| match error {
        ReadError::InvalidOffset { .. } => Failure::usage(format!("{flag} {text}: {POSITIONS}")),
        error => Failure::from(error),
    };
    let one = stream.clone().with_parameter(PAGE_SIZE, "1");
    if is_counted {
        return counted_back(stream, found, text).await.map_err(invalid);
    }
    if is_time || is_numbered || text == "-1" {
        let first = one.read(text).await.map_err(invalid)?;
        if first.data.is_empty() {
            return Ok(first.next_offset);
        }
        let again = one.read(first.next_offset.back(1)).await?;
        return Ok(again.start_offset.unwrap_or(first.next_offset));
    }
    // A page counted back from the offset ends at the message of the offset, and returns its end in
    // the server's current format.
    match one.read(StreamOffset::from(text).back(1)).await {
        Ok(page) => {
            let surplus = distance(text, &page.next_offset).unwrap_or(0);
            Ok(earlier(&page.next_offset, surplus).unwrap_or(page.next_offset))
        }
        Err(ReadError::Gone { .. }) => Ok(text.into()),
        Err(error) => Err(invalid(error)),
    }
}

/// Resolves `OFFSET-COUNT`. If the messages do not fit into a page, it has only the newest, so
/// those of a JSON stream are counted.
async fn counted_back(
    stream: &Stream,
    found: &Metadata,
    text: &str,
) -> Result<StreamOffset, ReadError> {
    let count = text.rsplit_once('-').and_then(|(_, count)| count.parse().ok());
    let is_countable = is_json(&found.content_type) && !found.folded;
    let (mut from, mut left) =
        (StreamOffset::from(text), count.filter(|_| is_countable).unwrap_or(0_u32));
    loop {
        let page = stream.read(from).await?;
        let messages = page.items::<IgnoredAny>().map_or(0, |messages| messages.len());
        left = left.saturating_sub(u32::try_from(messages).unwrap_or(u32::MAX));
        let start = page.start_offset.unwrap_or(page.next_offset);
        if left == 0 || messages == 0 {
            return Ok(start);
        }
        from = start.back(left);
    }
}

/// Whether a position has the form of an offset of Streamkeeper.
pub(crate) fn is_offset(text: &str) -> bool {
    text.split('_').all(|half| half.len() == HALF && half.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The number in `now-5`.
pub(crate) fn before_now(text: &str) -> Option<usize> {
    text.strip_prefix("now-")?.parse().ok()
}

/// The offset at which the last lines begin. One append may have many lines, or a part of one, so
/// the offset can be within the data of an append.
pub(crate) async fn of_last_lines(stream: &Stream, lines: usize) -> Result<StreamOffset, Failure> {
    let (mut from, mut messages, mut ends) = (StreamOffset::last(1), 1_u32, 0);
    loop {
        let page = stream.read(from).await?;
        let line_ends = page.data.iter().enumerate().rev().filter(|(_, byte)| **byte == b'\n');
        // A last line without a line end counts, too.
        if ends == 0 && !page.data.is_empty() && !page.data.ends_with(b"\n") {
            ends += 1;
        }
        for (index, _) in line_ends {
            ends += 1;
            if ends > lines {
                let behind = page.data.len() - index - 1;
                let start = page.start_offset.unwrap_or_else(StreamOffset::beginning);
                return Ok(earlier(&page.next_offset, behind).unwrap_or(start));
            }
        }
        let Some(start) = page.start_offset else { return Ok(StreamOffset::beginning()) };
        if page.data.is_empty() {
            return Ok(start);
        }
        messages = messages.saturating_mul(8);
        from = start.back(messages);
    }
}

/// The position in bytes of an offset, if it has the form of Streamkeeper.
fn bytes(offset: &str) -> Option<usize> {
    let (incarnation, position) = offset.split_once('_')?;
    let is_half =
        |half: &str| half.len() == HALF && half.bytes().all(|digit| digit.is_ascii_digit());
    (is_half(incarnation) && is_half(position)).then(|| position.parse().ok())?
}

/// The offset some bytes before another one.
pub(crate) fn earlier(offset: &StreamOffset, by: usize) -> Option<StreamOffset> {
    let position = bytes(offset.as_str())?.checked_sub(by)?;
    let (incarnation, _) = offset.as_str().split_once('_')?;
    Some(format!("{incarnation}_{position:0HALF$}").into())
}

/// Bytes between two offsets.
pub(crate) fn distance(from: &str, to: &StreamOffset) -> Option<usize> {
    bytes(to.as_str())?.checked_sub(bytes(from)?)
}

/// Removes the data before an offset from the first batch of a text stream: a server begins with
/// the append that the offset is in.
pub(crate) fn without_beginning(mut batch: DataBatch, from: &str) -> DataBatch {
    if let Some(left) = distance(from, &batch.next_offset).filter(|left| *left < batch.data.len()) {
        batch.data = batch.data.slice(batch.data.len() - left..);
    }
    batch
}

/// Removes the data behind an offset from a batch of a text stream.
pub(crate) fn without_end(mut batch: DataBatch, end: &StreamOffset) -> Option<DataBatch> {
    let surplus = distance(end.as_str(), &batch.next_offset)?;
    batch.data = batch.data.slice(..batch.data.len().saturating_sub(surplus));
    batch.next_offset = end.clone();
    Some(batch)
}

/// Reads the messages between two offsets, when a page of `size` bytes extends beyond the second.
/// Smaller pages end at message boundaries.
pub(crate) async fn between(
    stream: &Stream,
    mut from: StreamOffset,
    end: &StreamOffset,
    mut size: usize,
) -> Result<Vec<DataBatch>, Failure> {
    let mut pages = Vec::new();
    while from != *end && size > 0 {
        let smaller = stream.clone().with_parameter(PAGE_SIZE, size.to_string());
        let page = smaller.read(from.clone()).await?;
        if page.next_offset <= *end && !page.data.is_empty() {
            from = page.next_offset.clone();
            pages.push(page);
        } else {
            // A page has at least one message, so the smallest page cannot be reduced.
            size = if size == 1 { 0 } else { size.div_ceil(4) };
        }
    }
    Ok(pages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_of_streamkeeper_count_bytes() {
        let end = StreamOffset::from("0901759858850485_0000000000000014");
        let start = earlier(&end, 10).expect("an offset");
        assert_eq!(start.as_str(), "0901759858850485_0000000000000004");
        assert_eq!(distance(start.as_str(), &end), Some(10));
        assert_eq!(earlier(&end, 15), None);
        for other in ["-1", "now", "12", "a_b", "1_2"] {
            assert_eq!(bytes(other), None, "{other}");
        }
        assert_eq!((before_now("now-5"), before_now("now")), (Some(5), None));
    }
}
