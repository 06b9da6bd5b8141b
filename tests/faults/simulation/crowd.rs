//! Small streams and one large one fill the disk. Deleting the small ones must free it.

use std::rc::Rc;
use std::time::Duration;

use futures::future::join_all;
use streamkeeper_testkit::Request;
use tokio::time::sleep;

use super::client::Client;
use super::model::{Change, StreamModel};
use super::state::{Access, RECOVERY, Simulation, Trouble};
use super::writes::Outcome;

/// The number of clients, and of the streams that each creates.
const CLIENTS: usize = 20;
const STREAMS: usize = 25;
/// The free space at the beginning, in bytes.
const FREE: u64 = 800 << 10;

const FILLER: &str = "filler/0";

pub(super) async fn fill_and_delete(sim: &Rc<Simulation>) {
    sim.disk.set_capacity(Some(sim.disk.used() + FREE));
    for_each_stream(sim, "PUT", 201).await;
    sim.begin(Trouble::FullDisk);
    let mut client = Client::reliable(sim);
    client.create(StreamModel::new(FILLER.into(), false), None).await;
    // Compaction may free some space after the first refusal.
    for _ in 0..3 {
        while client.append(FILLER, 8_000, false).await == Outcome::Written {}
        sleep(RECOVERY).await;
    }
    for_each_stream(sim, "DELETE", 204).await;
    sleep(RECOVERY).await;
    sim.end(Trouble::FullDisk);
    for _ in 0..6 {
        client.append(FILLER, 8_000, false).await;
    }
    client.write(FILLER, |_, _| Change::Delete).await;
    sim.disk.set_capacity(None);
}

/// Sends a request to each small stream. On a full disk it may have to wait for compaction.
async fn for_each_stream(sim: &Rc<Simulation>, method: &str, status: u16) {
    join_all((0..CLIENTS).map(async |owner| {
        let mut client = Client::reliable(sim);
        for index in 0..STREAMS {
            let name = format!("crowd/a-customer-with-a-long-name/{owner}/{index}/answer");
            let body = if method == "PUT" { "twenty bytes of text" } else { "" };
            let request = Request::stream(method, &name).content("text/plain", body);
            let mut waited = Duration::ZERO;
            loop {
                let response = client.send(&name, request.clone()).await.expect("nothing is lost");
                if response.status == status {
                    break;
                }
                if !sim.excuses(&name, Access::Write).contains(&&*response.code())
                    || waited > RECOVERY
                {
                    sim.fail(&name, format!("after {waited:?}: {}", response.summary()));
                }
                sleep(Duration::from_secs(5)).await;
                waited += Duration::from_secs(5);
            }
        }
    }))
    .await;
}
