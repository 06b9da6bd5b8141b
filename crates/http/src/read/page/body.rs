//! The response body of a large page. Clients detect if it is aborted: its length is known, or the
//! end of the JSON array or of the gzip format is missing.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use futures::stream::{self, BoxStream, StreamExt};
use http::Extensions;
use http_body::{Body as _, Frame, SizeHint};
use parking_lot::Mutex;

use super::gzip::Gzip;
use super::pieces::PagePieces;
use crate::fairness::budget::{Pacer, Work, attach_permit};

/// Preferred size of compressed frames. A system call costs as much as compressing a kilobyte.
const FRAME_BYTES: usize = 16 << 10;

/// A large page in the extensions of its response. Connections that support `sendfile` can use it
/// to copy less data.
///
/// Such a connection [takes](Self::take) the page and sends it instead of the response body, which
/// is then empty. Other connections ignore it and send the body as usual.
#[derive(Debug, Clone)]
pub struct FilePage(Arc<Mutex<Option<Box<PagePieces>>>>);

impl FilePage {
    /// Takes the page of a response with this body, of which nothing was sent yet. `None` if the
    /// page was already taken, or if its data is not in files.
    ///
    /// Also `None` if the length of the body is unknown or has changed, because a layer has
    /// modified it, for example by compression.
    pub fn take(&self, body: &Body) -> Option<PagePieces> {
        let length = body.size_hint().exact()?;
        let page = self.0.lock().take_if(|page| page.length == Some(length) && page.use_files());
        page.map(|page| *page)
    }
}

/// Returns the body of a page, and offers the same page to connections that can send files.
pub(super) fn offer(mut page: Box<PagePieces>, extensions: &mut Extensions) -> Body {
    let left = page.length;
    let frames = |page| {
        stream::try_unfold(page, |mut page: Box<PagePieces>| async move {
            Ok(page.next().await.transpose()?.map(|piece| (piece.data(), page)))
        })
    };
    if let Some(copy) = page.copy.take() {
        extensions.insert(copy);
    }
    if left.is_none() || page.rest.is_none() {
        return Body::new(PageBody { frames: frames(page).boxed(), left });
    }
    let offered = FilePage(Arc::new(Mutex::new(Some(page))));
    extensions.insert(offered.clone());
    let unless_taken = stream::iter(std::iter::from_fn(move || offered.0.lock().take()));
    Body::new(PageBody { frames: unless_taken.flat_map(frames).boxed(), left })
}

/// Returns the body of a page that is compressed at the speed at which it is sent.
pub(super) fn compressed(page: Box<PagePieces>, gzip: Gzip) -> Body {
    Body::from_stream(stream::try_unfold(Some((page, gzip, Pacer::default())), |rest| async move {
        let Some((mut page, mut gzip, mut pacer)) = rest else { return Ok(None) };
        while let Some(piece) = page.next_to_compress().await? {
            // Reserve twice the frame size, because the last piece takes a frame beyond that size.
            gzip.output.reserve(2 * FRAME_BYTES - gzip.output.len());
            let mut data = piece.data();
            while !data.is_empty() {
                pacer.spend(&page.renderer.api.budget, Work::Compress, gzip.push(&mut data)).await;
            }
            if page.must_read() {
                // Readers that wait for memory while they hold some could wait for each other.
                gzip.release();
            }
            if gzip.output.len() >= FRAME_BYTES {
                // The memory of the piece stays reserved until the client has received its frame.
                let frame = attach_permit(std::mem::take(&mut gzip.output).into(), Arc::new(piece));
                return Ok(Some((frame, Some((page, gzip, pacer)))));
            }
        }
        Ok::<_, axum::Error>(Some((gzip.finish(), None)))
    }))
}

/// Frames whose total length may be known.
struct PageBody {
    frames: BoxStream<'static, Result<Bytes, axum::Error>>,
    left: Option<u64>,
}

impl http_body::Body for PageBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let data = ready!(self.frames.poll_next_unpin(context)?);
        self.left = data.as_ref().map_or(Some(0), |data| Some(self.left? - data.len() as u64));
        Poll::Ready(data.map(|data| Ok(Frame::data(data))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map_or_else(SizeHint::default, SizeHint::with_exact)
    }
}
