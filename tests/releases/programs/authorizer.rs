//! Streams in an axum application that decides who may use them.
//!
//! ```sh
//! cargo run -p streamkeeper-examples --example authorizer
//! ```

use std::error::Error;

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
    let streams = StreamService::new(keeper, HttpConfig::default()).authorizer(ReadOnly);
    Router::new().nest("/streams", streams.into_router())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let keeper = Streamkeeper::builder().start().await?;
    keeper.create("news", streamkeeper::CreateRequest::text().body("hello\n")).await?;
    Ok(axum::serve(TcpListener::bind("127.0.0.1:4000").await?, app(keeper)).await?)
}
