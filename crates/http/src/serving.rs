//! Serves an axum application with streams, and ends in time.

mod listener;
mod traffic;

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::ConnectInfo;
use axum::middleware::from_fn_with_state;
use axum::serve::IncomingStream;
use axum::{Extension, Router};
use futures::FutureExt;
// This dependency only enforces a minimum version of hyper. In older versions, a malformed chunked
// body swallows the next request.
use hyper as _;
use streamkeeper::Streamkeeper;
use streamkeeper::server::RunningServer;
use tokio::net::TcpListener;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tower::{Layer, service_fn};

use self::listener::StoppableListener;
use self::traffic::Traffic;

/// Time for which a shutdown keeps idle connections open, because a request may be on its way.
pub const SHUTDOWN_GRACE: Duration = Duration::from_millis(500);

/// Serves an application like `axum::serve`, until `stop` completes.
///
/// It then refuses new connections, [ends the live reads](Streamkeeper::begin_drain) of
/// `keeper`, and waits for the open requests. It also waits for running
/// [answers](streamkeeper::Answers), even if their clients have left. It returns after `deadline`
/// at the latest, also if a client does not read its response. Such a connection remains open until
/// the runtime ends. It does not wait for WebSockets, and does not close them.
///
/// If the application was used in the last 500 ms, idle connections remain open for another 500 ms,
/// or half of `deadline` if that is shorter. A request that was on its way is therefore answered,
/// with `Connection: close`. All connections have `TCP_NODELAY`, and routes can extract
/// [`ConnectInfo<SocketAddr>`](ConnectInfo).
///
/// Projections continue until it returns, because requests may wait for them. The streams continue
/// to run: [shut them down](Streamkeeper::shutdown) afterwards.
///
/// If you serve one system on several ports, the first call that stops ends the live reads of all
/// ports, and the projections continue until the last call ends. A cancelled call only stops
/// accepting connections: its open ones remain, and no other call waits for them.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use std::time::Duration;
/// use streamkeeper::{Streamkeeper, shutdown_signal};
/// use streamkeeper_http::{HttpConfig, StreamService, serve_until};
/// use tokio::net::TcpListener;
///
/// let deadline = Duration::from_secs(5);
/// let keeper = Streamkeeper::builder().memory().start().await?;
/// let app = StreamService::open(keeper.clone(), HttpConfig::default()).routes();
/// let listener = TcpListener::bind("127.0.0.1:0").await?;
/// # let shutdown_signal = async || ();
/// serve_until(listener, app, &keeper, shutdown_signal(), deadline).await?;
/// keeper.shutdown(deadline).await;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
///
/// Returns the errors of `axum::serve`.
pub async fn serve_until(
    listener: TcpListener,
    app: Router,
    keeper: &Streamkeeper,
    stop: impl Future,
    deadline: Duration,
) -> io::Result<()> {
    let server = RunningServer::new(keeper);
    let traffic = Arc::new(Traffic::default());
    // Without `with_state`, axum builds the service of a handler again for each request.
    let app: Router = app.layer(from_fn_with_state(traffic.clone(), traffic::track)).with_state(());
    // Each open connection holds a receiver.
    let connections = watch::Sender::new(());
    let new_service = service_fn({
        let connections = connections.clone();
        move |incoming: IncomingStream<'_, StoppableListener>| {
            let peer = Extension(ConnectInfo(*incoming.remote_addr()));
            let connection = Extension(Arc::new(connections.subscribe()));
            ready(Ok::<_, Infallible>(connection.layer(peer.layer(app.clone()))))
        }
    });
    let (stop_accepting, accepting_stopped) = oneshot::channel();
    let listener = StoppableListener::new(listener, accepting_stopped);
    let (close_idle, idle_closed) = oneshot::channel::<()>();
    let serving = axum::serve(listener, new_service).with_graceful_shutdown(idle_closed.map(drop));
    let finishing = async {
        serving.await?;
        server.answers_ended().await;
        io::Result::Ok(())
    };
    let stopping = async {
        drop(stop.await);
        let grace = SHUTDOWN_GRACE.min(deadline / 2);
        let expired = sleep(deadline);
        let is_in_use = traffic.was_used_within(grace);
        traffic.begin_drain();
        let _ = stop_accepting.send(());
        // axum waits for all responses, and live reads would last for up to a minute.
        keeper.begin_drain();
        if is_in_use {
            let _ = timeout(grace, connections.closed()).await;
        }
        let _ = close_idle.send(());
        expired.await;
        tracing::warn!(
            ?deadline,
            "some responses or answers were not complete at the shutdown deadline"
        );
    };
    tokio::select! {
        biased;
        served = finishing => served?,
        () = stopping => {}
    }
    server.finish();
    Ok(())
}
