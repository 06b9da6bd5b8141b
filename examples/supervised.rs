//! Streams as the child of the program's own supervisor, with routes that work after a restart.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example supervised
//! ```

use std::{error::Error, time::Duration};

use streamkeeper::supervisor::Supervisor;
use streamkeeper::{Streamkeeper, shutdown_signal};
use streamkeeper_http::{HttpConfig, StreamService, serve_until};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let (child, keeper) = Streamkeeper::builder().log("supervised-data").child_spec("streams");
    let supervisor = Supervisor::start_children([child]).await?;

    // The handle and the routes remain valid when the supervisor restarts the system.
    let streams = StreamService::open(keeper.clone(), HttpConfig::default());
    let app = axum::Router::new().nest_service("/streams", streams);
    let listener = TcpListener::bind("127.0.0.1:4000").await?;
    let serving = serve_until(listener, app, &keeper, shutdown_signal(), Duration::from_secs(5));
    tokio::select! {
        served = serving => served?,
        failure = supervisor.stopped() => return Err(failure.to_string().into()),
    }
    supervisor.shutdown(Duration::from_secs(30)).await;
    keeper.stopped().await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use axum::body::{Body, to_bytes};
    use axum::http::Request;
    use streamkeeper::CreateRequest;
    use streamkeeper::supervisor::{
        ChildFailure, ChildSpec, NoObserver, OnExhausted, StandardPolicy, Strategy, SupervisorFlags,
    };
    use streamkeeper_testkit::{eventually, program};

    use super::*;

    async fn send(streams: &StreamService, method: &str, body: &'static str) -> (u16, String) {
        let request = Request::builder().method(method).uri("/notes");
        let request = request.header("host", "localhost").header("content-type", "text/plain");
        let Ok(response) = streams.serve(request.body(Body::from(body)).expect("a request")).await;
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), 1 << 20).await.expect("a body");
        (status, String::from_utf8_lossy(&body).into_owned())
    }

    #[tokio::test]
    async fn a_later_child_restarts_with_the_streams() -> Result<(), Box<dyn Error>> {
        let (streams, keeper) = Streamkeeper::builder().memory().child_spec("streams");
        let greeter = ChildSpec::task("greeter", StandardPolicy::transient(), move |context| {
            let keeper = keeper.clone();
            async move {
                let created = keeper.create("greetings", CreateRequest::text()).await;
                created.map_err(ChildFailure::new)?;
                context.drain_requested().await;
                Ok(())
            }
        });
        let flags = SupervisorFlags { strategy: Strategy::RestForOne, ..Default::default() };
        let children = vec![streams, greeter];
        let supervisor = Supervisor::start(flags, children, Arc::new(NoObserver), None).await?;
        let greeter_since = async || supervisor.which_children().await[1].up_since;
        let first_start = greeter_since().await;
        assert!(first_start.is_some() && supervisor.kill_child("streams").await);
        eventually("the greeter is restarted", async || greeter_since().await > first_start).await;
        assert!(supervisor.shutdown(Duration::from_secs(5)).await.is_clean());
        Ok(())
    }

    #[tokio::test]
    async fn the_routes_refuse_a_fork_across_storages() -> Result<(), Box<dyn Error>> {
        let memory = streamkeeper::MemoryStorage::new();
        let keeper =
            Streamkeeper::builder().memory().storage_for("presence/", memory).start().await?;
        let streams = StreamService::open(keeper, HttpConfig::default());
        assert_eq!(send(&streams, "PUT", "0").await.0, 201);
        let fork = Request::put("/presence/copy").header("host", "localhost");
        let fork = fork.header("stream-forked-from", "/notes").body(Body::empty())?;
        let Ok(response) = streams.serve(fork).await;
        assert_eq!(response.status(), 409);
        let problem = String::from_utf8(to_bytes(response.into_body(), 1 << 20).await?.into())?;
        assert!(problem.contains("fork_not_granted") && problem.contains("same storage"));
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_same_routes_work_after_restarts() -> Result<(), Box<dyn Error>> {
        let dir = tempfile::tempdir()?;
        let period = Duration::from_secs(60);
        // The first crash of a stream ends the system.
        let policy = StandardPolicy::transient().intensity(0, period);
        let builder = Streamkeeper::builder().policy(policy.on_exhausted(OnExhausted::Escalate));
        let (child, keeper) = builder.system_intensity(0, period).log(&dir).child_spec("streams");
        let streams = StreamService::open(keeper.clone(), HttpConfig::default());
        assert_eq!(send(&streams, "PUT", "").await.0, 503);
        let supervisor = Supervisor::start_children([child]).await?;
        assert_eq!(send(&streams, "PUT", "0").await.0, 201);

        for (restarts, body) in [(1, "1"), (2, "2")] {
            assert!(keeper.kill("notes"));
            eventually("the system is restarted", async || {
                supervisor.which_children().await[0].restarts == restarts
                    && keeper.metadata("notes").await.is_ok()
            })
            .await;
            assert_eq!(send(&streams, "POST", body).await.0, 204);
        }
        assert_eq!(send(&streams, "GET", "").await, (200, "012".into()));
        assert!(supervisor.shutdown(period).await.is_clean());
        assert_eq!(send(&streams, "GET", "").await.0, 503);
        Ok(())
    }

    #[tokio::test]
    async fn a_running_request_succeeds_after_each_stop_signal() {
        program::main_of_child(main);
        let request = streamkeeper_testkit::Request::new("PUT", "/streams/notes");
        program::check_server(4000, request, "paid", 201).await;
    }
}
