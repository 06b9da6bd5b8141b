//! A whole application that embeds the streams is stopped at a random moment, while requests run
//! and actors are killed. The reference is what its clients were told.
//!
//! `STREAMKEEPER_SHUTDOWNS` sets the number of histories for each kind of runtime.

mod answers;
mod application;

use std::assert_matches;
use std::collections::BTreeSet;
use std::future::pending;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use axum::Router;
use futures::FutureExt;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper::server::RunningServer;
use streamkeeper::{CreateRequest, ProgressError, ReadError, Streamkeeper};
use streamkeeper_http::serve_until;
use streamkeeper_testkit::{Client, Connection, DEADLINE, Request, rig, spawn, within};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep, timeout};

use self::answers::Question;
use self::application::{Application, Booking, Table};

const ACCOUNTS: [&str; 3] = ["accounts/0", "accounts/1", "accounts/2"];

/// The deadline in histories with a request that cannot finish.
const SHORT_DEADLINE: Duration = Duration::from_millis(100);

/// The time for a whole run on a busy machine. A shutdown that waits for `DEADLINE` exceeds it.
const PROMPTLY: Duration = Duration::from_secs(25);

/// A loop that receives empty pages at shorter intervals spins.
const LEAST_PAUSE: Duration = Duration::from_millis(5);

#[test]
fn an_application_on_one_thread_stops_in_order() {
    check_histories(&mut Builder::new_current_thread());
}

#[test]
fn an_application_on_several_threads_stops_in_order() {
    check_histories(Builder::new_multi_thread().worker_threads(3));
}

fn check_histories(runtime: &mut Builder) {
    for seed in rig::seeds("STREAMKEEPER_SHUTDOWNS", 12) {
        eprintln!("STREAMKEEPER_SEED={seed}");
        let history = History::generate(seed);
        let dir = tempfile::tempdir().unwrap();
        let table = Table::default();
        let mut new_process = || runtime.enable_all().build().unwrap();
        let confirmed = new_process().block_on(history.run(dir.path(), &table));
        new_process().block_on(check_next_start(dir.path(), &table, &confirmed));
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Serving {
    ServeUntil,
    /// As `ServeUntil`, but the first booking and all answers outlast the deadline.
    PastDeadline,
    /// The application calls `axum::serve` itself.
    Axum,
}

/// A second call of `serve_until`, for health checks.
#[derive(Clone, Copy)]
enum SecondPort {
    Absent,
    /// It stops at the same moment as the first.
    Stopped,
    /// It never stops, and is cancelled after this time.
    Cancelled(Duration),
}

/// The work that must have been finished and stored.
struct Confirmed {
    bookings: BTreeSet<u64>,
    questions: Vec<Question>,
}

/// All times count from the start of the server.
struct History {
    serving: Serving,
    second_port: SecondPort,
    checks_peer: bool,
    questions: Vec<(Duration, Question)>,
    bookings: Vec<(Duration, Booking)>,
    kills: Vec<(Duration, &'static str)>,
    stop: Duration,
}

impl History {
    fn generate(seed: u64) -> Self {
        let rng = &mut SmallRng::seed_from_u64(seed);
        let time = |rng: &mut SmallRng| Duration::from_millis(rng.random_range(0..80));
        let account = |rng: &mut SmallRng| ACCOUNTS[rng.random_range(0..ACCOUNTS.len())];
        let serving = match rng.random_range(0..6) {
            0 => Serving::PastDeadline,
            1 | 2 => Serving::Axum,
            _ => Serving::ServeUntil,
        };
        let is_idle = rng.random_ratio(1, 8);
        let count = if is_idle { 0 } else { rng.random_range(1..20) };
        let mut bookings = Vec::new();
        for id in 0..count {
            let is_endless = id == 0 && serving == Serving::PastDeadline;
            let payment_time = if is_endless { 10 * DEADLINE } else { time(rng) };
            let account = account(rng).to_owned();
            let booking = Booking { id, account, payment_time, receipt_time: time(rng) };
            bookings.push((time(rng), booking));
        }
        let kills = (0..count / 4).map(|_| (2 * time(rng), account(rng))).collect();
        let stop = time(rng);
        let second_port = match rng.random_range(0..3) {
            _ if serving == Serving::Axum => SecondPort::Absent,
            0 => SecondPort::Absent,
            1 => SecondPort::Stopped,
            _ => SecondPort::Cancelled(10 * time(rng)),
        };
        let mut questions = Vec::new();
        for id in 0..rng.random_range(0..3).min(count) {
            let pause = if serving == Serving::PastDeadline { DEADLINE } else { time(rng) };
            // `axum::serve` waits only for connections.
            let closes_tab = serving != Serving::Axum && rng.random();
            let question = Question { id, words: rng.random_range(1..12), pause, closes_tab };
            questions.push((time(rng), question));
        }
        Self { serving, second_port, checks_peer: rng.random(), questions, bookings, kills, stop }
    }

    async fn run(&self, dir: &Path, table: &Table) -> Confirmed {
        let app = Application::start(dir, table.clone()).await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let started = Instant::now();
        let mut requests = Vec::new();
        for (delay, booking) in self.bookings.clone() {
            requests.push((booking.id, spawn(book(address, delay, booking))));
        }
        let mut answers = Vec::new();
        for (delay, question) in self.questions.clone() {
            answers.push((question.clone(), spawn(question.ask(address, delay))));
        }
        for (delay, account) in self.kills.clone() {
            let keeper = app.keeper.clone();
            spawn(async move {
                sleep(delay).await;
                keeper.kill(account);
            });
        }
        let live_read = Request::new("GET", "/streams/receipts?offset=-1&live=sse");
        spawn(async move { Client::new(address).send(&live_read).await });

        tokio::select! {
            () = within("the server stops", self.serve(&app, listener)) => {}
            failure = app.supervisor.stopped() => panic!("the supervisor gave up: {failure}"),
        }
        if self.serving != Serving::Axum {
            check_projection_has_ended(&app).await;
        }
        let report = app.supervisor.shutdown(DEADLINE).await;
        assert!(report.is_clean(), "{report:?}");
        assert!(!app.supervisor.stopped().await.is_abnormal());
        assert!(!app.keeper.stopped().await.is_abnormal());
        let time = started.elapsed();
        assert!(time < PROMPTLY, "the application stopped after {time:?}");

        let mut confirmed = Confirmed { bookings: BTreeSet::new(), questions: Vec::new() };
        for (question, answer) in answers {
            if app.asked.borrow().contains(&question.id) && self.serving != Serving::PastDeadline {
                assert_eq!(answer.await.unwrap(), Ok(()), "{question:?}");
                confirmed.questions.push(question);
            }
        }
        for (id, request) in requests {
            let must_succeed =
                app.begun.borrow().contains(&id) && self.serving != Serving::PastDeadline;
            if must_succeed || request.is_finished() {
                match request.await.unwrap() {
                    Ok(()) => _ = confirmed.bookings.insert(id),
                    Err(failure) => assert!(!must_succeed, "booking {id}: {failure}"),
                }
            }
        }
        let empty_pages = app.empty_pages.load(Ordering::Relaxed);
        let most = 1 + time.div_duration_f64(LEAST_PAUSE) as u64;
        assert!(empty_pages <= most, "{empty_pages} empty pages in {time:?}");
        confirmed
    }

    async fn serve(&self, app: &Application, listener: TcpListener) {
        let is_idle = self.bookings.is_empty();
        let mut begun = app.begun.subscribe();
        let peer = self.checks_peer.then(|| check_peer(listener.local_addr().unwrap()));
        let moment = sleep(self.stop);
        let stop = async move {
            if let Some(check) = peer {
                check.await;
            }
            // On a busy machine, the moment could otherwise precede all requests.
            drop(begun.wait_for(|begun| is_idle || begun.contains(&0)).await);
            moment.await;
        };
        let stop = stop.shared();
        tokio::join!(
            self.serve_routes(app, listener, stop.clone()),
            self.serve_second_port(&app.keeper, stop),
        );
    }

    async fn serve_second_port(&self, keeper: &Streamkeeper, stop: impl Future) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let routes = Router::new();
        match self.second_port {
            SecondPort::Absent => {}
            SecondPort::Stopped => {
                serve_until(listener, routes, keeper, stop, self.deadline()).await.unwrap();
            }
            SecondPort::Cancelled(time) => {
                let serving = serve_until(listener, routes, keeper, pending::<()>(), DEADLINE);
                timeout(time, serving).await.unwrap_err();
            }
        }
    }

    fn deadline(&self) -> Duration {
        if self.serving == Serving::PastDeadline { SHORT_DEADLINE } else { DEADLINE }
    }

    async fn serve_routes(
        &self,
        app: &Application,
        listener: TcpListener,
        stop: impl Future<Output = ()> + Send + 'static,
    ) {
        let keeper = app.keeper.clone();
        let routes = app.routes();
        let served = match self.serving {
            Serving::ServeUntil | Serving::PastDeadline => {
                serve_until(listener, routes, &keeper, stop, self.deadline()).await
            }
            Serving::Axum => {
                let stopping = async move {
                    stop.await;
                    keeper.begin_drain();
                };
                let routes = routes.into_make_service_with_connect_info::<SocketAddr>();
                axum::serve(listener, routes).with_graceful_shutdown(stopping).await
            }
        };
        served.unwrap();
    }
}

async fn book(address: SocketAddr, delay: Duration, booking: Booking) -> Result<(), String> {
    sleep(delay).await;
    let body = serde_json::to_vec(&booking).unwrap();
    let request = Request::new("POST", "/book").content("application/json", body);
    let response = Client::new(address).send(&request).await.map_err(|error| error.to_string())?;
    if response.status == 200 { Ok(()) } else { Err(response.text()) }
}

/// A route learns the address of its client.
async fn check_peer(address: SocketAddr) {
    let socket = TcpStream::connect(address).await.unwrap();
    let own_address = socket.local_addr().unwrap();
    let response = Connection::without_deadline(socket).send(&Request::new("GET", "/peer")).await;
    assert_eq!(response.text(), own_address.to_string());
}

async fn check_projection_has_ended(app: &Application) {
    let late = app.keeper.create("accounts/late", CreateRequest::json().body("1")).await.unwrap();
    let reached = app.progress.reached("accounts/late", late.next_offset, DEADLINE).await;
    assert_matches!(reached, Err(ProgressError::Ended));
}

/// The projection equals the ledger, and each confirmed booking is stored once, with its receipt.
/// Each confirmed answer is complete.
async fn check_next_start(dir: &Path, table: &Table, confirmed: &Confirmed) {
    let app = Application::start(dir, table.clone()).await;
    for question in &confirmed.questions {
        assert_eq!(question.check_stored(&app.keeper).await, Ok(()), "stored: {question:?}");
    }
    let mut stored = Vec::new();
    for account in ACCOUNTS {
        if matches!(app.keeper.metadata(account).await, Err(ReadError::NotFound)) {
            continue;
        }
        let ledger = app.keeper.load::<u64>(account).await.unwrap();
        app.progress.reached(account, ledger.next_offset, DEADLINE).await.unwrap();
        assert_eq!(table.bookings(account), ledger.items, "{account}");
        stored.extend(ledger.items);
    }
    let receipts = app.keeper.load::<u64>("receipts").await.unwrap().items;
    for id in &confirmed.bookings {
        let count = |ids: &[u64]| ids.iter().filter(|other| *other == id).count();
        assert_eq!([count(&stored), count(&receipts)], [1, 1], "booking {id}");
    }
    RunningServer::new(&app.keeper).finish();
    assert!(app.supervisor.shutdown(DEADLINE).await.is_clean());
    app.keeper.stopped().await;
}
