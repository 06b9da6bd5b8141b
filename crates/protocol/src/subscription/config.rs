//! The immutable configuration of a subscription (PROTOCOL.md section 6.2).

use std::collections::BTreeSet;
use std::fmt::Write;
use std::time::Duration;

use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};

use super::request::{InvalidRequest, check_count, check_known, object, stream_name, stream_names};
use super::{InvalidPattern, Pattern};
use crate::{InvalidName, StreamName};

/// Minimum lease.
pub const MIN_LEASE_TTL: Duration = Duration::from_secs(1);
/// Maximum lease.
pub const MAX_LEASE_TTL: Duration = Duration::from_secs(600);
/// Default lease.
pub const DEFAULT_LEASE_TTL: Duration = Duration::from_secs(30);
/// Maximum length of a description in bytes.
pub const MAX_DESCRIPTION_BYTES: usize = 4096;
/// Maximum length of a webhook URL in bytes.
pub const MAX_URL_BYTES: usize = 2048;

/// The members of a configuration in JSON.
const MEMBERS: [&str; 7] =
    ["type", "pattern", "streams", "webhook", "wake_stream", "lease_ttl_ms", "description"];

/// The normalized configuration of a subscription. It never changes. Streams that are added later
/// are links, not configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionConfig {
    /// The way in which workers are woken.
    pub delivery: Delivery,
    /// The pattern for the names of linked streams.
    pub pattern: Option<Pattern>,
    /// Explicitly linked streams, in addition to those of the pattern.
    pub streams: BTreeSet<StreamName>,
    /// Time after which a silent worker loses its lease.
    pub lease_ttl: Duration,
    /// A description for humans.
    pub description: Option<String>,
}

/// The way in which workers are woken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Delivery {
    /// The server sends a request to a webhook.
    Webhook {
        /// The URL of the webhook. Whether it is allowed is checked elsewhere.
        url: String,
    },
    /// Workers ask for work. The server can announce it in a stream that they read.
    PullWake {
        /// The wake stream. Workers that use holds need none.
        wake_stream: Option<StreamName>,
    },
}

/// Reason why a text is not a valid configuration.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidConfig {
    /// The body is not a valid request.
    #[error(transparent)]
    Request(#[from] InvalidRequest),
    /// The type is neither `webhook` nor `pull-wake`.
    #[error("`type` must be \"webhook\" or \"pull-wake\"")]
    Type,
    /// The pattern is invalid.
    #[error("`pattern`: {0}")]
    Pattern(#[from] InvalidPattern),
    /// There is neither a pattern nor a stream.
    #[error("at least one of `pattern` and `streams` is required")]
    NoStreams,
    /// The URL of the webhook is missing or too long.
    #[error("a webhook subscription needs `webhook.url`, a text of at most {MAX_URL_BYTES} bytes")]
    Url,
    /// The start of the cursors is unknown.
    #[error("`from` must be \"-1\", \"now\" or \"empty\"")]
    From,
    /// The name of the wake stream is invalid.
    #[error("`wake_stream`: {0}")]
    WakeStream(InvalidName),
    /// The lease is too short, too long, or not a number.
    #[error("`lease_ttl_ms` must be a whole number from 1000 to 600000")]
    LeaseTtl,
    /// The description is too long, or not a text.
    #[error("`description` must be a text of at most {MAX_DESCRIPTION_BYTES} bytes")]
    Description,
}

impl SubscriptionConfig {
    /// Parses and normalizes the body of a request. Unknown members are errors, so that misspelt
    /// options are noticed.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidConfig> {
        Self::from_request(&object(body)?, &[])
    }

    /// Parses the members of a request, which may also have the `other` ones.
    pub(super) fn from_request(
        members: &Map<String, Value>,
        other: &[&str],
    ) -> Result<Self, InvalidConfig> {
        check_known(members, &[&MEMBERS, other].concat())?;
        if let Some(Value::Object(webhook)) = members.get("webhook") {
            check_known(webhook, &["url"])?;
        }
        // Only check these for requests. Stored configurations were checked when they were created.
        members.get("streams").map_or(Ok(()), check_count)?;
        if members.get("pattern").and_then(Value::as_str).is_some_and(is_url) {
            return Err(InvalidPattern::Url.into());
        }
        Self::from_object(members)
    }

    pub(super) fn from_object(members: &Map<String, Value>) -> Result<Self, InvalidConfig> {
        let text = |key: &str| members.get(key).filter(|value| !value.is_null());
        let delivery = match members.get("type").and_then(Value::as_str) {
            Some("webhook") => Delivery::Webhook { url: url(members)? },
            Some("pull-wake") => Delivery::PullWake { wake_stream: wake_stream(members)? },
            _ => return Err(InvalidConfig::Type),
        };
        let pattern = match text("pattern") {
            None => None,
            Some(Value::String(pattern)) if pattern.is_empty() => None,
            Some(Value::String(pattern)) => Some(Pattern::parse(pattern)?),
            Some(_) => return Err(InvalidRequest::NotText("pattern").into()),
        };
        let streams = match text("streams") {
            None => BTreeSet::new(),
            Some(streams) => stream_names(streams)?,
        };
        if pattern.is_none() && streams.is_empty() {
            return Err(InvalidConfig::NoStreams);
        }
        let description = match text("description") {
            None => None,
            Some(Value::String(text)) if text.len() <= MAX_DESCRIPTION_BYTES => Some(text.clone()),
            Some(_) => return Err(InvalidConfig::Description),
        };
        let lease_ttl = text("lease_ttl_ms").map_or(Ok(DEFAULT_LEASE_TTL), lease_ttl)?;
        Ok(Self { delivery, pattern, streams, lease_ttl, description })
    }

    /// The hash of the configuration: SHA-256 of its JSON, in hexadecimal digits.
    pub fn hash(&self) -> String {
        let digest = Sha256::digest(self.to_value().to_string().as_bytes());
        digest.iter().fold(String::with_capacity(64), |mut hex, byte| {
            let _ = write!(hex, "{byte:02x}");
            hex
        })
    }

    /// Whether the pattern links the stream. Never links the subscription's own wake stream,
    /// because each wake would cause another one. Nor does it link the trial copy of an import,
    /// whose messages workers would process twice.
    pub fn matches(&self, name: &StreamName) -> bool {
        self.wake_stream() != Some(name)
            && !name.is_reserved()
            && !name.as_str().ends_with(crate::TRIAL_SUFFIX)
            && self.pattern.as_ref().is_some_and(|p| p.matches(name.as_str()))
    }

    /// Whether workers are woken by a webhook.
    pub fn is_webhook(&self) -> bool {
        matches!(self.delivery, Delivery::Webhook { .. })
    }

    /// The stream that receives the wake events.
    pub fn wake_stream(&self) -> Option<&StreamName> {
        match &self.delivery {
            Delivery::PullWake { wake_stream } => wake_stream.as_ref(),
            Delivery::Webhook { .. } => None,
        }
    }

    /// Whether the server wakes nobody, so that workers must ask.
    pub fn lacks_wake_stream(&self) -> bool {
        self.delivery == Delivery::PullWake { wake_stream: None }
    }

    /// The canonical JSON, which `from_object` parses.
    pub(super) fn to_value(&self) -> Value {
        let (kind, url) = match &self.delivery {
            Delivery::Webhook { url } => ("webhook", Some(json!({ "url": url }))),
            Delivery::PullWake { .. } => ("pull-wake", None),
        };
        json!({
            "type": kind,
            "pattern": self.pattern.as_ref().map(Pattern::as_str),
            "streams": self.streams.iter().map(StreamName::as_str).collect::<Vec<_>>(),
            "webhook": url,
            "wake_stream": self.wake_stream().map(StreamName::as_str),
            "lease_ttl_ms": millis(self.lease_ttl),
            "description": self.description,
        })
    }
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn is_url(text: &str) -> bool {
    let scheme = text.split_once("://").map_or("", |(scheme, _)| scheme);
    scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https")
}

fn url(members: &Map<String, Value>) -> Result<String, InvalidConfig> {
    let url = members.get("webhook").and_then(|webhook| webhook.get("url")).and_then(Value::as_str);
    let url = url.filter(|url| !url.is_empty() && url.len() <= MAX_URL_BYTES);
    url.map(str::to_owned).ok_or(InvalidConfig::Url)
}

fn wake_stream(members: &Map<String, Value>) -> Result<Option<StreamName>, InvalidConfig> {
    match members.get("wake_stream") {
        None | Some(Value::Null) => Ok(None),
        Some(Value::String(name)) => stream_name(name).map(Some).map_err(InvalidConfig::WakeStream),
        Some(_) => Err(InvalidRequest::NotText("wake_stream").into()),
    }
}

fn lease_ttl(value: &Value) -> Result<Duration, InvalidConfig> {
    let ttl = value.as_u64().map(Duration::from_millis);
    ttl.filter(|ttl| (MIN_LEASE_TTL..=MAX_LEASE_TTL).contains(ttl)).ok_or(InvalidConfig::LeaseTtl)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    fn parse(json: Value) -> Result<SubscriptionConfig, InvalidConfig> {
        SubscriptionConfig::from_json(json.to_string().as_bytes())
    }

    #[test]
    fn a_configuration_is_normalised_and_hashed() {
        let long = parse(json!({
            "type": "pull-wake", "pattern": "/events/**/**", "streams": ["b", "/a", "b"],
            "wake_stream": "/wake", "lease_ttl_ms": 30000, "description": null,
        }));
        let short = parse(json!({
            "type": "pull-wake", "pattern": "events/**", "streams": ["a", "b"], "wake_stream": "wake",
        }));
        let long = long.unwrap();
        let short = short.unwrap();
        assert_eq!((long.hash(), &long), (short.hash(), &short));
        assert_eq!(long.hash().len(), 64);
        for (key, value) in [
            ("pattern", json!("events/*")),
            ("streams", json!(["a"])),
            ("wake_stream", json!("w")),
            ("lease_ttl_ms", json!(1000)),
            ("description", json!("d")),
        ] {
            let mut other = short.to_value();
            other[key] = value;
            assert_ne!(parse(other).unwrap().hash(), short.hash(), "{key}");
        }
    }

    #[test]
    fn canonical_json_is_read_back() {
        let webhook =
            json!({ "type": "webhook", "pattern": "a/*", "webhook": { "url": "https://x/" } });
        let config = parse(webhook).unwrap();
        assert_eq!(parse(config.to_value()), Ok(config));
    }

    #[test]
    fn bad_configurations_are_refused() {
        let pull = |extra: Value| {
            let mut config = json!({ "type": "pull-wake", "pattern": "a", "wake_stream": "w" });
            let Value::Object(extra) = extra else { panic!("an object") };
            config.as_object_mut().unwrap().extend(extra);
            parse(config)
        };
        let long = "x".repeat(MAX_DESCRIPTION_BYTES + 1);
        let far = format!("https://x/{}", "x".repeat(MAX_URL_BYTES));
        assert_eq!(pull(json!({ "type": "push" })), Err(InvalidConfig::Type));
        assert_eq!(pull(json!({ "pattern": null })), Err(InvalidConfig::NoStreams));
        assert_matches!(pull(json!({ "pattern": "a*" })), Err(InvalidConfig::Pattern(_)));
        for unknown in [json!({ "lease_ttl": 1000 }), json!({ "webhook": { "uri": "https://x/" } })]
        {
            let refused = pull(unknown.clone());
            assert_matches!(
                refused,
                Err(InvalidConfig::Request(InvalidRequest::Unknown { .. })),
                "{unknown}"
            );
        }
        assert_matches!(pull(json!({ "streams": "a" })), Err(InvalidConfig::Request(_)));
        assert_matches!(pull(json!({ "streams": ["__ds/a"] })), Err(InvalidConfig::Request(_)));
        assert_matches!(pull(json!({ "wake_stream": "" })), Err(InvalidConfig::WakeStream(_)));
        assert_matches!(pull(json!({ "wake_stream": "__ds" })), Err(InvalidConfig::WakeStream(_)));
        for ttl in [json!(999), json!(600_001), json!(1000.5), json!("1000"), json!(-1)] {
            assert_eq!(pull(json!({ "lease_ttl_ms": ttl })), Err(InvalidConfig::LeaseTtl));
        }
        assert_eq!(pull(json!({ "description": long })), Err(InvalidConfig::Description));
        for webhook in [json!(null), json!({}), json!({ "url": "" }), json!({ "url": far })] {
            let config = json!({ "type": "webhook", "pattern": "a", "webhook": webhook });
            assert_eq!(parse(config), Err(InvalidConfig::Url));
        }
        assert_matches!(SubscriptionConfig::from_json(b"[]"), Err(InvalidConfig::Request(_)));
    }

    #[test]
    fn a_url_is_refused_as_a_pattern_unless_it_is_stored() {
        let config = json!({ "type": "pull-wake", "pattern": "HTTPS://host/v1/stream/a/*" });
        assert_eq!(parse(config.clone()), Err(InvalidPattern::Url.into()));
        assert_matches!(serde_json::from_value::<SubscriptionConfig>(config), Ok(_));
    }

    #[test]
    fn a_wake_stream_does_not_wake_its_own_subscription() {
        let config = parse(json!({ "type": "pull-wake", "pattern": "**", "wake_stream": "w" }));
        let config = config.unwrap();
        assert!(config.matches(&StreamName::new("a").unwrap()));
        assert!(!config.matches(&StreamName::new("w").unwrap()));
        assert!(!config.matches(&StreamName::stored("__ds/subscriptions/a").unwrap()));
    }
}
