//! Answers connections beyond a limit with 503, without reading a request.

use std::io;
use std::time::Duration;

use http::StatusCode;
use serde_json::json;
use streamkeeper_http::Problem;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Maximum number of 503 responses to rejected connections per second. Further ones are closed
/// without a response, because a response costs as much as serving a request.
const MAX_RESPONSES: usize = 64;

/// Time limit for sending the response, and for discarding the request.
const TIMEOUT: Duration = Duration::from_secs(1);

const CODE: &str = "too_many_connections";
const DETAIL: &str = "too many connections to the server or from this client; try again later";

/// Connections that are being rejected.
#[derive(Debug, Default)]
pub(in crate::connection) struct Refusals {
    responses: JoinSet<()>,
    /// Number of rejected connections in the current second.
    new: usize,
}

impl Refusals {
    /// Responds with 503 and closes the connection.
    pub(in crate::connection) fn refuse(&mut self, stream: TcpStream, has_tls: bool) {
        report();
        self.new += 1;
        // With TLS, the handshake for a rejection would cost more than serving the request.
        if self.new <= MAX_RESPONSES && !has_tls {
            self.responses.spawn(async move {
                // Ignore clients that do not receive the response.
                let _ = timeout(TIMEOUT, respond(stream)).await;
            });
        }
    }

    /// Resets the limit for responses. Called once per second.
    pub(in crate::connection) fn begin_second(&mut self) {
        self.new = 0;
    }

    /// Waits until a rejected connection is closed. Waits forever if there is none. Cancel safe.
    pub(in crate::connection) async fn reap(&mut self) {
        if self.responses.join_next().await.is_none() {
            std::future::pending().await
        }
    }
}

/// The same refusal for a node, which must read a request to know that it comes from a client.
pub(in crate::connection) fn refuse_request() -> Problem {
    report();
    Problem::custom(StatusCode::SERVICE_UNAVAILABLE, CODE, DETAIL)
}

fn report() {
    metrics::counter!("streamkeeper_connections_refused_total").increment(1);
    tracing::warn!(
        "connection rejected: --max-connections, --memory or a limit per address is reached, or file descriptors are short"
    );
}

async fn respond(mut stream: TcpStream) -> io::Result<()> {
    stream.write_all(too_many_connections().as_bytes()).await?;
    stream.shutdown().await?;
    // Closing a socket with unread bytes resets the connection, which may destroy the response.
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
}

/// The complete HTTP/1.1 response for a rejected connection. It does not depend on a request.
fn too_many_connections() -> String {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    let body = json!({
        "type": "about:blank", "title": status.canonical_reason(), "status": status.as_u16(),
        "detail": DETAIL, "code": CODE,
    });
    let length = body.to_string().len();
    format!(
        "HTTP/1.1 {status}\r\ncontent-type: application/problem+json\r\ncontent-length: {length}\r\n\
         cache-control: no-store\r\nx-content-type-options: nosniff\r\n\
         cross-origin-resource-policy: cross-origin\r\naccess-control-allow-origin: *\r\n\
         access-control-expose-headers: *\r\nretry-after: 1\r\nconnection: close\r\n\r\n{body}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_refusal_is_a_whole_response() {
        let response = too_many_connections();
        let (head, body) = response.split_once("\r\n\r\n").expect("a head and a body");
        let length = format!("content-length: {}", body.len());
        assert!(head.starts_with("HTTP/1.1 503 Service Unavailable\r\n"), "{head}");
        assert!(head.contains(&length), "{head} has a body of {}", body.len());
        let body: serde_json::Value = serde_json::from_str(body).expect("JSON");
        assert_eq!(body["code"], "too_many_connections");
    }
}
