//! An application that combines the guides to embedding: a ledger with a projection, two readers,
//! a pool of workers, and answers of a model.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Json, State};
use axum::http::StatusCode;
use axum::routing::{get, post};
use futures::{StreamExt, TryFutureExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use streamkeeper::prelude::*;
use streamkeeper::supervisor::{
    ChildFailure, ChildSpec, DynamicSupervisor, Incident, NoObserver, RestartPolicy, Shutdown,
    StandardPolicy, Supervisor, SupervisorFlags, TaskContext, Verdict,
};
use streamkeeper::{Projection, ProjectionProgress};
use streamkeeper_http::{HttpConfig, Problem, StreamService};
use streamkeeper_storage_log::{LogOptions, LogStorage};
use streamkeeper_testkit::DEADLINE;
use tokio::sync::watch;
use tokio::time::sleep;

use super::answers::{self, Asked};

type Outcome<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// A loop that spins ends after this many empty pages, so that the test fails instead of hanging.
const MAX_EMPTY_PAGES: u64 = 20_000;

const HOUR: Duration = Duration::from_secs(3600);

/// The body of `POST /book`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Booking {
    pub(super) id: u64,
    pub(super) account: String,
    /// The time that the route needs before it appends, as for a call of a payment provider.
    pub(super) payment_time: Duration,
    /// The time that a worker needs for the receipt, after the response.
    pub(super) receipt_time: Duration,
}

/// The table of the projection, which outlives the application.
#[derive(Clone, Default)]
pub(super) struct Table(Arc<Mutex<BTreeMap<String, Row>>>);

#[derive(Default)]
struct Row {
    bookings: Vec<u64>,
    offset: Offset,
}

impl Table {
    pub(super) fn bookings(&self, account: &str) -> Vec<u64> {
        self.0.lock().get(account).map_or_default(|row| row.bookings.clone())
    }
}

impl Projection for Table {
    type Event = u64;

    async fn offset(&mut self, name: &StreamName) -> Outcome<Option<Offset>> {
        Ok(self.0.lock().get(name.as_str()).map(|row| row.offset))
    }

    async fn apply(&mut self, name: &StreamName, events: Vec<u64>, next: Offset) -> Outcome {
        sleep(Duration::from_millis(2)).await;
        let mut rows = self.0.lock();
        let row = rows.entry(name.to_string()).or_default();
        row.bookings.extend(events);
        row.offset = next;
        Ok(())
    }
}

struct AlwaysRestart;

impl RestartPolicy for AlwaysRestart {
    fn decide(&self, incident: &Incident<'_>) -> Verdict {
        if !incident.exit.is_abnormal() {
            return Verdict::Stop;
        }
        Verdict::Restart { after: Duration::from_millis(5) }
    }
}

type Pool = watch::Sender<Option<DynamicSupervisor<u64>>>;

#[derive(Clone)]
pub(super) struct Application {
    pub(super) keeper: Streamkeeper,
    pub(super) supervisor: Supervisor,
    pub(super) progress: ProjectionProgress,
    /// The ids of the bookings that have reached the route.
    pub(super) begun: watch::Sender<BTreeSet<u64>>,
    pub(super) asked: Asked,
    /// The number of times that `read_live` has returned nothing.
    pub(super) empty_pages: Arc<AtomicU64>,
    pool: Pool,
}

impl Application {
    pub(super) async fn start(dir: &Path, table: Table) -> Self {
        let options = LogOptions { has_reserve: false, ..LogOptions::default() };
        let (log, _) = LogStorage::open(dir, options).unwrap();
        let builder = Streamkeeper::builder().storage(log).policy_for("accounts/", AlwaysRestart);
        let (streams, keeper) = builder.child_spec("streams");
        let (projection, progress) =
            keeper.projection_with_progress("table", "accounts/", move || Ok(table.clone()));
        let empty_pages = Arc::<AtomicU64>::default();
        let pool = Pool::new(None);
        let children = vec![
            streams,
            projection,
            listening(keeper.clone()),
            polling(keeper.clone(), empty_pages.clone()),
            workers(pool.clone()),
        ];
        let patient = |child: ChildSpec| child.shutdown(Shutdown::Drain { timeout: DEADLINE });
        let children = children.into_iter().map(patient).collect();
        let flags = SupervisorFlags::default();
        let supervisor = Supervisor::start(flags, children, Arc::new(NoObserver), None);
        let supervisor = supervisor.await.unwrap();
        keeper.create("receipts", CreateRequest::json()).await.unwrap();
        let begun = watch::Sender::default();
        Self { keeper, supervisor, progress, begun, asked: Asked::default(), empty_pages, pool }
    }

    pub(super) fn routes(&self) -> Router {
        let streams = StreamService::open(self.keeper.clone(), HttpConfig::default());
        Router::new()
            .route("/book", post(book).with_state(self.clone()))
            .route("/ask", answers::route(&self.keeper, &self.asked))
            .route("/peer", get(peer))
            .nest_service("/streams", streams)
    }
}

async fn peer(ConnectInfo(address): ConnectInfo<SocketAddr>) -> String {
    address.to_string()
}

async fn book(State(app): State<Application>, Json(booking): Json<Booking>) -> Result<(), Problem> {
    let Booking { id, account, payment_time, receipt_time } = booking;
    app.begun.send_modify(|begun| _ = begun.insert(id));
    sleep(payment_time).await;
    app.keeper.create(&account, CreateRequest::json()).await?;
    let tail = app.keeper.append_decided(&account, |_| Ok::<_, Problem>(vec![id])).await?;
    app.progress.reached(&account, tail, DEADLINE).await?;
    let pool = app.pool.borrow().clone().unwrap();
    let job = ChildSpec::task("receipt", AlwaysRestart, move |_| {
        send_receipt(app.keeper.clone(), id, receipt_time).map_err(ChildFailure::new)
    });
    match pool.start_child(id, job.shutdown(Shutdown::Drain { timeout: DEADLINE })).await {
        Ok(_) => Ok(()),
        Err(_) => Err(Problem::custom(StatusCode::SERVICE_UNAVAILABLE, "no_worker", "too late")),
    }
}

async fn send_receipt(keeper: Streamkeeper, id: u64, time: Duration) -> Outcome {
    sleep(time).await;
    keeper.append("receipts", AppendRequest::json(id.to_string())).await?;
    Ok(())
}

fn workers(pool: Pool) -> ChildSpec {
    ChildSpec::new("workers", StandardPolicy::permanent(), move |parent| {
        let pool = pool.clone();
        async move {
            let workers = DynamicSupervisor::start(Arc::new(NoObserver), 0, Some(parent)).await?;
            pool.send_replace(Some(workers.clone()));
            Ok(workers.cell())
        }
    })
}

/// A task that ends with its listener, and is therefore transient.
fn listening(keeper: Streamkeeper) -> ChildSpec {
    ChildSpec::task("listener", StandardPolicy::transient(), move |_| {
        let mut listener = keeper.listener().wait_for_stream();
        listener.listen("accounts/0", ReadFrom::Start);
        async move {
            while listener.next().await.is_some() {}
            Ok(())
        }
    })
}

fn polling(keeper: Streamkeeper, empty_pages: Arc<AtomicU64>) -> ChildSpec {
    ChildSpec::task("poller", StandardPolicy::permanent(), move |context| {
        poll(keeper.clone(), empty_pages.clone(), context).map_err(ChildFailure::new)
    })
}

async fn poll(keeper: Streamkeeper, empty_pages: Arc<AtomicU64>, context: TaskContext) -> Outcome {
    let mut offset = keeper.create("receipts", CreateRequest::json()).await?.next_offset;
    while empty_pages.load(Ordering::Relaxed) < MAX_EMPTY_PAGES {
        let page = tokio::select! {
            page = keeper.read_live("receipts", offset, 1 << 20, HOUR) => page?,
            () = context.drain_requested() => return Ok(()),
        };
        empty_pages.fetch_add(u64::from(page.chunks.is_empty()), Ordering::Relaxed);
        offset = page.next_offset;
    }
    context.drain_requested().await;
    Ok(())
}
