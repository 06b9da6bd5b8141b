//! Streams as processes: the supervision tree, its processes and events, quarantine, and retention.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::{Extension, Path, RawQuery, State};
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use http::StatusCode;
use serde::Serialize;
use serde_json::json as value;
use streamkeeper::StreamProcess;
use streamkeeper::server::ServerExt;
use streamkeeper_observer::{Act, ProcessOrder, ProcessQuery};

use super::command::{CommandKind, StreamCommand};
use super::refusal::Refusal;
use super::request::{Parameters, stream};
use super::{ApiResult, Shared, json};
use crate::operators::admin::Operator;

/// Default and maximum number of rows per page.
pub(super) const ROWS: usize = 100;
pub(super) const MOST_ROWS: usize = 1000;

/// Idle time after which an event feed sends a keep-alive.
const HEARTBEAT: Duration = Duration::from_secs(15);

pub(super) async fn tree(State(api): Shared) -> Response {
    json(StatusCode::OK, &api.keeper.tree().await)
}

/// A row of `GET /processes`.
#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    process: &'a StreamProcess,
    policy: String,
}

/// A page of the running stream actors.
pub(super) async fn processes(State(api): Shared, RawQuery(query): RawQuery) -> ApiResult {
    let known = ["contains", "sort", "descending", "skip", "limit"];
    let parameters = Parameters::of(query.as_deref(), &known)?;
    let order = parameters.text("sort").unwrap_or("name");
    let order = ProcessOrder::named(order).ok_or_else(|| {
        let names = ProcessOrder::NAMES.map(|(name, _)| name).join(", ");
        Refusal::Invalid(format!("`sort` is one of {names}"))
    })?;
    let descending = parameters.switch("descending")?;
    let query = ProcessQuery {
        contains: parameters.name_part("contains")?.to_owned(),
        order,
        descending,
        skip: parameters.number("skip", 0, usize::MAX)?,
        limit: parameters.number("limit", ROWS, MOST_ROWS)?,
    };
    let table = query.run(&api.keeper);
    let rows = table.streams.iter();
    let rows =
        rows.map(|process| Row { process, policy: api.keeper.describe_policy(&process.name) });
    Ok(json(StatusCode::OK, &value!({ "streams": Vec::from_iter(rows), "total": table.total })))
}

/// The crash reports of all streams or of one, newest first.
pub(super) async fn crashes(State(api): Shared, RawQuery(query): RawQuery) -> ApiResult {
    let parameters = Parameters::of(query.as_deref(), &["stream"])?;
    let Some(name) = parameters.text("stream") else {
        return Ok(json(StatusCode::OK, &value!({ "reports": api.keeper.crash_reports() })));
    };
    let kind = CommandKind::CrashReports;
    StreamCommand { kind, stream: stream(name)?, operator: None }.run(&api).await
}

/// A live feed of supervision events.
pub(super) async fn events(State(api): Shared) -> Response {
    let events = api.keeper.events().map(|event| {
        let data = serde_json::to_string(&event).unwrap_or_default();
        Ok::<_, Infallible>(Event::default().data(data))
    });
    Sse::new(events).keep_alive(KeepAlive::new().interval(HEARTBEAT)).into_response()
}

pub(super) async fn quarantine(State(api): Shared) -> Response {
    let mut list = value!({ "streams": api.keeper.quarantined() });
    let delayed = api.keeper.delayed();
    if !delayed.is_empty() {
        list["delayed"] = value!(delayed);
    }
    json(StatusCode::OK, &list)
}

pub(super) async fn retention(State(api): Shared) -> ApiResult {
    let status = api.keeper.retention().status().await;
    Ok(json(StatusCode::OK, &status.map_err(|error| Refusal::Other(error.into()))?))
}

pub(super) async fn kill(
    state: Shared,
    operator: Extension<Operator>,
    Path(name): Path<String>,
) -> ApiResult {
    command(state, operator, CommandKind::Kill, &name).await
}

pub(super) async fn kill_node(
    state: Shared,
    operator: Extension<Operator>,
    Path(path): Path<String>,
) -> ApiResult {
    perform(state, operator, Act::KillNode(path)).await
}

pub(super) async fn lift(
    state: Shared,
    operator: Extension<Operator>,
    Path(name): Path<String>,
) -> ApiResult {
    command(state, operator, CommandKind::LiftQuarantine, &name).await
}

pub(super) async fn compact(
    state: Shared,
    operator: Extension<Operator>,
    Path(name): Path<String>,
) -> ApiResult {
    command(state, operator, CommandKind::Compact, &name).await
}

pub(super) async fn check_retention(state: Shared, operator: Extension<Operator>) -> ApiResult {
    perform(state, operator, Act::CheckRetention).await
}

async fn command(
    State(api): Shared,
    Extension(operator): Extension<Operator>,
    kind: CommandKind,
    name: &str,
) -> ApiResult {
    let operator = operator.name().map(str::to_owned);
    StreamCommand { kind, stream: stream(name)?, operator }.run(&api).await
}

async fn perform(
    State(api): Shared,
    Extension(operator): Extension<Operator>,
    act: Act,
) -> ApiResult {
    act.perform(&api.keeper, operator.name()).await?;
    Ok(StatusCode::NO_CONTENT.into_response())
}
