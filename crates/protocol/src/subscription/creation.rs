//! The request to create a subscription: its configuration, and where its cursors begin.

use serde_json::Value;

use super::request::object;
use super::{Delivery, InvalidConfig, SubscriptionConfig};

/// A request to create a subscription, or to confirm that it exists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewSubscription {
    /// The configuration.
    pub config: SubscriptionConfig,
    /// What happens to existing data. It is no part of the configuration.
    pub from: StartFrom,
    /// Whether an existing subscription may have another lease.
    accepts_any_lease: bool,
}

/// What a new subscription does with the data that its streams already have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartFrom {
    /// It delivers that data.
    Beginning,
    /// It skips that data (PROTOCOL.md section 6.2).
    Now,
    /// It is not created if there is such data.
    Empty,
}

impl NewSubscription {
    /// Parses the body of a request.
    pub fn from_json(body: &[u8]) -> Result<Self, InvalidConfig> {
        let members = object(body)?;
        let config = SubscriptionConfig::from_request(&members, &["from"])?;
        let given = |name| members.get(name).filter(|value| !value.is_null());
        let from = match given("from").map(Value::as_str) {
            None => return Ok(config.into()),
            Some(Some("-1")) => StartFrom::Beginning,
            Some(Some("now")) => StartFrom::Now,
            Some(Some("empty")) => StartFrom::Empty,
            Some(_) => return Err(InvalidConfig::From),
        };
        // A client that knows `from` also knows that a worker can choose its own lease.
        Ok(Self { config, from, accepts_any_lease: given("lease_ttl_ms").is_none() })
    }

    /// Whether an existing subscription is the requested one.
    pub(super) fn is_met_by(&self, existing: &SubscriptionConfig) -> bool {
        let mut wanted = self.config.clone();
        if wanted.lacks_wake_stream() && matches!(existing.delivery, Delivery::PullWake { .. }) {
            wanted.delivery.clone_from(&existing.delivery);
        }
        if self.accepts_any_lease && !existing.is_webhook() {
            wanted.lease_ttl = existing.lease_ttl;
        }
        wanted.hash() == existing.hash()
    }
}

impl From<SubscriptionConfig> for NewSubscription {
    fn from(config: SubscriptionConfig) -> Self {
        Self { config, from: StartFrom::Now, accepts_any_lease: false }
    }
}
