//! A short campaign of pauses, with the lease that users have and only the clients of a
//! [history](crate::crash::history). A busy machine may add takeovers, which do no harm.

use std::time::Duration;

use streamkeeper_testkit::rig::{self, Signal, Tool};
use tokio::time::sleep;

use crate::crash::history::Recording;
use crate::crash::nodes::{COUNT, Nodes};

/// Duration of the pause of a NATS server: longer than the lease.
const NATS_PAUSED: Duration = Duration::from_millis(2500);
/// Time for the clients before and after the pause of a node.
const TRAFFIC: Duration = Duration::from_millis(500);
/// Maximum number of pauses until one interrupts a write.
const MAX_PAUSES: usize = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn histories_with_pauses_of_a_node_and_of_nats_are_linearizable() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let seed = rig::seed();
    let at = (seed % COUNT as u64) as usize;
    let mut nodes = Nodes::start("2s", None).await;
    let mut history = Recording::start(seed, &nodes.addresses());
    for _ in 0..MAX_PAUSES {
        history.read_all(nodes.addresses()[0]).await;
        sleep(TRAFFIC).await;
        nodes.signal(at, Signal::STOP).expect("SIGSTOP");
        nodes.away = Some(at);
        let taken_over = history.read_all(nodes.addresses()[0]);
        let pause = async {
            taken_over.await;
            sleep(TRAFFIC).await;
        };
        history.while_paused(pause).await;
        nodes.signal(at, Signal::CONT).expect("SIGCONT");
        nodes.away = None;
        nodes.until_complete().await;
        if history.abandoned_writes() > 0 {
            break;
        }
    }
    assert!(history.abandoned_writes() > 0, "seed {seed}: no pause has interrupted a write");

    nodes.signal_nats(at, Signal::STOP).expect("SIGSTOP");
    sleep(NATS_PAUSED).await;
    nodes.signal_nats(at, Signal::CONT).expect("SIGCONT");
    nodes.until_healed().await;
    match history.check(nodes.addresses()[0]).await {
        Ok(figures) => eprintln!("pauses: {figures}"),
        Err(calls) => panic!("seed {seed}: {calls}"),
    }
}
