//! Retention rules: those in effect, the limits of one stream, the preview of new rules, and the
//! end of protections.

use axum::extract::{Extension, Path, RawQuery, State};
use axum::response::Response;
use http::StatusCode;
use serde_json::json as value;
use streamkeeper::StreamName;

use super::refusal::Refusal;
use super::request::{Parameters, stream};
use super::{ApiResult, Shared, json};
use crate::operators::admin::Operator;
use crate::retention::queries::{self, RuleChange};

pub(super) async fn list(State(api): Shared) -> Response {
    let rules = api.keeper.retention().rules();
    let rules: Vec<String> = rules.iter().map(ToString::to_string).collect();
    let mut answer = value!({ "rules": rules });
    let protections = api.protections.list();
    if !protections.is_empty() {
        answer["protections"] = value!(protections);
    }
    if let Some((source, rules)) = api.protections.file_override() {
        let rules: Vec<String> = rules.iter().map(ToString::to_string).collect();
        answer["file_override"] = value!({ "source": source, "rules": rules });
    }
    json(StatusCode::OK, &answer)
}

pub(super) async fn release(
    State(api): Shared,
    Extension(operator): Extension<Operator>,
) -> Response {
    tracing::warn!(target: "streamkeeper::audit", act = "release_protections", operator = operator.name(), "end of protections requested");
    let released = api.protections.release().await;
    let released: Vec<String> = released.iter().map(ToString::to_string).collect();
    json(StatusCode::OK, &value!({ "released": released }))
}

pub(super) async fn limits(State(api): Shared, Path(name): Path<String>) -> ApiResult {
    let limits = queries::limits(&api.keeper, api.node.as_deref(), &stream(&name)?).await;
    Ok(json(StatusCode::OK, &limits.map_err(|error| Refusal::Other(error.into()))?))
}

pub(super) async fn preview(State(api): Shared, RawQuery(query): RawQuery) -> ApiResult {
    let parameters = Parameters::of(query.as_deref(), &["rule", "replace", "after"])?;
    let rule = parameters.text("rule").unwrap_or_default();
    let rule = RuleChange::parse(rule, parameters.switch("replace")?);
    let rule = rule.map_err(|error| Refusal::Invalid(format!("`rule`: {error}")))?;
    let after = parameters.text("after");
    if let Some(Err(error)) = after.map(StreamName::stored) {
        return Err(Refusal::Invalid(format!("`after`: {error}")));
    }
    let page = queries::preview(&api.keeper, api.node.as_deref(), &rule, after).await;
    Ok(json(StatusCode::OK, &page.map_err(|error| Refusal::Other(error.into()))?))
}
