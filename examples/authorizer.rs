//! Streams in an axum application that decides who may use them.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example authorizer
//! ```

use std::error::Error;
use std::time::Duration;

use axum::Router;
use streamkeeper::Streamkeeper;
use streamkeeper::storage::async_trait;
use streamkeeper_http::{Access, Authorizer, Denied, HttpConfig, StreamService};
use tokio::net::TcpListener;

/// Clients only read; the program writes through its handle.
struct ReadOnly;

#[async_trait]
impl Authorizer for ReadOnly {
    async fn authorize(&self, access: Access<'_>) -> Result<(), Denied> {
        if access.action.is_read() { Ok(()) } else { Err(Denied::Forbidden) }
    }
}

fn app(keeper: Streamkeeper) -> Router {
    let streams = StreamService::authorized(keeper, HttpConfig::default(), ReadOnly);
    Router::new().nest_service("/streams", streams)
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    keeper.create("news", streamkeeper::CreateRequest::text().body("hello\n")).await?;
    let listener = TcpListener::bind("127.0.0.1:4000").await?;
    let deadline = Duration::from_secs(5);
    let stop = streamkeeper::shutdown_signal();
    streamkeeper_http::serve_until(listener, app(keeper.clone()), &keeper, stop, deadline).await?;
    keeper.shutdown(deadline).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::http::Request;
    use streamkeeper_testkit::{program, rig};
    use tower::ServiceExt;

    use super::*;

    #[tokio::test]
    async fn clients_read_but_do_not_delete() -> Result<(), Box<dyn Error>> {
        let keeper = Streamkeeper::builder().memory().start().await?;
        keeper.create("news", streamkeeper::CreateRequest::text()).await?;
        for (method, status) in [("DELETE", 403), ("GET", 200)] {
            let request = Request::builder().method(method).uri("/streams/news");
            let request = request.header("host", "localhost").body(Body::empty())?;
            assert_eq!(app(keeper.clone()).oneshot(request).await?.status(), status);
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_live_read_ends_properly_after_each_stop_signal() {
        program::main_of_child(main);
        let Some(address) = rig::fixed_address(4000) else { return };
        let read = streamkeeper_testkit::Request::new("GET", "/streams/news?offset=-1&live=sse");
        for signal in program::STOP_SIGNALS {
            let mut server = program::Program::start(&[]);
            let mut reader = program::connect(address).await;
            reader.write(&read.encode()).await;
            reader.head().await.expect("a response").expect(200);
            server.signal(signal);
            while reader.chunk().await.expect("a proper end").is_some() {}
            server.succeeds().await;
        }
    }

    #[tokio::test]
    async fn an_event_source_receives_the_events() {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        keeper.create("news", streamkeeper::CreateRequest::text().body("hello")).await.unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url =
            format!("http://{}/streams/news?offset=-1&live=sse", listener.local_addr().unwrap());
        streamkeeper_testkit::spawn(axum::serve(listener, app(keeper)).into_future());
        streamkeeper_testkit::browser::check_first_event(&url, "data", "hello").await;
    }
}
