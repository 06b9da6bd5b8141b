//! Builds the head of the single request that an entry stands for. Only a custom authorizer, a
//! custom name prefix, and a node of a cluster that takes no batches need it.

use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, uri};
use streamkeeper::StreamName;
use streamkeeper_protocol::InvalidName;
use streamkeeper_protocol::batch_request::{BatchEntry, escape_path};

use super::convert::header_value;
use crate::request::target::{Destination, Target};
use crate::service::route::classify;
use crate::{Api, Problem};

/// Memory of a header in a map without its value, in bytes.
const HEADER_BYTES: usize = 128;

/// Usual number of an entry's own headers.
const OWN_HEADERS: usize = 6;

/// Memory of a head without the texts of its entry, in bytes.
pub(super) fn memory(Parts { headers, uri, .. }: &Parts) -> usize {
    let values: usize = headers.values().map(HeaderValue::len).sum();
    let url = uri.path_and_query().map_or(0, |url| url.as_str().len());
    (headers.len() + OWN_HEADERS) * HEADER_BYTES + values + url
}

/// Creates the head of an entry, with the sender, query and headers of its batch.
pub(super) fn of(
    api: &Api,
    batch: &Target,
    entry: &BatchEntry,
) -> Result<(StreamName, Box<Target>), Problem> {
    let mut target = Box::new(batch.clone());
    let request = &mut target.request;
    request.method = if entry.head { Method::HEAD } else { Method::POST };
    request.uri =
        url(batch, entry).map_err(|error| Problem::invalid("invalid_stream_name", error))?;
    let length = entry.data_len();
    for (name, value) in entry.headers().chain([("content-length", &length as _)]) {
        let value = HeaderValue::from_bytes(header_value(name, &value.to_string())?);
        let value = value.map_err(|error| Problem::invalid("invalid_entry", error))?;
        request.headers.insert(HeaderName::from_static(name), value);
    }
    match classify(api, &mut target)? {
        Destination::Stream(name) => Ok((name, target)),
        _ => Err(InvalidName::Reserved.into()),
    }
}

fn url(batch: &Target, entry: &BatchEntry) -> http::Result<http::Uri> {
    let uri = &batch.request.uri;
    let mount = &uri.path()[..batch.mount];
    let query = uri.query().map_or_default(|query| format!("?{query}"));
    let path = format!("{mount}/{}{query}", escape_path(&entry.stream));
    uri::Builder::from(uri.clone()).path_and_query(path).build()
}
