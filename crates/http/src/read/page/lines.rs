//! Pages of whole lines (`whole-lines=true`), an extension. Workers read their batches this way.
//!
//! A writer may cut its text anywhere, so no message need end with a line. Such a page therefore
//! begins and ends inside messages.

use streamkeeper::server::PageReader;
use streamkeeper::{Page, ReadFrom};

use super::pieces::{self, PagePieces};
use crate::Problem;
use crate::read::render::Renderer;

/// Whether pages of this size are fitted to lines. A size of 1 asks for one message.
pub(super) fn apply_to(page_bytes: u64) -> bool {
    page_bytes > 1
}

/// Whether an ordinary page is also the page of whole lines.
pub(super) fn is_fitted(page: &Page, from: ReadFrom) -> bool {
    if !page.content_type.has_lines() {
        return true;
    }
    let begins_early = matches!(from, ReadFrom::At(at) if page.start.position() < at.position());
    let last = page.chunks.last().and_then(|shared| shared.chunk.batch.payload().last());
    !begins_early && (page.up_to_date || last == Some(&b'\n'))
}

/// Opens the page of whole lines.
pub(super) async fn open(
    renderer: &Renderer,
    mut reader: PageReader,
) -> Result<PagePieces, Problem> {
    let mut page = pieces::begin(&renderer.api, &mut reader).await?;
    let messages = reader.fit_to_lines(&mut page).await?;
    let (chunks, reservation) = pieces::read(renderer, &page, &mut reader).await?;
    let data = pieces::reserved(chunks, reservation);
    Ok(PagePieces::new(renderer, page, data, Some(reader)).cut_from(messages))
}
