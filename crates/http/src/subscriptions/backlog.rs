//! The requests with which operators see a backlog, and retry or skip a message. An extension.

use axum::response::Response;
use http::StatusCode;
use streamkeeper::StreamName;
use streamkeeper::protocol::subscription::{Backlog, BacklogQuery, SeekRequest, SubscriptionId};

use super::Call;
use super::failure::Failure;
use crate::Action;
use crate::request::query::{DEFAULT_LIMIT, Query};
use crate::response;

impl Call<'_> {
    pub(super) async fn backlog(&self) -> Result<Response, Failure> {
        let query = Query::of_backlog(&self.request.uri)?;
        let query = BacklogQuery {
            stream: query.streams.first().map(|name| StreamName::new(name)).transpose()?,
            after: query.after.map(|after| after.parse()).transpose().map_err(Failure::invalid)?,
            limit: query.limit.unwrap_or(DEFAULT_LIMIT),
        };
        let id = self.id()?;
        self.check_scope(&id).await?;
        // An empty page would also say something about the stream.
        self.check_streams(query.stream.iter().collect()).await?;
        let mut page = self.subscriptions.backlog_page(&id, query).await?;
        self.check_streams(page.streams.iter().map(|stream| &stream.path).collect()).await?;
        for stream in page.streams.iter_mut().filter(|stream| stream.error.is_some()) {
            if !self.authorization.may(Action::Read, &stream.path, self.request).await {
                stream.error = None;
            }
        }
        self.report(page.to_json())
    }

    /// The response contains no message. Callers read what they skip, with their own permissions.
    pub(super) async fn seek(&self, body: &[u8]) -> Result<Response, Failure> {
        let request = SeekRequest::from_json(body)?;
        let id = self.id()?;
        self.check_scope(&id).await?;
        self.check_streams(vec![&request.stream]).await?;
        self.subscriptions.seek(&id, request).await?;
        Ok(response::empty(StatusCode::NO_CONTENT))
    }

    /// The summary for a description. That is also available while storage fails, but this is not.
    pub(super) async fn known_backlog(&self, id: &SubscriptionId) -> Option<Backlog> {
        self.subscriptions.backlog(id).await.ok()
    }
}
