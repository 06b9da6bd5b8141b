//! An in-process server on a real socket, with a storage and a clock controlled by the test.
//!
//! This is a crate of its own, so that a change to the HTTP crate does not rebuild the core's tests.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use streamkeeper::supervisor::StandardPolicy;
use streamkeeper::{Streamkeeper, SystemConfig};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::DEADLINE;
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit_embedded::{FaultyStorage, TestClock};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// A second path at which the same streams are served.
pub const OTHER_MOUNT: &str = "/elsewhere/deep";

/// The configuration of an in-process server.
#[derive(Debug)]
pub struct Setup {
    /// The HTTP configuration. By default live readers have long timeouts.
    pub options: HttpConfig,
    /// The configuration of the system.
    pub config: SystemConfig,
    /// The restart policy of stream actors.
    pub policy: StandardPolicy,
    /// Whether the clock stands still until the test moves it.
    pub manual_clock: bool,
}

impl Default for Setup {
    fn default() -> Self {
        let options = HttpConfig::default()
            .batch(true)
            .long_poll_timeout(10 * DEADLINE)
            .sse_lifetime(10 * DEADLINE)
            .body_timeout(10 * DEADLINE);
        let policy = StandardPolicy::transient();
        Self { options, config: SystemConfig::default(), policy, manual_clock: false }
    }
}

/// A running in-process server. Dropping it stops it.
#[derive(Debug)]
pub struct InProcess {
    /// The address of the server.
    pub address: SocketAddr,
    /// The system behind the server.
    pub keeper: Streamkeeper,
    /// The storage of the streams.
    pub storage: Arc<FaultyStorage>,
    /// The system's clock, if `manual_clock` is set.
    pub clock: TestClock,
    serving: JoinHandle<()>,
}

impl Setup {
    /// Starts the server.
    ///
    /// # Panics
    ///
    /// If the server does not start.
    pub async fn start(self) -> InProcess {
        let storage = FaultyStorage::new();
        let clock = TestClock::default();
        let builder = Streamkeeper::builder()
            .shared_storage(storage.clone())
            .config(self.config)
            .policy(self.policy)
            .seed(7);
        let builder = if self.manual_clock { builder.clock(clock.clone()) } else { builder };
        let keeper = builder.start().await.expect("the system starts");
        let streams = StreamService::open(keeper.clone(), self.options);
        let app =
            Router::new().nest_service(MOUNT, streams.clone()).nest_service(OTHER_MOUNT, streams);
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let address = listener.local_addr().expect("a listener has an address");
        let serving = tokio::spawn(async move {
            axum::serve(listener, app).await.expect("the server keeps serving");
        });
        InProcess { address, keeper, storage, clock, serving }
    }
}

impl Drop for InProcess {
    fn drop(&mut self) {
        self.serving.abort();
    }
}
