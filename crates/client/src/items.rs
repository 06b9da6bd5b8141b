//! Parses the items of JSON data, with or without the blanks of erased messages.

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
    if data.is_empty() {
        return Ok(Vec::new());
    }
    serde_json::from_slice(data).map_err(|error| match parse_without_erased::<T>(data) {
        Ok(_) => {
            let advice = "This looks like an erased message, which `items_without_erased` skips";
            invalid(format!("{error}. {advice}"), next_offset)
        }
        Err(_) => invalid(error.to_string(), next_offset),
    })
}

/// Like [`all`], but skips blanks.
pub(crate) fn without_erased<T: DeserializeOwned>(
    data: &[u8],
    next_offset: Option<&StreamOffset>,
) -> Result<Vec<T>, InvalidItems> {
    if data.is_empty() {
        return Ok(Vec::new());
    }
    parse_without_erased(data).map_err(|error| invalid(error.to_string(), next_offset))
}

fn parse_without_erased<T: DeserializeOwned>(data: &[u8]) -> serde_json::Result<Vec<T>> {
    let mut items: Vec<T> = Vec::new();
    for raw in serde_json::from_slice::<Vec<&RawValue>>(data)? {
        items.extend(blank::value::<T>(with_padding(raw.get(), data))?);
    }
    Ok(items)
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
        assert_eq!(without_erased::<u8>(data, None), Ok(vec![1, 0, 2]));
        let optional = vec![Some(1), None, Some(0), Some(2)];
        assert_eq!(without_erased::<Option<u8>>(data, None), Ok(optional));
        assert_eq!(without_erased::<String>(b"[0,\"a\",null]", None), Ok(vec!["a".to_owned()]));
        assert!(without_erased::<String>(data, None).is_err());
    }

    #[test]
    fn an_error_names_the_remedy_only_if_it_would_help() {
        let has_advice = |data| all::<u8>(data, None).unwrap_err().reason.contains("erased");
        assert!(has_advice(b"[1,null  ]"));
        assert!(!has_advice(b"[null  ,\"a\"]"));
    }
}
