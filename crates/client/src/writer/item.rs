//! Rejects an invalid item when it is given. Otherwise the server would refuse its whole batch.

use bytes::Bytes;
use streamkeeper_protocol::json;

use super::WriterError;
use super::open_batch::Encoding;

/// Checks an item, and returns it.
pub(super) fn prepare(
    item: Bytes,
    encoding: Encoding,
    max_bytes: usize,
) -> Result<Bytes, WriterError> {
    if item.is_empty() {
        return Err(WriterError::InvalidItem("it is empty".to_owned()));
    }
    if item.len() > max_bytes {
        let reason = format!("its {} bytes exceed max_item_bytes ({max_bytes})", item.len());
        return Err(WriterError::InvalidItem(reason));
    }
    if encoding == Encoding::Json {
        let checked = json::check_element(&item);
        checked.map_err(|error| WriterError::InvalidItem(format!("it is not JSON: {error}")))?;
    }
    Ok(item)
}
