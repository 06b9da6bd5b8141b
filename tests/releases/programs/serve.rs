//! A web server whose streams are part of it: an axum application that ends cleanly.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example serve
//! ```

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::routing::get;
use streamkeeper::Streamkeeper;
use streamkeeper_http::HttpConfig;
use tokio::net::TcpListener;

#[tokio::main]
pub(crate) async fn main() -> Result<(), Box<dyn Error>> {
    let listener = TcpListener::bind("127.0.0.1:4000").await?;
    serve(listener, async { drop(tokio::signal::ctrl_c().await) }).await
}

/// Serves until `stop` completes.
async fn serve(
    listener: TcpListener,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().start().await?;
    // Shuts the streams down even if a later step fails.
    let guard = keeper.shutdown_guard(Duration::from_secs(5));
    let app = Router::new()
        .route("/", get(|| async { "my application\n" }))
        .nest("/streams", streamkeeper_http::router(keeper.clone(), HttpConfig::default()));

    let stopping = async move {
        stop.await;
        // axum waits for all responses, and live reads would last for up to a minute.
        keeper.end_live_reads();
    };
    axum::serve(listener, app).with_graceful_shutdown(stopping).await?;
    guard.shutdown().await;
    Ok(())
}
