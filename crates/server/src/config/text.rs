//! The text of a file that people have saved.

/// The error for a file with bytes that are no text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it is not UTF-8: save it as UTF-8")]
pub struct NotText;

/// The text of a whole file. A byte order mark selects UTF-16, and is removed.
///
/// # Errors
///
/// A byte does not fit the encoding.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    if has_errors { Err(NotText) } else { Ok(text.into_owned()) }
}
