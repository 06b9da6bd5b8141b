//! DELETE: remove a stream (section 5.4).

use axum::response::Response;
use http::StatusCode;
use streamkeeper::StreamName;

use super::binding::Binding;
use crate::request::body::Ticket;
use crate::request::target::Target;
use crate::request::{read_query, strict_headers};
use crate::{Api, Problem, response};

pub(crate) async fn handle(
    api: &Api,
    target: Box<Target>,
    name: &StreamName,
    ticket: Option<&Ticket>,
) -> Result<Response, Problem> {
    strict_headers::unconditional(target.headers())?;
    let query = target.request.uri.query().unwrap_or_default();
    read_query::refuse(query, &["where"], "the deletion of a stream")?;
    let binding = Binding::of(api, target.headers())?;
    drop(target);
    if let Some(ticket) = ticket {
        ticket.wait(api.options.max_body_time).await?;
    }
    match binding.keeper(api).delete(name).await {
        Ok(()) => Ok(response::empty(StatusCode::NO_CONTENT)),
        Err(error) => Err(binding.explain(api, name, error.into()).await),
    }
}
