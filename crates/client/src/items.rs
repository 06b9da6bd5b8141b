//! Parses the items of JSON data, and skips the blanks of erased messages.

use memchr::memmem;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use streamkeeper_protocol::blank;

use crate::StreamOffset;

/// The data is not JSON of the expected type.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let stream = client.stream("numbers");
/// stream.create().content_type("application/json").data("[1,2]").await?;
/// let wrong = stream.read("-1").await?.items::<String>().unwrap_err();
/// println!("{wrong}");
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the data before offset {next_offset} is not JSON of the expected type: {reason}")]
pub struct InvalidItems {
    next_offset: StreamOffset,
    reason: String,
}

/// Parses all items of JSON data that ends at `next_offset`.
pub(crate) fn all<T: DeserializeOwned>(
    data: &[u8],
    next_offset: Option<&StreamOffset>,
) -> Result<Vec<T>, InvalidItems> {
    // Without padded blanks, one pass over the data is enough.
    let has_padding = [b" ,", b" ]"].iter().any(|end| memmem::find(data, *end).is_some());
    if !has_padding && let Ok(items) = serde_json::from_slice(data) {
        return Ok(items);
    }
    each(data, next_offset).into_iter().collect()
}

/// Parses each item separately. Data that is no array causes a single error.
pub(crate) fn each<T: DeserializeOwned>(
    data: &[u8],
    next_offset: Option<&StreamOffset>,
) -> Vec<Result<T, InvalidItems>> {
    if data.is_empty() {
        return Vec::new();
    }
    let items: Vec<&RawValue> = match serde_json::from_slice(data) {
        Ok(items) => items,
        Err(error) => return vec![Err(invalid(error.to_string(), next_offset))],
    };
    let count = items.len();
    let parse = |(number, item): (usize, &RawValue)| {
        blank::value(with_padding(item.get(), data))
            .map_err(|error| invalid(format!("message {number} of {count}: {error}"), next_offset))
            .transpose()
    };
    (1..).zip(items).filter_map(parse).collect()
}

/// Extends `item`, which is a part of `data`, by the spaces after it. They identify a blank.
fn with_padding<'a>(item: &str, data: &'a [u8]) -> &'a [u8] {
    let rest = &data[item.as_ptr().addr() - data.as_ptr().addr()..];
    let padding = rest[item.len()..].iter().take_while(|byte| **byte == b' ').count();
    &rest[..item.len() + padding]
}

fn invalid(reason: String, next_offset: Option<&StreamOffset>) -> InvalidItems {
    let next_offset = next_offset.cloned().unwrap_or_else(StreamOffset::beginning);
    InvalidItems { next_offset, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_blank_without_padding_is_skipped_only_if_it_is_no_valid_item() {
        let data = b"[1,null,0  ,0,null  ,2,0 ]";
        assert_eq!(all::<u8>(data, None), Ok(vec![1, 0, 2]));
        let optional = vec![Some(1), None, Some(0), Some(2)];
        assert_eq!(all::<Option<u8>>(data, None), Ok(optional));
        assert_eq!(all::<String>(b"[0,\"a\",null]", None), Ok(vec!["a".to_owned()]));
        assert!(all::<String>(data, None).is_err());
    }

    #[test]
    fn a_padded_zero_is_no_number() {
        assert_eq!(all::<u8>(b"[10,0 ,30]", None), Ok(vec![10, 30]));
        assert_eq!(all::<u8>(b"[10,0 ]", None), Ok(vec![10]));
    }

    #[test]
    fn an_invalid_item_does_not_hide_its_neighbours() {
        let items = each::<u8>(b"[10,\"x\",0 ,30]", None);
        let [Ok(10), Err(error), Ok(30)] = &items[..] else { panic!("{items:?}") };
        assert!(error.reason.starts_with("message 2 of 4"), "{error}");
    }
}
