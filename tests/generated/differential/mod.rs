//! Sends random sequences of requests on one connection: pipelined, in random pieces, and cut at
//! any byte. The responses and the stored data must equal those of the complete requests, sent one
//! by one.
//!
//! `STREAMKEEPER_SEQUENCES` is the number of sequences, and `STREAMKEEPER_SEED` the first seed.

mod endings;
mod http1;
mod http2;
mod reference;
mod sequence;
mod server;

use std::panic::AssertUnwindSafe;

use futures::{FutureExt, StreamExt, stream};
use streamkeeper_testkit::rig;

use self::sequence::Sequence;
use self::server::ComparedServer;

/// Number of sequences that run at the same time, and share the syncs of the log.
const AT_ONCE: usize = 8;

#[tokio::test]
async fn sequences_on_one_connection_equal_single_requests() {
    let servers =
        [ComparedServer::start(false, &[]), ComparedServer::start(true, &["--storage", "memory"])];
    for server in &servers {
        for call in sequence::fixtures() {
            assert!(server.call(&call).await.status < 300);
        }
    }
    let failure = async |seed| {
        let sequence = Sequence::new(seed);
        let server = &servers[usize::from(sequence.has_tls)];
        let run = if sequence.is_http2 {
            http2::run(server, &sequence).boxed_local()
        } else {
            http1::run(server, &sequence).boxed_local()
        };
        let has_failed = AssertUnwindSafe(run).catch_unwind().await.is_err();
        has_failed.then(|| eprintln!("in {sequence:?}")).map(|()| seed)
    };
    let runs = stream::iter(rig::seeds("STREAMKEEPER_SEQUENCES", 300)).map(&failure);
    let failures = runs.buffer_unordered(AT_ONCE).filter_map(std::future::ready);
    let seeds: Vec<_> = failures.take(20).collect().await;
    assert!(seeds.is_empty(), "repeat with STREAMKEEPER_SEQUENCES=1 and a seed of {seeds:?}");
}
