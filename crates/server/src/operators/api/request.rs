//! Parses requests to the administration API: parameters, names in paths, and bodies.

use axum::body::{self, Body};
use serde::de::DeserializeOwned;
use streamkeeper::StreamName;
use streamkeeper::protocol::MAX_NAME_BYTES;
use streamkeeper_auth::signed_url;

use super::refusal::Refusal;

/// Maximum size of a body in bytes.
const MOST_BYTES: usize = 64 << 10;

/// The query parameters of a request. All of them are known, and none is repeated.
pub(super) struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// Parses a query with the allowed parameters `known`.
    pub(super) fn of(query: Option<&str>, known: &[&str]) -> Result<Self, Refusal> {
        let pairs = form_urlencoded::parse(query.unwrap_or_default().as_bytes()).into_owned();
        // Those of a signed URL belong to the credential.
        let pairs: Vec<(String, String)> =
            pairs.filter(|(name, _)| !signed_url::is_parameter(name)).collect();
        for (at, (name, _)) in pairs.iter().enumerate() {
            if !known.contains(&name.as_str()) {
                let name = name.escape_debug();
                let known = if known.is_empty() { "none".into() } else { known.join(", ") };
                return Err(Refusal::Invalid(format!(
                    "there is no parameter `{name}`; there are: {known}"
                )));
            }
            if pairs[..at].iter().any(|(before, _)| before == name) {
                return Err(Refusal::Invalid(format!("`{name}` is given more than once")));
            }
        }
        Ok(Self(pairs))
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// Returns a part of a stream's name, such as a prefix. Empty if it is missing.
    pub(super) fn name_part(&self, name: &str) -> Result<&str, Refusal> {
        let text = self.text(name).unwrap_or_default();
        if text.len() > MAX_NAME_BYTES {
            metrics::counter!("streamkeeper_long_parameters_refused_total").increment(1);
            let why =
                format!("`{name}` is longer than a stream's name can be, {MAX_NAME_BYTES} bytes");
            return Err(Refusal::Invalid(why));
        }
        Ok(text)
    }

    /// Parses `true` or `false`, which is the default.
    pub(super) fn switch(&self, name: &str) -> Result<bool, Refusal> {
        let parsed = self.text(name).map_or(Ok(false), str::parse);
        parsed.map_err(|_| Refusal::Invalid(format!("`{name}` is true or false")))
    }

    /// Parses a number of at most `most`, or returns the default.
    pub(super) fn number(&self, name: &str, default: usize, most: usize) -> Result<usize, Refusal> {
        let Some(text) = self.text(name) else { return Ok(default) };
        let number = text.parse().ok().filter(|number| *number <= most);
        number
            .ok_or_else(|| Refusal::Invalid(format!("`{name}` is a whole number from 0 to {most}")))
    }
}

/// Parses the stream name in a path.
pub(super) fn stream(name: &str) -> Result<StreamName, Refusal> {
    StreamName::new(name).map_err(|error| Refusal::Other(error.into()))
}

/// Reads the JSON of a body.
pub(super) async fn read<T: DeserializeOwned>(body: Body) -> Result<T, Refusal> {
    let bytes = body::to_bytes(body, MOST_BYTES).await;
    let bytes = bytes.map_err(|_| Refusal::Invalid(format!("more than {MOST_BYTES} bytes")))?;
    serde_json::from_slice(&bytes).map_err(|error| {
        Refusal::Invalid(format!("the body is not the JSON of this route: {error}"))
    })
}
