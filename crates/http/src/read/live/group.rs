//! GET at the mount point with `live=sse`: follows many streams on one connection. An extension.

mod event;
mod event_id;
mod members;
mod merge;
mod source;

use std::sync::Arc;

use axum::response::Response;

use self::members::Members;
pub(crate) use self::merge::merge;
use self::source::Updates;
use super::connection::{Connection, RECONNECTED, Source};
use crate::request::query::Query;
use crate::request::target::Target;
use crate::{Api, Problem, response};

pub(crate) async fn handle(
    api: &Arc<Api>,
    target: Box<Target>,
    query: Query,
) -> Result<Response, Problem> {
    let mut connection = Connection::open(api, &target, None, query.projection.clone())?;
    let (members, first) = Members::find(api, target, query).await?;
    let is_resumed = members.resumed.is_some();
    if is_resumed {
        connection.send(RECONNECTED);
    }
    let mut updates = Updates::new(members, first);
    let begun = updates.advance(&mut connection).await;
    if is_resumed && updates.is_silent() {
        // All streams are closed, and the reader knows. Only 204 stops an `EventSource` from
        // reconnecting.
        return Ok(response::no_content());
    }
    Ok(connection.events(updates, begun))
}
