//! `--where`: conditions for the messages of a JSON stream.
//!
//! The server selects the messages. The command checks them again, because it reads whole pages to
//! count offsets, and reads of many streams have no filter.

use std::str::FromStr;

use streamkeeper_client::{Filter, InvalidFilter, Stream};

/// Conditions on the members of messages, such as `level=warning|error,ms>=10`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Conditions {
    text: String,
    filter: Filter,
}

impl FromStr for Conditions {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let filter = text.parse().map_err(|error: InvalidFilter| error.to_string())?;
        Ok(Self { text: text.to_owned(), filter })
    }
}

impl Conditions {
    /// Whether a message meets the conditions.
    pub(crate) fn hold(&self, message: &str) -> bool {
        self.filter.matches(message.as_bytes())
    }

    /// The stream without the messages that do not meet the conditions.
    pub(crate) fn select(&self, stream: &Stream) -> Stream {
        stream.clone().with_parameter("where", self.text.clone())
    }
}
