//! Checks that messages can be selected, and finds the offset of each selected one.

use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use http::StatusCode;
use streamkeeper_client::{DataBatch, Follow, Metadata, ReadError, Stream, StreamOffset};

use super::items::is_json;
use super::offsets;
use super::position::PAGE_SIZE;
use crate::terminal::exit::Failure;

/// Refuses a stream whose messages have no members. `flag` needs them.
pub(crate) fn require_json(flag: &str, stream: &Stream, found: &Metadata) -> Result<(), Failure> {
    if is_json(&found.content_type) {
        Ok(())
    } else {
        Err(Failure::usage(format!(
            "{flag} needs a stream of application/json, and {} is {}",
            stream.url(),
            found.content_type
        )))
    }
}

/// Refuses a server that does not fold tables. It ignores the parameter, even with a wrong value.
pub(crate) async fn require_fold(stream: &Stream) -> Result<(), Failure> {
    match stream.clone().with_parameter("fold", "?").read(StreamOffset::now()).await {
        Err(ReadError::Request(error)) if error.status() == Some(StatusCode::BAD_REQUEST) => Ok(()),
        Err(error) => Err(error.into()),
        Ok(_) => Err(Failure::general(format!(
            "{}: this server does not support --fold. Without it, every change is printed.",
            stream.url()
        ))),
    }
}

/// Replaces batches with selected messages by the whole pages that contain them, in which the
/// offset of each message can be counted. `from` is the offset at which the first batch begins.
pub(crate) fn in_whole_pages(
    selected: Follow,
    whole: Stream,
    from: StreamOffset,
) -> BoxStream<'static, Result<DataBatch, ReadError>> {
    let pages = WholePages { selected, whole, position: from, part: None };
    let pages = stream::try_unfold(pages, |mut pages| async {
        Ok(pages.next().await?.map(|page| (page, pages)))
    });
    pages.boxed()
}

struct WholePages {
    selected: Follow,
    whole: Stream,
    /// The end of the last page.
    position: StreamOffset,
    /// A batch whose whole pages are not read to their end.
    part: Option<DataBatch>,
}

impl WholePages {
    async fn next(&mut self) -> Result<Option<DataBatch>, ReadError> {
        loop {
            let part = match self.part.take() {
                Some(part) => Some(part),
                None => self.selected.try_next().await?,
            };
            let Some(part) = part else { return Ok(None) };
            let length = offsets::distance(self.position.as_str(), &part.next_offset);
            let Some(length) = length.filter(|length| *length > 0 && !part.data.is_empty()) else {
                self.position = part.next_offset.clone();
                return Ok(Some(part));
            };
            let whole = self.whole.clone().with_parameter(PAGE_SIZE, length.to_string());
            let mut page = match whole.read(self.position.clone()).await {
                // The reader of the selected messages has skipped these, too.
                Err(ReadError::Gone { earliest, .. }) if earliest <= part.next_offset => {
                    self.position = earliest;
                    self.part = Some(part);
                    continue;
                }
                page => page?,
            };
            self.position = page.next_offset.clone();
            let is_last = page.next_offset >= part.next_offset;
            page.up_to_date = is_last && part.up_to_date;
            page.closed = is_last && part.closed;
            self.part = (!is_last).then_some(part);
            return Ok(Some(page));
        }
    }
}
