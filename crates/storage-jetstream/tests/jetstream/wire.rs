//! A way to a NATS server that is worse than the loopback interface: slow, or with messages that
//! get lost.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, copy};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::sleep;

/// A message with this text can be lost, although it has no label.
pub(crate) const FRAGILE: &str = "fragile";

/// A way to the port of a NATS server.
pub(crate) struct Wire {
    port: u16,
    /// How many messages with a label and a body still pass before one is lost; 0: none is lost.
    pub(crate) until_loss: Arc<AtomicU32>,
}

impl Wire {
    /// A way on which each megabyte from the server takes so long.
    pub(crate) async fn new(to: u16, per_megabyte: Duration) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let port = listener.local_addr().expect("an address").port();
        let until_loss = Arc::new(AtomicU32::new(0));
        let counter = until_loss.clone();
        tokio::spawn(async move {
            while let Ok((near, _)) = listener.accept().await {
                let far = TcpStream::connect(("127.0.0.1", to)).await.expect("NATS is there");
                let (mut near_in, near_out) = near.into_split();
                let (far_in, mut far_out) = far.into_split();
                tokio::spawn(async move { copy(&mut near_in, &mut far_out).await });
                tokio::spawn(carry(far_in, near_out, counter.clone(), per_megabyte));
            }
        });
        Self { port, until_loss }
    }

    /// The URL for clients.
    pub(crate) fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }
}

/// Carries what the server says, operation by operation.
async fn carry(
    from: OwnedReadHalf,
    mut to: OwnedWriteHalf,
    until_loss: Arc<AtomicU32>,
    per_megabyte: Duration,
) {
    let mut from = BufReader::new(from);
    let mut operation = Vec::new();
    while from.read_until(b'\n', &mut operation).await.is_ok_and(|read| read > 0) {
        let line = String::from_utf8_lossy(&operation).into_owned();
        let is_message = line.starts_with("HMSG ") || line.starts_with("MSG ");
        if is_message {
            let size = line.split_whitespace().last().and_then(|size| size.parse().ok());
            let begin = operation.len();
            operation.resize(begin + size.unwrap_or(0) + 2, 0);
            if from.read_exact(&mut operation[begin..]).await.is_err() {
                return;
            }
        }
        let start = String::from_utf8_lossy(&operation[..operation.len().min(4096)]);
        let is_read = start.contains("Sk: ") && start.contains("Nats-Sequence");
        let is_lost = (is_read || start.contains(FRAGILE))
            && until_loss
                .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
                .is_ok_and(|left| left == 1);
        let time = per_megabyte * (operation.len() >> 10) as u32 / 1024;
        if !time.is_zero() {
            sleep(time).await;
        }
        if !is_lost && to.write_all(&operation).await.is_err() {
            return;
        }
        operation.clear();
    }
}
