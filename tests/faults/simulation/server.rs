//! One process of the server: the log on the simulated disk, the system, and the HTTP service.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use rand::RngExt;
use streamkeeper::server::StoredMemos;
use streamkeeper::storage::Storage;
use streamkeeper::{Builder, SteadyClock, StreamName, Streamkeeper};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_server::protection::{RuleGuard, RuleOrigin};
use streamkeeper_storage_log::LogStorage;
use streamkeeper_testkit::{Connection, spawn};
use streamkeeper_testkit_embedded::FaultyStorage;
use tokio::io::{DuplexStream, duplex};

use super::crashes;
use super::state::{Simulation, Trouble};
use crate::storm::kit::{Fate, FaultConfig, FaultScript};

/// The directory of the log on the simulated disk.
pub(super) const DATA: &str = "/data";

/// The time after which a long-poll or an SSE response ends.
pub(super) const LIVE_TIME: Duration = Duration::from_secs(1);

/// A running server.
pub(super) struct Server {
    pub(super) keeper: Streamkeeper,
    pub(super) guard: RuleGuard,
    pub(super) log: Arc<LogStorage>,
    /// The log, as the system sees it.
    pub(super) storage: Arc<FaultyStorage>,
    /// Delays commits. It injects faults only into the streams of the storm.
    pub(super) faults: Arc<Mutex<FaultScript>>,
    app: Router,
}

impl Server {
    /// Starts a server in the current runtime.
    pub(super) async fn start(sim: &Simulation) -> Self {
        let clock = sim.start_clock();
        let seed = sim.rng().random();
        let opened = LogStorage::simulate(sim.disk.process(), Path::new(DATA), sim.plan.log);
        let log = Arc::new(opened.expect("the log opens"));
        let storage = FaultyStorage::over(log.clone());
        let config = FaultConfig { odds: 25, grace: 8, slowest: 30, journaled: is_in_storm };
        let faults = FaultScript::install(&storage, config, seed);
        let rules = sim.operator.borrow().configuration();
        let notes = Arc::new(StoredMemos(log.clone()));
        let guard = RuleGuard::open(Some(notes), &rules, &RuleOrigin::default()).await;
        let mut builder = Streamkeeper::builder()
            .shared_storage(storage.clone())
            .webhooks(sim.receivers.clone())
            .config(sim.plan.system)
            .clock(SteadyClock::new(clock))
            .seed(seed);
        for fate in Fate::ALL {
            builder = builder.policy_for(&format!("{}/", fate.prefix()), sim.book.clone());
        }
        builder = guard.in_effect().iter().cloned().fold(builder, Builder::retention_rule);
        let keeper = crashes::with_policies(builder).start().await.expect("the system starts");
        super::rules::release_unwanted(sim, &guard, &keeper).await;
        let options =
            HttpConfig::default().long_poll_timeout(LIVE_TIME).sse_lifetime(LIVE_TIME).batch(true);
        let app = StreamService::open(keeper.clone(), options).at("/v1/stream").routes();
        sim.note("the server starts");
        Self { keeper, guard, log, storage, faults, app }
    }

    /// Opens a connection in memory.
    pub(super) fn connect(&self) -> Connection<DuplexStream> {
        let (client, server) = duplex(64 << 10);
        let service = TowerToHyperService::new(self.app.clone());
        spawn(async move {
            let mut http = hyper::server::conn::http1::Builder::new();
            // The date would come from the real clock.
            http.auto_date_header(false);
            // The client sees every error of the connection.
            let _ = http.serve_connection(TokioIo::new(server), service).await;
        });
        Connection::without_deadline(client)
    }

    /// Stops in order, as after SIGTERM.
    pub(super) async fn shut_down(&self, sim: &Simulation) {
        sim.begin(Trouble::Shutdown);
        let report = self.keeper.shutdown(Duration::from_secs(10)).await;
        assert!(report.is_clean(), "{report:?}");
        sim.begin(Trouble::ClosingLog);
        self.log.close().await;
        sim.end(Trouble::ClosingLog);
        sim.end(Trouble::Shutdown);
    }
}

fn is_in_storm(name: &StreamName) -> bool {
    let first = name.as_str().split('/').next();
    Fate::ALL.iter().any(|fate| first == Some(fate.prefix()))
}
