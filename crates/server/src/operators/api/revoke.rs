//! Revokes an API key. It is refused everywhere before the response is sent.

use axum::extract::{Extension, Path, State};
use axum::response::IntoResponse;
use http::StatusCode;

use super::refusal::Refusal;
use super::{ApiResult, Shared};
use crate::operators::admin::Operator;
use crate::operators::revocation::Revocation;

pub(super) async fn key(
    State(api): Shared,
    Extension(operator): Extension<Operator>,
    Path(id): Path<String>,
) -> ApiResult {
    if api.revoker.file.is_none() {
        return Err(Refusal::NoKeyFile);
    }
    let Revocation { is_found, missed } =
        api.revoker.revoke_everywhere(api.node.as_deref(), &id, operator.name()).await?;
    if !missed.is_empty() {
        return Err(Refusal::NodesMissed(missed));
    }
    if is_found {
        Ok(StatusCode::NO_CONTENT.into_response())
    } else {
        Err(Refusal::KeyNotFound(id))
    }
}
