//! HEAD: the metadata of a stream (section 5.5).

use axum::response::Response;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderName};
use streamkeeper::{Expiry, Offset, ReadError, StreamName};

use crate::request::query::Query;
use crate::response::Caching;
use crate::{Api, Problem, header, response};

pub(crate) async fn handle(
    api: &Api,
    name: &StreamName,
    query: &Query,
) -> Result<Response, Problem> {
    let stream = api.keeper.metadata(name).await?;
    let mut response = response::head(StatusCode::OK);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, header::content_type(&stream.content_type));
    headers.insert(CACHE_CONTROL, Caching::NoStore.header());
    headers.insert(header::STREAM_NEXT_OFFSET, header::offset(stream.next_offset));
    headers.insert(header::STREAM_INCARNATION, header::value(stream.id));
    match stream.expiry {
        Expiry::Never => {}
        Expiry::Ttl(ttl) => add(headers, header::STREAM_TTL, Some(ttl)),
        Expiry::At(at) => add(headers, header::STREAM_EXPIRES_AT, Some(at.to_rfc3339())),
    }
    add(headers, header::STREAM_FOLD, stream.folded.then_some("key"));
    add(headers, header::STREAM_MAX_BYTES, stream.size_limit);
    add(headers, header::STREAM_RETENTION_MAX_AGE, stream.retention.max_age);
    add(headers, header::STREAM_RETENTION_MAX_MESSAGES, stream.retention.max_messages);
    add(headers, header::STREAM_RETENTION_MAX_BYTES, stream.retention.max_bytes);
    let limits = api.keeper.retention().limits_of(name, &stream);
    add(headers, header::STREAM_RETENTION_RULE, limits.rule_settings());
    add(headers, header::STREAM_CREATED_AT, Some(stream.created_at.to_rfc3339()));
    // The holder of a signed URL with a filter may not know how much others write.
    let counts = query.projection.filter.is_none();
    let count = stream.message_count.filter(|_| counts);
    add(headers, header::STREAM_MESSAGE_COUNT, count);
    add(headers, header::STREAM_BYTES, counts.then_some(stream.bytes));
    if let Some(count) = count {
        match api.keeper.message_number(name, stream.next_offset).await {
            Ok(next) => {
                add(headers, header::STREAM_NEXT_MESSAGE, Some(next));
                add(headers, header::STREAM_EARLIEST_MESSAGE, (count < next).then(|| next - count));
            }
            // Newer messages were appended and dropped meanwhile, so the numbers are outdated.
            Err(ReadError::Trimmed(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    let earliest = Some(stream.earliest_offset).filter(|earliest| *earliest != Offset::ZERO);
    add(headers, header::STREAM_EARLIEST_OFFSET, earliest);
    add(headers, header::STREAM_FORK_COUNT, Some(stream.fork_count).filter(|forks| *forks > 0));
    add(headers, header::STREAM_CLOSED, stream.closed.then_some(true));
    headers.insert(header::STREAM_EXTENSIONS, header::extensions(&api.options));
    Ok(response)
}

fn add(headers: &mut HeaderMap, name: HeaderName, value: Option<impl ToString>) {
    headers.extend(value.map(|value| (name, header::value(value))));
}
