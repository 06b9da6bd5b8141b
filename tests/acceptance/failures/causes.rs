//! The cause of a server error is in the log once, and never in the response.

use std::error::Error;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use streamkeeper::{CreateRequest, ProgressError, ReadError, Streamkeeper};
use streamkeeper_http::{HttpConfig, Problem, StreamService};
use streamkeeper_storage::StorageError;
use streamkeeper_testkit::{Connection, Log, Request, spawn};
use streamkeeper_testkit_embedded::FaultyStorage;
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
        .nest_service("/streams", StreamService::new(keeper, HttpConfig::default()));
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
