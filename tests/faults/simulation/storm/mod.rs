//! A storm of a few seconds, in which clients race for the same streams. Commits fail and panic,
//! and actors are killed. The responses are compared with the records that became durable.

mod brief;
mod lasting;

use std::assert_matches;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use rand::RngExt;
use streamkeeper::storage::Storage;
use streamkeeper_testkit::{Request, Response};
use streamkeeper_testkit_embedded::racing;
use tokio::time::sleep;

use self::brief::TTL;
use self::lasting::{Producer, Reader};
use super::client::Client;
use super::plan::pick;
use super::state::{Millis, SECOND, Simulation};
use crate::storm::kit::{Fate, name};

const LENGTH: Millis = 6 * SECOND;
/// The time after which readers must have reached the end of their closed streams.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The numbers of producers, readers and clients of short-lived streams.
const PRODUCERS: usize = 24;
const READERS: usize = 12;
const BRIEF: usize = 12;

pub(super) async fn run(sim: &Rc<Simulation>) {
    let end = sim.now() + LENGTH;
    let mut producers: Vec<_> = (0..PRODUCERS).map(|id| Producer::new(sim, id)).collect();
    let mut readers: Vec<_> = (0..READERS).map(|id| Reader::new(sim, id)).collect();
    let write = async {
        join_all(producers.iter_mut().map(|producer| producer.run(end))).await;
        join_all(producers.iter_mut().map(Producer::close)).await;
    };
    let read = join_all(readers.iter_mut().map(Reader::run));
    let come_and_go = join_all((0..BRIEF).map(|id| brief::race(sim, id, end)));
    let racers = tokio::select! {
        biased;
        (_, _, racers) = async { tokio::join!(biased; write, read, come_and_go) } => racers,
        never = operate(sim, end) => match never {},
        () = sleep(TIMEOUT) => panic!("the clients of the storm do not finish"),
    };
    sim.server().faults.lock().calm();
    // Streams with a TTL expire by themselves, even if they are dormant.
    sleep(3 * TTL + Duration::from_secs(10)).await;
    let left = sim.server().log.list("brief/ttl/", None, 100).await.expect("the log lists");
    assert!(left.is_empty(), "outlived their TTL: {left:?}");
    lasting::check(sim, &producers, &readers);
    racing::check(&brief::NAMES.map(brief::target), &racers, &sim.server().storage.journal());
    let mut client = Client::reliable(sim);
    for name in lasting::NAMES.into_iter().chain(brief::NAMES) {
        let response = client.ask("DELETE", name, &[], "").await.expect("nothing is lost");
        assert_matches!(response.status, 204 | 404, "{name}: {response:?}");
    }
}

/// Kills actors during the storm. Then ends the faults, and keeps lifting quarantines.
async fn operate(sim: &Simulation, end: Millis) -> Infallible {
    let mut rng = sim.rng();
    let server = sim.server();
    let killed = lasting::NAMES.iter().filter(|name| name.starts_with(Fate::Killed.prefix()));
    let victims: Vec<_> = killed.copied().chain(brief::NAMES).collect();
    while sim.now() < end {
        let victim = pick(&mut rng, &victims);
        let was_running = server.keeper.kill(victim);
        sim.note(format!("kill {victim} : {was_running}"));
        sleep(Duration::from_millis(rng.random_range(50..600))).await;
    }
    server.faults.lock().calm();
    loop {
        for name in lasting::NAMES.map(name) {
            let lifted = server.keeper.lift_quarantine(&name).await;
            if lifted != Ok(false) {
                sim.note(format!("lift {name} : {lifted:?}"));
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

impl Client {
    /// Sends a request that has no model. `path` is a name, and may have a query.
    async fn ask(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, String)],
        body: &str,
    ) -> Option<Response> {
        let mut request = Request::stream(method, path).body(body);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        self.send(path.split('?').next().unwrap_or(path), request).await
    }
}
