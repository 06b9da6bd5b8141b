//! Positions in the headers of a PATCH. They have the forms of the parameter `offset`.

use streamkeeper::{ReadError, ReadFrom, StreamName, Streamkeeper};

use crate::Problem;
use crate::request::query;

/// The position of a message.
#[derive(Debug, Clone, Copy)]
pub(super) enum Position {
    From(ReadFrom),
    /// The message with this number.
    Message(u64),
}

impl Position {
    pub(super) fn parse(text: &str) -> Result<Self, Problem> {
        let text = text.trim();
        match query::message(text) {
            Some(number) => Ok(Self::Message(number)),
            None => text.parse().map(Self::From).map_err(query::invalid_position),
        }
    }

    pub(super) fn number(self) -> Option<u64> {
        match self {
            Self::From(_) => None,
            Self::Message(number) => Some(number),
        }
    }

    /// Finds the offset of a message number.
    pub(super) async fn resolve(
        self,
        keeper: &Streamkeeper,
        name: &StreamName,
    ) -> Result<ReadFrom, ReadError> {
        match self {
            Self::From(from) => Ok(from),
            Self::Message(number) => Ok(keeper.find_message(name, number).await?.into()),
        }
    }
}
