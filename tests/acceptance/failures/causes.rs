//! The cause of a server error is in the log once, and never in the response.

use std::error::Error;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use streamkeeper::supervisor::StandardPolicy;
use streamkeeper::{AppendRequest, CreateRequest, ProgressError, ReadError, Streamkeeper};
use streamkeeper_http::{HttpConfig, Problem, StreamService};
use streamkeeper_storage::StorageError;
use streamkeeper_testkit::{Connection, DEADLINE, Log, Request, eventually, spawn};
use streamkeeper_testkit_embedded::FaultyStorage;
use streamkeeper_testkit_embedded::faulty::{Fault, INJECTED};
use tokio::net::TcpListener;

async fn load(State(keeper): State<Streamkeeper>) -> Result<String, Problem> {
    Ok(keeper.load::<u32>("words").await?.items.len().to_string())
}

async fn exists(State(keeper): State<Streamkeeper>) -> Result<String, Problem> {
    Ok(keeper.exists("other").await?.to_string())
}

#[tokio::test]
async fn our_routes_and_those_of_the_application_log_each_server_error_once() {
    let storage = FaultyStorage::new();
    let keeper = Streamkeeper::builder().shared_storage(storage.clone()).start().await.unwrap();
    keeper.create("words", CreateRequest::json().body(r#""secret word""#)).await.unwrap();
    storage.fail_all_loads(Some(StorageError::Unavailable("secret path".into())));
    let custom = |status| get(move || async move { Problem::custom(status, "own", "no payment") });
    let app = Router::new()
        .route("/load", get(load))
        .route("/exists", get(exists))
        .route("/failed", custom(StatusCode::BAD_GATEWAY))
        .route("/refused", custom(StatusCode::CONFLICT))
        .with_state(keeper.clone())
        .nest_service("/streams", StreamService::open(keeper, HttpConfig::default()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    spawn(axum::serve(listener, app).into_future());

    for (path, status, cause) in [
        ("/streams/other", 503, "secret path"),
        ("/exists", 503, "secret path"),
        ("/load", 500, "secret word"),
        ("/failed", 502, "no payment"),
        ("/refused", 409, "no payment"),
    ] {
        let log = Log::of_this_thread();
        let response = Connection::open(address).await.send(&Request::new("GET", path)).await;
        assert!(!response.expect(status).text().contains("secret"), "{path}");
        let mut failures = log.warnings();
        failures.retain(|line| line.contains("request failed") && line.contains(cause));
        assert_eq!(failures.len(), usize::from(status >= 500), "{path}: {:?}", log.warnings());
    }
}

#[tokio::test]
async fn a_quarantine_hides_its_cause_from_each_kind_of_request() {
    let storage = FaultyStorage::new();
    let policy = StandardPolicy::transient().intensity(0, DEADLINE);
    let builder = Streamkeeper::builder().policy(policy).shared_storage(storage.clone());
    let keeper = builder.start().await.unwrap();
    keeper.create("notes", CreateRequest::text().body("first")).await.unwrap();
    storage.script(|_| Fault::Panic);
    keeper.append("notes", AppendRequest::text("crash")).await.unwrap_err();
    storage.calm();
    eventually("the quarantine", async || !keeper.quarantined().is_empty()).await;
    let error = keeper.append("notes", AppendRequest::text("late")).await.unwrap_err();
    assert!(error.to_string().contains(INJECTED), "{error}");

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let streams = StreamService::open(keeper, HttpConfig::default().batch(true));
    spawn(axum::serve(listener, Router::new().nest_service("/s", streams)).into_future());
    let text = |method, path| Request::new(method, path).content("text/plain", "late");
    let entries = r#"{"entries": [{"stream": "notes", "contentType": "text/plain", "text": "x"}]}"#;
    for (request, status) in [
        (text("POST", "/s/notes"), 503),
        (text("POST", "/s/notes").header("Stream-Append", "live"), 503),
        (text("PUT", "/s/notes"), 503),
        (Request::new("PUT", "/s/fork").header("Stream-Forked-From", "/s/notes"), 503),
        (Request::new("POST", "/s/__ds/batch").content("application/json", entries), 200),
    ] {
        let log = Log::of_this_thread();
        let body = Connection::open(address).await.send(&request).await.expect(status).text();
        assert!(body.contains(r#""code":"quarantined""#) && !body.contains(INJECTED), "{body}");
        assert!(log.warnings().concat().contains(INJECTED), "{:?}", log.warnings());
    }
}

#[test]
fn a_problem_is_an_error_whose_source_is_its_cause() {
    let error: Box<dyn Error + Send + Sync> =
        Problem::from(StorageError::Unavailable("secret path".into())).into();
    assert_eq!(error.to_string(), "the storage cannot be used now (storage_unavailable)");
    assert!(error.source().unwrap().to_string().contains("secret path"));
}

#[test]
fn a_late_projection_does_not_claim_that_nothing_was_written() {
    for (error, status, code) in [
        (ProgressError::TimedOut, 503, "outcome_unknown"),
        (ProgressError::Ended, 503, "outcome_unknown"),
        (ProgressError::OtherPrefix, 500, "internal_error"),
        (ReadError::NotFound.into(), 404, "stream_not_found"),
    ] {
        let problem = Problem::from(error);
        assert_eq!((problem.status().as_u16(), problem.code()), (status, code));
    }
}
