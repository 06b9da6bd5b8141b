//! Jobs with live progress: an application built around a system of streams.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example job_progress
//! curl localhost:8080/jobs -H 'Authorization: Bearer acme-token' --json '{"title":"a","steps":900}'
//! ```
//!
//! Two tenants start jobs with `POST /jobs` and watch them with `GET /jobs/{id}/events`. Each job
//! is a stream: the worker appends its progress, and every open page receives it as server-sent
//! events, in the way that the example `live_page` explains. Streams are stored in a directory, so
//! progress survives a restart. They expire a day after their last use. The work itself is not
//! resumed. <http://localhost:8080/?job=0> shows the first job of the tenant `acme`.

#![expect(clippy::print_stdout, reason = "an example prints its results")]

#[path = "live_page/events.rs"]
mod events;

use std::error::Error;
use std::future::Future;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::extract::{FromRequestParts, Path as UrlPath, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{Html, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::{Deserialize, Serialize};
use streamkeeper::prelude::*;
use streamkeeper::supervisor::{Incident, RestartPolicy, StandardPolicy, Verdict};
use streamkeeper::{ReadError, shutdown_signal};
use streamkeeper_http::Problem;
use tokio::net::TcpListener;

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// A progress event, as stored in the job's stream.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Progress {
    Started { title: String },
    Step { done: u32, of: u32 },
    Finished,
}

/// The request body for a new job.
#[derive(Serialize, Deserialize)]
struct NewJob {
    title: String,
    steps: u32,
}

#[derive(Serialize, Deserialize)]
struct Job {
    id: String,
}

/// The state of the application.
#[derive(Clone)]
struct App {
    keeper: Streamkeeper,
    next_job: Arc<AtomicU64>,
}

/// The tenant of a request. The names of its streams begin with it, so no tenant can reach
/// another's streams.
struct Tenant(&'static str);

impl Tenant {
    fn stream(&self, job: &str) -> String {
        format!("{}/jobs/{job}", self.0)
    }
}

impl<S: Sync> FromRequestParts<S> for Tenant {
    type Rejection = StatusCode;

    /// Reads the tenant from a fixed token. A real application would look tokens up.
    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, StatusCode> {
        let header = |name| parts.headers.get(name)?.to_str().ok();
        let bearer = header("authorization").and_then(|value| value.strip_prefix("Bearer "));
        // An `EventSource` cannot set headers, so pages send a cookie.
        let cookie = || header("cookie")?.split("; ").find_map(|it| it.strip_prefix("token="));
        match bearer.or_else(cookie) {
            Some("acme-token") => Ok(Self("acme")),
            Some("globex-token") => Ok(Self("globex")),
            _ => Err(StatusCode::UNAUTHORIZED),
        }
    }
}

/// The restart policy of a paying tenant, with more restarts than usual. It logs each decision.
fn tolerant(incident: &Incident<'_>) -> Verdict {
    let policy = StandardPolicy::transient().intensity(100, Duration::from_secs(60));
    let verdict = policy.decide(incident);
    println!("{} ended ({}): {verdict:?}", incident.child, incident.exit);
    verdict
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:8080").await?;
    println!("listening on http://{}", listener.local_addr()?);
    serve(listener, Path::new("job-progress-data"), shutdown_signal()).await
}

/// Serves until `stop` completes, and then shuts down in order: pages, connections, streams.
async fn serve(
    listener: TcpListener,
    data: &Path,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().log(data).policy_for("acme/", tolerant);
    let keeper = keeper.start().await?;
    // Shuts the streams down even if a later step fails.
    let guard = keeper.shutdown_guard(Duration::from_secs(5));
    let app = App { keeper: keeper.clone(), next_job: Arc::default() };
    let stopping = async move {
        stop.await;
        // A page stays open as long as its job runs, and axum would wait for it.
        keeper.begin_drain();
    };
    axum::serve(listener, router(app)).with_graceful_shutdown(stopping).await?;
    let report = guard.shutdown().await;
    println!("stopped, everything in time: {}", report.is_clean());
    Ok(())
}

fn router(app: App) -> Router {
    Router::new()
        .route("/", get(Html(PAGE)))
        .route("/follow.js", get(events::SCRIPT))
        .route("/jobs", post(start).get(list))
        .route("/jobs/{id}/events", get(watch))
        .with_state(app)
}

/// Creates the stream of a job and starts the work in the background.
async fn start(
    tenant: Tenant,
    State(app): State<App>,
    Json(job): Json<NewJob>,
) -> Result<(StatusCode, Json<Job>), Problem> {
    let id = loop {
        let id = app.next_job.fetch_add(1, Ordering::Relaxed).to_string();
        let started = Progress::Started { title: job.title.clone() };
        let request = CreateRequest::json().ttl(DAY).body_of(&started).expect("it is plain JSON");
        match app.keeper.create(tenant.stream(&id), request).await {
            Ok(created) if created.fresh => break id,
            // The number belongs to a job of an earlier run.
            Ok(_) => {}
            Err(streamkeeper::CreateError::Rejected(_)) => {}
            Err(error) => return Err(error.into()),
        }
    };
    let name = tenant.stream(&id);
    tokio::spawn(async move {
        if let Err(error) = work(&app.keeper, &name, job.steps).await {
            println!("{name}: {error}");
        }
    });
    Ok((StatusCode::ACCEPTED, Json(Job { id })))
}

/// Does the work. If the system is busy, a step waits for room instead of failing.
async fn work(
    keeper: &Streamkeeper,
    name: &str,
    steps: u32,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    for done in 1..=steps {
        tokio::task::yield_now().await;
        let step = AppendRequest::json_of(&Progress::Step { done, of: steps })?;
        keeper.append_when_room(name, step).await?;
    }
    keeper.append(name, AppendRequest::json_of(&Progress::Finished)?.and_close()).await?;
    Ok(())
}

/// Lists the jobs of the tenant.
async fn list(tenant: Tenant, State(app): State<App>) -> Result<Json<Vec<Job>>, Problem> {
    let prefix = tenant.stream("");
    let jobs = app.keeper.list(&prefix, None, 100).await?.names;
    let id = |name: &StreamName| name.as_str().trim_start_matches(&prefix).to_owned();
    Ok(Json(jobs.iter().map(|name| Job { id: id(name) }).collect()))
}

/// Streams the progress of a job.
async fn watch(
    tenant: Tenant,
    State(app): State<App>,
    UrlPath(id): UrlPath<String>,
    request: Parts,
) -> Result<Response, Problem> {
    let name = tenant.stream(&id);
    if !app.keeper.exists(&name).await? {
        return Err(ReadError::NotFound.into());
    }
    Ok(events::respond(&app.keeper, &name, ReadFrom::Start, &request))
}

const PAGE: &str = r#"<!doctype html>
<meta charset="utf-8">
<title>Job</title>
<h1>Job <small id="state"></small></h1>
<ul id="messages"></ul>
<script src="/follow.js"></script>
<script>
  // In place of a login.
  document.cookie = "token=acme-token; SameSite=Strict"
  const job = Number(new URLSearchParams(location.search).get("job"))
  follow(`/jobs/${job}/events`)
</script>
"#;

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use streamkeeper_testkit::browser::Tab;
    use streamkeeper_testkit::{Request, program, rig};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::sync::oneshot;

    use super::*;

    /// Sends one request on a new connection, and returns the whole response.
    async fn ask(address: SocketAddr, tenant: &str, request: &str, more: &str) -> String {
        let mut connection = TcpStream::connect(address).await.expect("it listens");
        let token = format!("Authorization: Bearer {tenant}-token");
        let head =
            format!("{request} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{token}\r\n");
        connection.write_all(format!("{head}{more}").as_bytes()).await.expect("it reads");
        let mut answer = String::new();
        connection.read_to_string(&mut answer).await.expect("it answers");
        answer
    }

    async fn start_job(address: SocketAddr, tenant: &str) -> String {
        let body = r#"{"title":"report","steps":3}"#;
        let more = format!(
            "Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        ask(address, tenant, "POST /jobs", &more).await
    }

    struct Running {
        address: SocketAddr,
        stop: oneshot::Sender<()>,
        server: tokio::task::JoinHandle<()>,
    }

    impl Running {
        async fn start(data: &Path) -> Self {
            let address = rig::address();
            let listener = TcpListener::bind(address).await.expect("the port is free");
            let (stop, stopped) = oneshot::channel();
            let data = data.to_path_buf();
            let server = tokio::spawn(async move {
                let stop = async { drop(stopped.await) };
                serve(listener, &data, stop).await.expect("it ends well");
            });
            Self { address, stop, server }
        }

        async fn stop(self) {
            drop(self.stop);
            self.server.await.expect("it ends");
        }
    }

    #[tokio::test]
    async fn progress_is_watched_by_its_tenant_alone_and_survives_a_restart() {
        let data = tempfile::tempdir().expect("a directory");
        let running = Running::start(data.path()).await;
        let started = start_job(running.address, "acme").await;
        assert!(
            started.starts_with("HTTP/1.1 202") && started.contains(r#"{"id":"0"}"#),
            "{started}"
        );

        // The page ends when the job does.
        let page = ask(running.address, "acme", "GET /jobs/0/events", "\r\n").await;
        assert!(page.contains(r#"data: {"event":"started","title":"report"}"#), "{page}");
        assert!(page.contains(r#"data: {"event":"step","done":3,"of":3}"#), "{page}");
        assert!(page.contains(r#"data: {"event":"finished"}"#), "{page}");
        assert!(page.contains("event: complete"), "{page}");

        let other = ask(running.address, "globex", "GET /jobs/0/events", "\r\n").await;
        assert!(other.starts_with("HTTP/1.1 404"), "{other}");
        let unauthenticated = ask(running.address, "nobody", "GET /jobs", "\r\n").await;
        assert!(unauthenticated.starts_with("HTTP/1.1 401"), "{unauthenticated}");
        running.stop().await;

        let running = Running::start(data.path()).await;
        let jobs = ask(running.address, "acme", "GET /jobs", "\r\n").await;
        assert!(jobs.ends_with(r#"[{"id":"0"}]"#), "{jobs}");
        // A browser that has seen the first event continues with the second.
        let first = page.split("id: ").nth(1).and_then(|rest| rest.lines().next());
        let seen = format!("Last-Event-ID: {}\r\n\r\n", first.expect("an id"));
        let rest = ask(running.address, "acme", "GET /jobs/0/events", &seen).await;
        assert!(!rest.contains("started") && rest.contains(r#""done":1"#), "{rest}");
        running.stop().await;
    }

    #[tokio::test]
    async fn a_running_request_succeeds_after_each_stop_signal() {
        program::main_of_child(main);
        let request = Request::new("POST", "/jobs").headers(&[
            ("authorization", "Bearer acme-token"),
            ("content-type", "application/json"),
        ]);
        program::check_server(8080, request, r#"{"title":"report","steps":3}"#, 202).await;
    }

    #[tokio::test]
    async fn a_tab_shows_a_job_until_it_is_complete() {
        let data = tempfile::tempdir().unwrap();
        let running = Running::start(data.path()).await;
        start_job(running.address, "acme").await;
        let Some(mut tab) = Tab::open(&format!("http://{}/?job=0", running.address)) else {
            return;
        };
        tab.shows("li:last-child", &[r#"{"event":"finished"}"#]).await;
        tab.shows("#state", &["Complete"]).await;
        running.stop().await;
    }
}
