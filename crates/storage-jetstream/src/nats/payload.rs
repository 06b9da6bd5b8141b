//! Finds the largest message that NATS accepts from this user.
//!
//! An account may have a lower `max_payload` than its server. NATS announces that after the login,
//! where async-nats ignores it, and closes a connection that exceeds it. That would fail the writes
//! of all streams, so the limit is tried out on connections that carry nothing else.

use std::sync::atomic::Ordering;
use std::time::Duration;

use async_nats::Client;
use bytes::Bytes;
use futures::StreamExt;
use tokio::time::{sleep, timeout};

use crate::format::limits::PAYLOAD;
use crate::nats::NatsOptions;
use crate::nats::options::ConnectError;

/// Time after which a message counts as accepted, if the connection has lasted.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which the connection is checked.
const PAUSE: Duration = Duration::from_millis(10);

/// A size in bytes that NATS accepts. It is at least half of the largest useful one.
pub(crate) async fn accepted_bytes(nats: &NatsOptions) -> Result<usize, ConnectError> {
    let (least, mut bytes) = PAYLOAD;
    loop {
        let client = nats.connect("streamkeeper max_payload").await?;
        bytes = bytes.min(client.max_payload());
        if bytes >= least && accepts(&client, bytes).await {
            return Ok(bytes);
        }
        if bytes <= least {
            return Err(ConnectError::MaxPayload);
        }
        bytes = least.max(bytes / 2);
    }
}

/// Sends a message that nobody receives, and returns whether the connection survives that.
async fn accepts(client: &Client, bytes: usize) -> bool {
    let has_reconnected = || client.statistics().connects.load(Ordering::Relaxed) > 1;
    // NATS handles messages in order, so the echo of a second one shows that the first has passed.
    let echo = async {
        let inbox = client.new_inbox();
        let mut messages = client.subscribe(inbox.clone()).await.ok()?;
        client.publish(client.new_inbox(), vec![0; bytes].into()).await.ok()?;
        client.publish(inbox, Bytes::new()).await.ok()?;
        messages.next().await
    };
    let reconnect = async {
        while !has_reconnected() {
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        _ = timeout(TIMEOUT, echo) => {}
        () = reconnect => {}
    }
    !has_reconnected()
}
