//! The claims of a token: whether they are acceptable, and which grants follow from them.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;
use streamkeeper_protocol::Timestamp;

use super::{ClaimFault, DETAIL_TYPE, LEEWAY, TokenRules};
use crate::{AccessGrant, Grants, Principal, Rejected};

/// The members of a JSON object. Each is parsed only when it is needed, so that an odd value, such
/// as a user's name with half of an emoji, does not make the token invalid.
pub(super) struct Claims<'a>(BTreeMap<String, &'a RawValue>);

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

/// An element of `authorization_details` with the type [`DETAIL_TYPE`].
#[derive(Deserialize)]
struct Detail {
    #[serde(default)]
    actions: Vec<String>,
    #[serde(default)]
    locations: Vec<String>,
}

impl<'a> Claims<'a> {
    pub(super) fn parse(json: &'a [u8]) -> Result<Self, Rejected> {
        serde_json::from_slice(json).map(Self).map_err(|_| Rejected::Malformed)
    }

    /// Checks the claims of a token whose signature is valid, and returns its principal.
    pub(super) fn accept(
        &self,
        rules: &TokenRules,
        now: Timestamp,
    ) -> Result<Principal, ClaimFault> {
        let issuer: String = self.required("iss")?;
        let id = self.required("sub")?;
        let expires_at = self.expires_at()?;
        let begins = self.optional("nbf")?.map(|seconds| time("nbf", seconds)).transpose()?;
        let audiences = self.audiences(rules.has_audience_fallback)?;
        if issuer != rules.policy.issuer {
            return Err(ClaimFault::Issuer(issuer));
        }
        if !audiences.contains(&rules.policy.audience) {
            return Err(self.wrong_audience(audiences));
        }
        if expires_at <= now {
            return Err(ClaimFault::Expired);
        }
        if begins.is_some_and(|begins| begins > now.plus(LEEWAY)) {
            return Err(ClaimFault::NotYet);
        }
        let own = if rules.accepts_own_grants { self.own_grants() } else { Grants::NONE };
        let added =
            rules.grants.iter().filter_map(|grant| grant.for_claims(|name| self.text(name)));
        let grants = own.iter().cloned().chain(added).collect();
        Ok(Principal { id, grants, tenant: String::new(), expires_at: Some(expires_at) })
    }

    /// The time at which the token stops being accepted.
    pub(super) fn expires_at(&self) -> Result<Timestamp, ClaimFault> {
        Ok(time("exp", self.required("exp")?)?.plus(LEEWAY))
    }

    /// The recipients that the token names.
    fn audiences(&self, has_fallback: bool) -> Result<Vec<String>, ClaimFault> {
        match self.optional("aud")? {
            Some(OneOrMany::One(audience)) => Ok(vec![audience]),
            Some(OneOrMany::Many(audiences)) => Ok(audiences),
            None if has_fallback => Ok(self.clients()),
            None => Err(ClaimFault::NoAudience(self.clients())),
        }
    }

    fn wrong_audience(&self, audiences: Vec<String>) -> ClaimFault {
        if self.value("aud").is_null() {
            ClaimFault::Client(audiences)
        } else {
            ClaimFault::Audience(audiences)
        }
    }

    /// The application to which the token was issued, under both names of that claim.
    fn clients(&self) -> Vec<String> {
        ["azp", "client_id"].into_iter().filter_map(|name| self.text(name)).collect()
    }

    /// The grants that the token itself contains.
    pub(super) fn own_grants(&self) -> Grants {
        // Only the elements of our type are parsed: the type defines the members (RFC 9396, section
        // 2).
        let details = match self.value("authorization_details") {
            Value::Array(details) => details,
            one => vec![one],
        };
        let mut ours = details.into_iter().filter(|one| one["type"] == DETAIL_TYPE).peekable();
        if ours.peek().is_some() {
            return detailed(ours);
        }
        // A scope is for many servers; what is no grant of ours is for another.
        words(&self.value("scope")).into_iter().filter_map(|one| one.parse().ok()).collect()
    }

    /// A claim that is text. A dot leads into an object, as in `o.id`, unless it is part of a name,
    /// as in `https://app.example/org`.
    fn text(&self, path: &str) -> Option<String> {
        if let Some(claim) = self.0.get(path) {
            return serde_json::from_str(claim.get()).ok();
        }
        path.match_indices('.').find_map(|(dot, _)| {
            let object = self.0.get(&path[..dot])?;
            Claims::parse(object.get().as_bytes()).ok()?.text(&path[dot + 1..])
        })
    }

    /// A claim of any type, or null.
    fn value(&self, name: &'static str) -> Value {
        self.required(name).unwrap_or_default()
    }

    fn required<T: DeserializeOwned>(&self, name: &'static str) -> Result<T, ClaimFault> {
        self.optional(name)?.ok_or(ClaimFault::Malformed(name))
    }

    fn optional<T: DeserializeOwned>(&self, name: &'static str) -> Result<Option<T>, ClaimFault> {
        let Some(claim) = self.0.get(name) else { return Ok(None) };
        serde_json::from_str(claim.get()).map_err(|_| ClaimFault::Malformed(name))
    }
}

/// The words in a text (RFC 9068), or in a list. Anything else has none.
fn words(scope: &Value) -> Vec<&str> {
    match scope {
        Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
        text => text.as_str().unwrap_or_default().split_ascii_whitespace().collect(),
    }
}

/// The grants of the details with our type. A malformed detail grants nothing.
fn detailed(details: impl Iterator<Item = Value>) -> Grants {
    let understood = details.filter_map(|detail| serde_json::from_value::<Detail>(detail).ok());
    let grants = understood.flat_map(|Detail { actions, locations }| {
        let actions = actions.join(",").parse();
        let scopes = locations.into_iter().map(|location| location.parse());
        scopes.filter_map(move |scope| {
            Some(AccessGrant { actions: actions.clone().ok()?, scope: scope.ok()? })
        })
    });
    grants.collect()
}

/// The time of a claim, which is in seconds since the Unix epoch, with a fraction perhaps.
fn time(claim: &'static str, seconds: f64) -> Result<Timestamp, ClaimFault> {
    let millis = (seconds * 1000.0).floor();
    // Beyond it a float has no whole milliseconds; no token is for so long.
    if !millis.is_finite() || millis.abs() >= 9e15 {
        return Err(ClaimFault::Malformed(claim));
    }
    #[expect(clippy::cast_possible_truncation, reason = "it was just checked to be in range")]
    Ok(Timestamp::from_millis(millis as i64))
}
