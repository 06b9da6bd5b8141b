//! A web server whose streams are part of it: an axum application that ends cleanly.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example serve
//! ```

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use streamkeeper::{Streamkeeper, shutdown_signal};
use streamkeeper_http::{HttpConfig, StreamService, serve_until};
use tokio::net::TcpListener;

const DEADLINE: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    // Shuts the streams down even if a later step fails.
    let guard = keeper.shutdown_guard(DEADLINE);
    let listener = TcpListener::bind("127.0.0.1:4000").await?;
    serve_until(listener, app(&keeper), &keeper, shutdown_signal(), DEADLINE).await?;
    guard.shutdown().await;
    Ok(())
}

fn app(keeper: &Streamkeeper) -> Router {
    Router::new()
        .route("/", get(|| async { "my application\n" }))
        .nest_service("/streams", StreamService::open(keeper.clone(), HttpConfig::default()))
}

#[cfg(test)]
mod tests {
    use streamkeeper::CreateRequest;
    use streamkeeper_client::Client;
    use streamkeeper_testkit::{Connection, Request, browser, program, within};

    use super::*;

    #[tokio::test]
    async fn it_serves_streams_and_stops_in_time_with_a_stalled_client()
    -> Result<(), Box<dyn Error>> {
        let keeper = Streamkeeper::builder().memory().start().await?;
        // More than the buffers of a connection can hold.
        keeper.create("large", CreateRequest::bytes().body(vec![0; 32 << 20])).await?;
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let address = listener.local_addr()?;
        let notes = Client::new(format!("http://{address}/streams"))?.stream("notes");
        let mut stalled = Connection::open(address).await;
        let asking = async {
            notes.create().content_type("text/plain").data("hi").await.expect("it is created");
            assert_eq!(notes.read("-1").await.expect("a page").text().expect("text"), "hi");
            let url = format!("http://{address}/streams/notes?offset=-1&live=sse");
            browser::check_first_event(&url, "data", "hi").await;
            stalled.write(&Request::new("GET", "/streams/large").encode()).await;
            stalled.head().await.expect("a response").expect(200);
        };
        let deadline = Duration::from_millis(100);
        let serving = serve_until(listener, app(&keeper), &keeper, asking, deadline);
        within("the end of serving", serving).await?;
        assert!(keeper.shutdown(DEADLINE).await.is_clean());
        Ok(())
    }

    #[tokio::test]
    async fn a_running_request_succeeds_after_each_stop_signal() {
        program::main_of_child(main);
        let request = Request::new("PUT", "/streams/notes");
        program::check_server(4000, request, "paid", 201).await;
    }
}
