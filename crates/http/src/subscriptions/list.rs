//! GET of all subscriptions: lists them page by page. An extension.

use axum::response::Response;
use serde::Serialize;
use streamkeeper::SubscriptionError;
use streamkeeper::protocol::subscription::{
    Backlog, Description, LinkPage, Status, SubscriptionId,
};

use super::Call;
use super::failure::Failure;
use crate::access::Denied;
use crate::request::query::{DEFAULT_LIMIT, MAX_LIMIT, Query};
use crate::{Operation, Problem};

/// Maximum number of subscriptions that a request checks for a caller with few permissions.
const MOST_LOOKED_AT: usize = 10_000;

#[derive(Serialize)]
struct Listed {
    subscriptions: Vec<Entry>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<SubscriptionId>,
}

/// The members have the names and the order that they have in the description of a subscription.
#[derive(Serialize)]
struct Entry {
    #[serde(skip_serializing_if = "Option::is_none")]
    backlog: Option<Backlog>,
    id: SubscriptionId,
    #[serde(skip_serializing_if = "Option::is_none")]
    pattern: Option<String>,
    status: &'static str,
    r#type: &'static str,
}

impl Entry {
    fn new(found: Description, backlog: Option<Backlog>) -> Self {
        Self {
            backlog,
            id: found.id,
            pattern: found.config.pattern.as_ref().map(|pattern| pattern.as_str().to_owned()),
            status: match found.status {
                Status::Active => "active",
                Status::Failed => "failed",
            },
            r#type: if found.config.is_webhook() { "webhook" } else { "pull-wake" },
        }
    }
}

impl Call<'_> {
    /// Returns a page of the subscriptions whose ids start with a prefix.
    pub(super) async fn list(&self) -> Result<Response, Failure> {
        let query = Query::parse(Operation::List, &self.request.uri)?;
        let after = query.after.as_deref().map(SubscriptionId::stored).transpose()?;
        let limit = query.limit.unwrap_or(DEFAULT_LIMIT);
        let prefix = query.prefix.unwrap_or_default();
        let (subscriptions, is_last) = self.entries(&prefix, after, limit).await?;
        let next = subscriptions.last().map(|entry| entry.id.clone()).filter(|_| !is_last);
        let listed = Listed { subscriptions, next };
        self.report(serde_json::to_vec(&listed).unwrap_or_default())
    }

    /// Returns the subscriptions that the caller may read, and whether they are the last ones.
    ///
    /// Like a listing of streams, the next page never starts after a hidden subscription.
    async fn entries(
        &self,
        prefix: &str,
        mut after: Option<SubscriptionId>,
        limit: usize,
    ) -> Result<(Vec<Entry>, bool), Failure> {
        // One more shows whether there is another page.
        let mut entries = Vec::new();
        let mut looked_at = 0;
        let mut wanted = limit + 1;
        loop {
            let ids = self.subscriptions.list_with_prefix(prefix, after.as_ref(), wanted).await?;
            for id in &ids {
                let Some(entry) = self.entry(id).await? else { continue };
                if entries.len() == limit {
                    return Ok((entries, false));
                }
                entries.push(entry);
            }
            looked_at += ids.len();
            match ids.len() < wanted {
                true => return Ok((entries, true)),
                false if looked_at < MOST_LOOKED_AT => after = ids.last().cloned(),
                false if entries.is_empty() => return Err(Problem::from(Denied::Forbidden).into()),
                false => return Ok((entries, false)),
            }
            wanted = MAX_LIMIT;
        }
    }

    /// Returns the entry of a subscription. `None` if the caller may not read it, or if it was
    /// deleted meanwhile.
    async fn entry(&self, id: &SubscriptionId) -> Result<Option<Entry>, Failure> {
        let page = LinkPage { after: None, limit: 1 };
        let found = match self.subscriptions.get_page(id, page).await {
            Ok(found) => found,
            Err(SubscriptionError::NotFound) => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if !self.authorization.sees(&found, self.request).await? {
            return Ok(None);
        }
        Ok(Some(Entry::new(found, self.known_backlog(id).await)))
    }
}
