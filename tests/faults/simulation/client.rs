//! An HTTP client on a simulated network, which delays and loses requests and responses.

use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use streamkeeper_testkit::{Connection, Request, Response};
use tokio::io::DuplexStream;
use tokio::time::{sleep, timeout};

use super::plan::Feature;
use super::state::Simulation;

/// The time within which the server must answer every request.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// On a lossy network, one in this many requests gets no response.
const LOSS: u32 = 30;

/// The number of characters of a body that the transcript shows.
const SHOWN: usize = 60;

/// A client with at most one connection.
pub(super) struct Client {
    pub(super) sim: Rc<Simulation>,
    pub(super) rng: SmallRng,
    is_lossy: bool,
    connection: Option<Connection<DuplexStream>>,
}

impl Client {
    /// Creates a client on the network that the plan has chosen.
    pub(super) fn new(sim: &Rc<Simulation>) -> Self {
        Self { is_lossy: sim.plan.has(Feature::LossyNetwork), ..Self::reliable(sim) }
    }

    /// Creates a client that loses nothing.
    pub(super) fn reliable(sim: &Rc<Simulation>) -> Self {
        Self { sim: sim.clone(), rng: sim.rng(), is_lossy: false, connection: None }
    }

    /// Sends a request about a stream, and adds both to the transcript. Returns `None` if the
    /// connection broke before the response.
    pub(super) async fn send(&mut self, name: &str, request: Request) -> Option<Response> {
        let request = request.header("host", "localhost");
        self.travel().await;
        let response = if self.is_lossy && self.rng.random_ratio(1, LOSS) {
            self.lose_response(&request).await;
            None
        } else {
            let exchanged = timeout(RESPONSE_TIMEOUT, self.exchange(&request)).await;
            exchanged.unwrap_or_else(|_| self.sim.fail(name, format!("no answer: {request:?}")))
        };
        let query = request.target().split_once('?').map_or("", |(_, query)| query);
        let answer = response.as_ref().map_or_else(|| "no response".to_owned(), summary);
        self.sim.note(format!("{} {name} {query}: {answer}", request.method()));
        self.travel().await;
        response
    }

    /// Waits for a random time of at most `longest` milliseconds.
    pub(super) async fn pause(&mut self, longest: u64) {
        sleep(Duration::from_millis(self.rng.random_range(0..=longest))).await;
    }

    async fn travel(&mut self) {
        if self.sim.plan.latency > 0 {
            self.pause(self.sim.plan.latency).await;
        }
    }

    async fn exchange(&mut self, request: &Request) -> Option<Response> {
        let connect = || self.sim.server().connect();
        let mut connection = self.connection.take().unwrap_or_else(connect);
        let response = connection.try_response_to(request).await?;
        if !response.closes_connection() {
            self.connection = Some(connection);
        }
        Some(response)
    }

    /// Breaks the connection before, while or after the server works on the request.
    async fn lose_response(&mut self, request: &Request) {
        self.connection = None;
        if self.rng.random_ratio(1, 4) {
            return;
        }
        let mut connection = self.sim.server().connect();
        connection.write(&request.encode()).await;
        self.pause(20).await;
    }
}

/// Formats on one line what must be the same in each run of a seed.
fn summary(response: &Response) -> String {
    let offset = response.header("stream-next-offset").unwrap_or("-");
    let closed = if response.closed() { " closed" } else { "" };
    if response.status >= 400 {
        return format!("{} {} {offset}{closed}", response.status, response.code());
    }
    let body: String = response.text().chars().take(SHOWN).collect();
    format!("{} {offset}{closed} {} bytes {body:?}", response.status, response.body.len())
}
