//! A client of a cluster that erases: once an erasure is acknowledged, neither the stream nor its
//! fork returns the message, through any node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::crash::client::{Client, Request, Response};
use crate::crash::world::World;

const PAUSE: Duration = Duration::from_millis(100);
/// Maximum time for a healed cluster to complete a case.
const SETTLED_WITHIN: Duration = Duration::from_secs(90);

/// The text that every erased message begins with.
pub(crate) const SECRET: &str = "erased-secret";

/// Works through numbered cases. Each can be repeated from its beginning.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Eraser {
    /// Number of complete cases.
    pub(crate) done: usize,
}

impl Eraser {
    /// Runs until the phase ends.
    pub(crate) async fn run(mut self, world: Arc<World>, addresses: Vec<SocketAddr>) -> Self {
        for turn in (0..).take_while(|_| !world.over.load(Ordering::SeqCst)) {
            self.done += usize::from(erase(self.done, turn, &addresses).await.is_some());
            sleep(PAUSE).await;
        }
        self
    }

    /// Completes the current case, and checks all earlier ones again.
    pub(crate) async fn settle(&mut self, addresses: &[SocketAddr]) {
        let begun = Instant::now();
        while erase(self.done, 0, addresses).await.is_none() {
            assert!(begun.elapsed() < SETTLED_WITHIN, "erasure {} is not completed", self.done);
            sleep(PAUSE).await;
        }
        self.done += 1;
        for case in 0..self.done {
            while check(case, addresses[case % addresses.len()]).await.is_none() {
                assert!(begun.elapsed() < 2 * SETTLED_WITHIN, "case {case} cannot be read");
                sleep(PAUSE).await;
            }
        }
    }
}

/// Returns `None` if the cluster cannot answer now.
async fn send(address: SocketAddr, request: Request) -> Option<Response> {
    let response = Client::new(address).send(&request).await.ok()?;
    let is_expected = matches!(response.status, 200 | 201 | 503 | 507);
    assert!(is_expected, "{request:?}: {}", response.summary());
    (response.status < 300).then_some(response)
}

async fn erase(case: usize, turn: usize, addresses: &[SocketAddr]) -> Option<()> {
    let at = |step: usize| addresses[(turn + step) % addresses.len()];
    let (source, fork) = (format!("erased/{case}"), format!("erased/{case}/fork"));
    let body = format!(r#"["{SECRET}-{case}",{case}]"#);
    send(at(0), Request::new("PUT", &source).body(true, body)).await?;
    let put =
        Request::new("PUT", &fork).header("Stream-Forked-From", format!("/v1/stream/{source}"));
    send(at(0), put).await?;
    // The owner of the fork now has the message in its caches.
    send(at(0), Request::get(&fork)).await?;
    send(at(0), Request::new("PATCH", &source).header("Stream-Erase", "message:0")).await?;
    check(case, at(1)).await
}

async fn check(case: usize, address: SocketAddr) -> Option<()> {
    for name in [format!("erased/{case}/fork"), format!("erased/{case}")] {
        let body = send(address, Request::get(&name)).await?.body;
        let text = String::from_utf8_lossy(&body).replace(' ', "");
        assert_eq!(text, format!("[null,{case}]"), "{name}");
    }
    Some(())
}
