//! The outcomes of entries, and their form in the response.

use http::StatusCode;
use streamkeeper::StreamId;
use streamkeeper_protocol::Offset;
use streamkeeper_protocol::batch_request::EntryResult;

/// Estimated length of a result in JSON, in bytes.
const RESULT_BYTES: usize = 112;

/// Outcomes with the positions of their entries in the batch.
pub(super) type Outcomes = Vec<(usize, Outcome)>;

/// The result of an entry. Nearly all entries succeed, so their form needs no allocation.
#[derive(Debug, Clone)]
pub(super) enum Outcome {
    /// A success whose result has only these members.
    Plain {
        status: StatusCode,
        offset: Offset,
        incarnation: Option<StreamId>,
    },
    Other(Box<EntryResult>),
}

impl Outcome {
    pub(super) fn status(&self) -> u16 {
        match self {
            Self::Plain { status, .. } => status.as_u16(),
            Self::Other(result) => result.status,
        }
    }

    /// See [`EntryResult::is_retryable`].
    pub(super) fn is_retryable(&self) -> bool {
        matches!(self, Self::Other(result) if result.is_retryable())
    }

    /// Removes the explanation of an error, to make the response smaller.
    pub(super) fn remove_detail(&mut self) {
        if let Self::Other(result) = self {
            result.detail = None;
        }
    }

    fn write(&self, json: &mut Vec<u8>) {
        match self {
            // None of these values needs escaping.
            Self::Plain { status, offset, incarnation } => {
                json.extend_from_slice(br#"{"status":"#);
                json.extend_from_slice(status.as_str().as_bytes());
                json.extend_from_slice(br#","offset":""#);
                json.extend_from_slice(&offset.token());
                if let Some(id) = incarnation {
                    json.extend_from_slice(br#"","incarnation":""#);
                    json.extend_from_slice(
                        id.as_uuid().simple().encode_lower(&mut [0; 32]).as_bytes(),
                    );
                }
                json.extend_from_slice(br#""}"#);
            }
            // Writing texts and numbers to a vector cannot fail.
            Self::Other(result) => _ = serde_json::to_writer(json, result),
        }
    }
}

impl From<EntryResult> for Outcome {
    fn from(result: EntryResult) -> Self {
        Self::Other(Box::new(result))
    }
}

impl From<Outcome> for EntryResult {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Plain { status, offset, incarnation } => Self {
                status: status.as_u16(),
                offset: Some(offset.to_string()),
                incarnation: incarnation.map(|id| id.to_string()),
                ..Self::default()
            },
            Outcome::Other(result) => *result,
        }
    }
}

/// Converts results to outcomes, or outcomes to results. Each keeps its position.
pub(super) fn converted<A, B: From<A>>(
    all: impl IntoIterator<Item = (usize, A)>,
) -> impl Iterator<Item = (usize, B)> {
    all.into_iter().map(|(index, one)| (index, one.into()))
}

/// Returns the JSON of a `BatchResponse` with these outcomes.
pub(super) fn encode(outcomes: &Outcomes) -> Vec<u8> {
    let mut json = Vec::with_capacity(RESULT_BYTES * (outcomes.len() + 1));
    json.extend_from_slice(br#"{"results":["#);
    for (position, (_, outcome)) in outcomes.iter().enumerate() {
        if position > 0 {
            json.push(b',');
        }
        outcome.write(&mut json);
    }
    json.extend_from_slice(b"]}");
    json
}

#[cfg(test)]
mod tests {
    use streamkeeper_protocol::batch_request::BatchResponse;

    use super::*;

    #[test]
    fn the_response_is_the_one_that_serde_writes() {
        let id: StreamId = "0123456789abcdef0123456789abcdef".parse().unwrap();
        let offset = Offset::new(42);
        let refusal =
            EntryResult { status: 409, detail: Some("\"\n".into()), ..Default::default() };
        let all = [
            Outcome::Plain { status: StatusCode::OK, offset, incarnation: Some(id) },
            refusal.into(),
            Outcome::Plain { status: StatusCode::NO_CONTENT, offset, incarnation: None },
        ];
        for count in 0..=all.len() {
            let outcomes: Outcomes = all[..count].iter().cloned().enumerate().collect();
            let results = all[..count].iter().cloned().map(EntryResult::from).collect();
            let expected = serde_json::to_string(&BatchResponse { results }).unwrap();
            assert_eq!(String::from_utf8(encode(&outcomes)).unwrap(), expected);
        }
    }
}
