//! A client of a cluster that erases: once an erasure is acknowledged, neither the stream nor its
//! fork returns the message, through any node.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use streamkeeper_testkit::Request;
use tokio::time::sleep;

use crate::crash::ledger::Ledger;
use crate::crash::progress::{PAUSE, complete, send};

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
    pub(crate) async fn run(mut self, ledger: Arc<Ledger>, addresses: Vec<SocketAddr>) -> Self {
        for turn in (0..).take_while(|_| !ledger.over.load(Ordering::SeqCst)) {
            self.done += usize::from(erase(self.done, turn, &addresses).await.is_some());
            sleep(PAUSE).await;
        }
        self
    }

    /// Completes the current case, and checks the last `count` cases again.
    pub(crate) async fn settle(&mut self, addresses: &[SocketAddr], count: usize) {
        complete("an erasure", async || erase(self.done, 0, addresses).await).await;
        self.done += 1;
        self.check_last(addresses, count).await;
    }

    pub(crate) async fn check_last(self, addresses: &[SocketAddr], count: usize) {
        for case in self.done.saturating_sub(count)..self.done {
            let address = addresses[case % addresses.len()];
            complete("the read of an erased message", async || check(case, address).await).await;
        }
    }
}

async fn erase(case: usize, turn: usize, addresses: &[SocketAddr]) -> Option<()> {
    let at = |step: usize| addresses[(turn + step) % addresses.len()];
    let source = format!("erased/{case}");
    let fork = format!("erased/{case}/fork");
    let body = format!(r#"["{SECRET}-{case}",{case}]"#);
    send(at(0), Request::stream("PUT", &source).content("application/json", body)).await?;
    let put =
        Request::stream("PUT", &fork).header("Stream-Forked-From", format!("/v1/stream/{source}"));
    send(at(0), put).await?;
    // The owner of the fork now has the message in its caches.
    send(at(0), Request::stream("GET", &fork)).await?;
    send(at(0), Request::stream("PATCH", &source).header("Stream-Erase", "message:0")).await?;
    check(case, at(1)).await
}

async fn check(case: usize, address: SocketAddr) -> Option<()> {
    for name in [format!("erased/{case}/fork"), format!("erased/{case}")] {
        let body = send(address, Request::stream("GET", &name)).await?.body;
        let text = String::from_utf8_lossy(&body).replace(' ', "");
        assert_eq!(text, format!("[null,{case}]"), "{name}");
    }
    Some(())
}
