//! The token in STREAM_AUTH, which is sent to one server only.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use super::credential;
use super::server::is_same;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// The servers that have not received the token, each with the server to which it belongs. A 401
/// becomes a message in places that know only its URL.
static WITHHELD: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

/// The text of the variable, unless it is empty.
pub(super) fn token() -> Option<String> {
    std::env::var("STREAM_AUTH").ok().filter(|token| !token.trim().is_empty())
}

/// The value of `Authorization` for the server at `url`. `other` is the server to which the token
/// belongs, if that is another one.
pub(super) fn header(url: &str, other: Option<&str>) -> Result<Option<String>, Failure> {
    let Some(token) = token() else { return Ok(None) };
    if let Some(other) = other {
        note(format_args!("STREAM_AUTH is not sent to {url}: it belongs to {other}"));
        let mut withheld = WITHHELD.lock().unwrap_or_else(PoisonError::into_inner);
        withheld.insert(url.to_owned(), other.to_owned());
        return Ok(None);
    }
    let header = credential::header(token.as_bytes());
    header.map(Some).map_err(|error| Failure::usage(format!("STREAM_AUTH: {error}")))
}

/// Explains a 401 from `url`, if that server has not received the token.
pub(crate) fn why_withheld(url: &str) -> Option<String> {
    let withheld = WITHHELD.lock().unwrap_or_else(PoisonError::into_inner);
    let (_, other) = withheld.iter().find(|(server, _)| is_same(server, url))?;
    Some(format!(
        "The request had no token, because STREAM_AUTH is sent only to {other}. Pass --token-file, \
         or set STREAM_URL to this server if the token belongs to it"
    ))
}
