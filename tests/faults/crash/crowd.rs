//! All clients together: started with a server, and joined after it has ended.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper_testkit::spawn;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::crash::ledger::Ledger;
use crate::crash::owners::{OWNERS, Owner};
use crate::crash::readers::Reader;
use crate::crash::writers::{WRITERS, Writer};

/// Maximum time for the clients to notice that the server has ended.
pub(crate) const NOTICE_WITHIN: Duration = Duration::from_secs(60);

/// Clients that keep their state through all cycles.
pub(crate) struct Crowd {
    writers: Vec<Writer>,
    owners: Vec<Owner>,
    readers: Vec<Reader>,
}

/// The running clients of one cycle.
pub(crate) struct RunningClients {
    writers: Vec<JoinHandle<Writer>>,
    owners: Vec<JoinHandle<Owner>>,
    readers: Vec<JoinHandle<Reader>>,
}

impl Crowd {
    pub(crate) fn new(seed: u64, readers: usize) -> Self {
        Self {
            writers: (0..WRITERS).map(|index| Writer::new(index, seed)).collect(),
            owners: (0..OWNERS).map(|index| Owner::new(index, seed)).collect(),
            readers: (0..readers).map(|index| Reader::new(index, seed)).collect(),
        }
    }

    /// Distributes the clients over the addresses. They run until a request gets no response or the
    /// test stops them.
    pub(crate) fn start(
        &mut self,
        ledger: &Arc<Ledger>,
        addresses: &[SocketAddr],
    ) -> RunningClients {
        let mut addresses = addresses.iter().copied().cycle();
        let mut at = || (ledger.clone(), addresses.next().expect("an address"));
        let writers = std::mem::take(&mut self.writers).into_iter();
        let writers = writers.map(|one| {
            let (ledger, address) = at();
            spawn(one.run(ledger, address))
        });
        let writers = writers.collect();
        let owners = std::mem::take(&mut self.owners).into_iter();
        let owners = owners.map(|one| {
            let (ledger, address) = at();
            spawn(one.run(ledger, address))
        });
        let owners = owners.collect();
        let readers = std::mem::take(&mut self.readers).into_iter();
        let readers = readers.map(|one| {
            let (ledger, address) = at();
            spawn(one.run(ledger, address))
        });
        RunningClients { writers, owners, readers: readers.collect() }
    }

    pub(crate) async fn join(&mut self, running: RunningClients) {
        self.writers = join_all(running.writers).await;
        self.owners = join_all(running.owners).await;
        self.readers = join_all(running.readers).await;
    }

    /// Lets the stream owners finish interrupted work while no other client runs.
    pub(crate) async fn settle_owners(&mut self, ledger: &Arc<Ledger>, address: SocketAddr) {
        let owners = std::mem::take(&mut self.owners).into_iter();
        let tasks = owners.map(|owner| {
            let ledger = ledger.clone();
            spawn(async move { owner.steps(&ledger, address, 100).await })
        });
        self.owners = join_all(tasks.collect()).await;
    }
}

async fn join_all<T>(tasks: Vec<JoinHandle<T>>) -> Vec<T> {
    let mut joined = Vec::new();
    for task in tasks {
        let one =
            timeout(NOTICE_WITHIN, task).await.expect("a client notices that the server is gone");
        joined.push(one.expect("a client does not panic"));
    }
    joined
}
