//! HEAD: the metadata of a stream (section 5.5).

use axum::response::Response;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use streamkeeper::{Expiry, Offset, ReadError, StreamName};

use crate::read::numbered::{STREAM_EARLIEST_MESSAGE, STREAM_NEXT_MESSAGE};
use crate::request::read_query::parameter;
use crate::response::Caching;
use crate::{Api, Problem, header, response};

pub(crate) async fn handle(api: &Api, name: &StreamName, query: &str) -> Result<Response, Problem> {
    let metadata = api.keeper.metadata(name).await?;
    let mut response = response::head(StatusCode::OK);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, header::content_type(&metadata.content_type));
    headers.insert(CACHE_CONTROL, Caching::NoStore.header());
    headers.insert(header::STREAM_NEXT_OFFSET, header::offset(metadata.next_offset));
    headers.insert(header::STREAM_INCARNATION, header::value(metadata.id));
    match metadata.expiry {
        Expiry::Never => {}
        Expiry::Ttl(ttl) => {
            headers.insert(header::STREAM_TTL, header::value(ttl));
        }
        Expiry::At(at) => {
            headers.insert(header::STREAM_EXPIRES_AT, header::value(at.to_rfc3339()));
        }
    }
    response::limits(headers, &metadata);
    response::metadata(headers, &metadata);
    if let Some(count) = metadata.message_count {
        match api.keeper.message_number(name, metadata.next_offset).await {
            Ok(next) => {
                headers.insert(STREAM_NEXT_MESSAGE, header::value(next));
                if count < next {
                    headers.insert(STREAM_EARLIEST_MESSAGE, header::value(next - count));
                }
            }
            // Newer messages were appended and dropped meanwhile, so the numbers are outdated.
            Err(ReadError::Trimmed(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    // The holder of a signed URL with a filter may not know how much others write.
    if query.split('&').filter_map(parameter).any(|(name, _)| name == "where") {
        headers.remove(header::STREAM_MESSAGE_COUNT);
        headers.remove(header::STREAM_BYTES);
        headers.remove(STREAM_NEXT_MESSAGE);
        headers.remove(STREAM_EARLIEST_MESSAGE);
    }
    if metadata.earliest_offset != Offset::ZERO {
        headers.insert(header::STREAM_EARLIEST_OFFSET, header::offset(metadata.earliest_offset));
    }
    if metadata.fork_count > 0 {
        headers.insert(header::STREAM_FORK_COUNT, header::value(metadata.fork_count));
    }
    if metadata.closed {
        headers.insert(header::STREAM_CLOSED, header::TRUE);
    }
    headers.insert(header::STREAM_EXTENSIONS, header::extensions(&api.options));
    Ok(response)
}
