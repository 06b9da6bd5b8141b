//! GET with `epochs=true`, an extension: where the first half of a stream's offsets changes. With
//! that list, a reader can compute the offset of each message in a page.

use axum::response::Response;
use http::StatusCode;
use streamkeeper::StreamName;

use crate::{Api, Problem, header, response};

pub(super) async fn handle(api: &Api, name: &StreamName) -> Result<Response, Problem> {
    let stream = api.keeper.metadata(name).await?;
    let available = stream.earliest_offset..stream.next_offset;
    let ends = stream.epochs.ends().filter(|end| available.contains(end));
    let ends: Vec<String> = ends.map(|end| end.to_string()).collect();
    let mut response =
        response::json(StatusCode::OK, serde_json::to_vec(&ends).unwrap_or_default());
    let headers = response.headers_mut();
    headers.insert(header::STREAM_NEXT_OFFSET, header::offset(stream.next_offset));
    headers.insert(header::STREAM_INCARNATION, header::value(stream.id));
    Ok(response)
}
