//! The two steps of a takeover: the announcement, and the list of the shard's streams.

use std::time::Duration;

use futures::TryFutureExt;
use tokio::time::{Instant, sleep};

use crate::streams::fetch::Source;
use crate::streams::listing::Listing;
use crate::streams::replay::Replayed;
use crate::streams::{Streams, takeover};

/// Pause before a step is repeated.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// Announces an owner once. Returns the sequence number of the announcement, or the reason of the
/// failure.
pub(super) async fn announce(
    source: &Source,
    shard: u32,
    token: &str,
    node: &str,
) -> Result<u64, String> {
    let latest = source.announcement(shard).await;
    let latest = latest.ok_or_else(|| "its leader does not answer".to_owned())?;
    if latest.token == token {
        // An earlier attempt has arrived.
        return Ok(latest.term);
    }
    source.announce(shard, token, node, latest.sequence, None).await
}

/// Lists the streams of a shard. This may take long if there are many. Failures are retried only
/// until `deadline`. Also learns of the erasures that the node has missed without shards.
pub(super) async fn scan(
    streams: &Streams,
    shard: u32,
    term: u64,
    deadline: Instant,
) -> Result<(Listing, Replayed), takeover::Failure> {
    loop {
        let scan = |()| takeover::take_over(&streams.source, shard, term);
        match streams.refresh_erasure().err_into().and_then(scan).await {
            Err(error) if Instant::now() < deadline => {
                tracing::debug!(shard, %error, "its streams are not listed yet");
            }
            scanned => return scanned,
        }
        sleep(PAUSE).await;
    }
}
