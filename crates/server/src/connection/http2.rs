//! HTTP/2 connections: their settings, and the warning when h2 closes a connection as a flood.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use hyper::server::conn::http2::Builder;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::graceful::GracefulConnection;

use super::activity::Activity;
use super::limits::ConnectionLimits;
use super::orders::{report, watch};
use super::state::ConnectionState;
use crate::config::memory::HTTP2_WINDOW_BYTES;

/// hyper's time limit for the answer to a ping. It is never reached: the sweep decides, because it
/// knows whether the ping still waits behind other data.
const NO_PING_TIMEOUT: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Size of the send buffer of a stream in bytes.
const SEND_BUFFER: usize = 256 << 10;

/// h2's default number of requests that a client may cancel before the server has accepted them.
const MIN_EARLY_RESETS: usize = 20;

pub(super) fn builder(limits: &ConnectionLimits) -> Builder<TokioExecutor> {
    let mut builder = Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(u32::try_from(limits.http2_max_streams).unwrap_or(u32::MAX))
        // After a network stall, all requests of a page may arrive together with their
        // cancellations. That must not count as a flood.
        .max_pending_accept_reset_streams(limits.http2_max_streams.max(MIN_EARLY_RESETS))
        .max_header_list_size(u32::try_from(limits.max_head).unwrap_or(u32::MAX))
        .initial_connection_window_size(HTTP2_WINDOW_BYTES)
        .max_send_buf_size(SEND_BUFFER)
        .keep_alive_interval(limits.http2_ping_interval)
        .keep_alive_timeout(NO_PING_TIMEOUT);
    builder
}

/// Runs a connection until it ends.
pub(super) fn run<C>(connection: C, activity: Arc<Activity>) -> impl Future<Output = ()>
where
    C: GracefulConnection<Error = hyper::Error>,
{
    *activity.state() = ConnectionState::Http2;
    // Boxed, so that tasks have no room for a kind of connection that they do not serve.
    let mut connection = Box::pin(connection);
    async move { watch(connection.as_mut(), &activity).await.unwrap_or_else(report_end) }
}

/// Warns if one of h2's flood guards has ended the connection, because ordinary traffic can trigger
/// them too. The log limits the rate of these lines.
fn report_end(error: hyper::Error) {
    let source = error.source().and_then(|source| source.downcast_ref::<h2::Error>());
    let Some(source) = source else { return report(error) };
    if !source.is_library() || source.reason() != Some(h2::Reason::ENHANCE_YOUR_CALM) {
        return report(source);
    }
    // h2 tells only the client which of its guards it was.
    let cause = "http2_flood";
    metrics::counter!("streamkeeper_connections_ended_total", "cause" => cause).increment(1);
    tracing::warn!(
        cause,
        "closed an HTTP/2 connection with too many small writes, cancelled requests or headers; \
         the client's GOAWAY error says which. For many live appends, use HTTP/1.1"
    );
}
