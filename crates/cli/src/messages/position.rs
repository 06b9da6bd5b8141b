//! Parses positions in a stream: an offset, `-1`, `now`, `@TIME`, `message:NUMBER`, or a number of
//! messages before one of them.

use serde_json::value::RawValue;
use streamkeeper_client::{DataBatch, Metadata, ReadError, Stream, StreamOffset};

use super::conditions::Conditions;
use super::items::is_json;
use super::offsets::{distance, earlier};
use crate::remote::explain::invalid_position;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// The query parameter for smaller pages, and the name of that extension.
pub(crate) const PAGE_SIZE: &str = "page-size";

/// The query parameter for the offsets that a server adds to messages of the State Protocol.
pub(crate) const MESSAGE_OFFSETS: &str = "message-offsets";

/// The extension by which a server counts messages backwards. Streamkeeper has it.
pub(crate) const RELATIVE_OFFSETS: &str = "relative-offsets";

/// Most messages in the first request for lines, because one message may have all of them.
const FIRST_MESSAGES: usize = 16;

/// The things that are counted back from a position.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Unit<'a> {
    /// Lines. One message may have many lines, or a part of one.
    Lines,
    /// The messages of a JSON stream; with conditions, those that meet them.
    Values(Option<&'a Conditions>),
}

/// Parses a position at which data ends. A time resolves to an earlier offset, which is safe only
/// for a start.
pub(crate) fn parse_end(text: &str) -> Result<String, &'static str> {
    if text.starts_with('@') {
        return Err(
            "a time is not exact, so messages before it would be missing. Use an offset, or \
             message:N to end before the message with the number N",
        );
    }
    Ok(text.to_owned())
}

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
    if !found.has_extension(RELATIVE_OFFSETS) {
        return if is_time || is_counted || is_numbered {
            Err(Failure::usage(format!("{flag} {text}: this server supports only offsets and now")))
        } else {
            Ok(text.into())
        };
    }
    let invalid = |error| match error {
        ReadError::InvalidOffset { detail, .. } => invalid_position(flag, text, &detail),
        error => Failure::from(error),
    };
    let one = stream.clone().with_parameter(PAGE_SIZE, "1");
    if is_counted {
        // If the messages do not fit into a page, it has only the newest, so they are counted.
        let counted =
            text.rsplit_once('-').and_then(|(end, count)| Some((end, count.parse::<u32>().ok()?)));
        let start = match counted.filter(|_| is_json(&found.content_type) && !found.folded) {
            Some((end, count)) => {
                search(stream, end.into(), count as usize, Unit::Values(None), |_| true).await
            }
            None => {
                stream.read(text).await.map(|page| page.start_offset.unwrap_or(page.next_offset))
            }
        };
        return start.map_err(invalid);
    }
    if is_time || is_numbered || text == "-1" {
        let first = one.read(text).await.map_err(invalid)?;
        if first.data.is_empty() {
            return Ok(first.next_offset);
        }
        let again = one.read(first.next_offset.back(1)).await?;
        if again.data.len() < first.data.len() && !found.folded {
            return Err(page_size_dropped(stream));
        }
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

/// The number in `now-5`.
pub(crate) fn before_now(text: &str) -> Option<usize> {
    text.strip_prefix("now-")?.parse().ok()
}

/// The offset at which the last lines or messages of a stream begin; see [`search`].
pub(crate) async fn of_last(
    stream: &Stream,
    count: usize,
    unit: Unit<'_>,
) -> Result<StreamOffset, Failure> {
    Ok(search(stream, StreamOffset::now(), count, unit, |_| true).await?)
}

/// Reads backwards from `start` until it has passed `count` lines or messages, and returns the
/// offset at which they begin. For lines that can be within a message; for conditions it is the
/// start of a page, which may have further matches.
///
/// `visit` gets each page that has a part of them, the newest first, and says whether to continue.
pub(crate) async fn search(
    stream: &Stream,
    mut start: StreamOffset,
    count: usize,
    unit: Unit<'_>,
    mut visit: impl FnMut(&DataBatch) -> bool,
) -> Result<StreamOffset, ReadError> {
    let mut left = count;
    let mut is_newest = true;
    let mut messages = if matches!(unit, Unit::Lines) {
        count.saturating_add(1).min(FIRST_MESSAGES)
    } else {
        count
    };
    loop {
        let mut page = stream.read(start.back(u32::try_from(messages).unwrap_or(u32::MAX))).await?;
        if page.start_offset.is_none() && !page.data.is_empty() {
            // A proxy has dropped the header, so no earlier page can follow this one.
            page = stream.read(start.back(u32::MAX)).await?;
        }
        let is_oldest =
            page.start_offset.as_ref().is_none_or(|new| *new == start || *new == page.next_offset);
        start = page.start_offset.clone().unwrap_or_else(StreamOffset::beginning);
        let found = if let Unit::Values(conditions) = unit {
            let values: Vec<&RawValue> = serde_json::from_slice(&page.data).unwrap_or_default();
            values.iter().filter(|value| conditions.is_none_or(|all| all.hold(value.get()))).count()
        } else {
            // The lines begin behind one more line end than they have.
            if std::mem::take(&mut is_newest) {
                left = left.saturating_add(page.data.ends_with(b"\n").into()).max(1);
            }
            let ends = page.data.iter().rev().enumerate().filter(|(_, byte)| **byte == b'\n');
            let first = ends.clone().nth(left - 1);
            start =
                first.and_then(|(behind, _)| earlier(&page.next_offset, behind)).unwrap_or(start);
            ends.count()
        };
        left = left.saturating_sub(found);
        let has_part = found > 0 || matches!(unit, Unit::Lines);
        if has_part && !visit(&page) || left == 0 || is_oldest {
            return Ok(start);
        }
        messages =
            if matches!(unit, Unit::Values(None)) { left } else { messages.saturating_mul(8) };
    }
}

/// Removes the data before an offset from the first batch of a text stream: a server begins with
/// the append that the offset is in.
pub(crate) async fn without_beginning(
    stream: &Stream,
    mut batch: DataBatch,
    from: &StreamOffset,
) -> Result<DataBatch, Failure> {
    let left = distance(from.as_str(), &batch.next_offset);
    let before = left.map_or(0, |left| batch.data.len().saturating_sub(left));
    if before == 1 {
        // A read also begins one byte early after the loss of that byte. Counting back refuses that.
        stream.read(from.back(0)).await?;
    }
    batch.data = batch.data.slice(before..);
    Ok(batch)
}

/// The part of a batch that lies before `end`, for a batch that extends beyond it. `from` is the
/// offset at which the batch was requested.
pub(crate) async fn before(
    stream: &Stream,
    found: &Metadata,
    from: StreamOffset,
    end: &StreamOffset,
    mut batch: DataBatch,
) -> Result<Vec<DataBatch>, Failure> {
    if batch.data.is_empty() {
        return Ok(Vec::new());
    }
    if !found.has_extension(PAGE_SIZE) {
        note("this server sends whole pages only, so the output may include data after --until");
        return Ok(vec![batch]);
    }
    if !is_json(&found.content_type)
        && let Some(surplus) = distance(end.as_str(), &batch.next_offset)
    {
        batch.data.truncate(batch.data.len().saturating_sub(surplus));
        batch.next_offset = end.clone();
        return Ok(vec![batch]);
    }
    // Smaller pages end at message boundaries.
    let mut from = batch.start_offset.unwrap_or(from);
    let mut pages = Vec::new();
    let mut size = distance(from.as_str(), end).unwrap_or(batch.data.len().div_ceil(4));
    while from != *end && size > 0 {
        let smaller = stream.clone().with_parameter(PAGE_SIZE, size.to_string());
        let page = smaller.read(from.clone()).await?;
        if page.next_offset <= *end && !page.data.is_empty() {
            from = page.next_offset.clone();
            pages.push(page);
        } else if size == 1 && !found.folded && has_several_values(&page) {
            return Err(page_size_dropped(stream));
        } else {
            // A page has at least one message, so the smallest page cannot be reduced.
            size = if size == 1 { 0 } else { size.div_ceil(4) };
        }
    }
    Ok(pages)
}

fn has_several_values(page: &DataBatch) -> bool {
    serde_json::from_slice::<Vec<&RawValue>>(&page.data).is_ok_and(|values| values.len() > 1)
}

/// The server has sent several messages instead of one, so their offsets are unknown.
fn page_size_dropped(stream: &Stream) -> Failure {
    let what = "the page is larger than requested. A proxy may have dropped the query";
    Failure::general(format!("{}: {what} parameter {PAGE_SIZE}", stream.url()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_before_now_is_parsed() {
        assert_eq!((before_now("now-5"), before_now("now")), (Some(5), None));
    }
}
