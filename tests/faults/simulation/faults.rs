//! The faults that strike while the clients of a shift work.

use std::rc::Rc;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use streamkeeper::Streamkeeper;
use streamkeeper::server::ServerExt;
use streamkeeper_storage_log::Syscall;
use tokio::time::sleep;

use super::client::Client;
use super::clients::SHIFT;
use super::model::StreamModel;
use super::plan::{Feature, pick};
use super::state::{DAY, HOUR, Simulation, Trouble};
use super::writes::Outcome;

/// The end of a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Ending {
    PowerLoss,
    /// SIGKILL. Written data remains, whether it was synced or not.
    Killed,
    Shutdown,
}

/// Waits for a random moment of the shift.
pub(super) async fn some_time(rng: &mut SmallRng) {
    sleep(SHIFT.mul_f64(rng.random::<f64>() * 0.6)).await;
}

/// Kills actors, workers and supervisors, each at most once. No client may notice.
pub(super) async fn kill_nodes(sim: &Rc<Simulation>) {
    let mut rng = sim.rng();
    let keeper = sim.server().keeper.clone();
    let mut killed = Vec::new();
    sim.receivers.allow_repeats();
    for _ in 0..8 {
        sleep(Duration::from_millis(rng.random_range(0..2_500))).await;
        let Some(path) = paths(&keeper).await.choose(&mut rng).cloned() else { continue };
        if !killed.contains(&path) {
            let was_running = keeper.kill_node(&path).await;
            sim.note(format!("kill {} : {was_running}", path.replacen('/', " ", 1)));
            killed.push(path);
        }
    }
}

/// Returns the paths of the tree's nodes, and of some actors, in an order that the seed determines.
async fn paths(keeper: &Streamkeeper) -> Vec<String> {
    let tree = keeper.tree_root().await;
    // The tree shows an arbitrary selection of the streams.
    let nodes = tree.nodes().into_iter().skip(1).map(|node| node.path.clone());
    let mut paths: Vec<_> = nodes.filter(|path| !path.starts_with("stream_supervisor/")).collect();
    paths.sort();
    let actors = keeper.processes(None, 1_000).streams;
    paths.extend(actors.iter().map(|actor| format!("stream_supervisor/{}", actor.name)));
    paths
}

/// Ends the process in the middle of one of the next calls to the disk.
pub(super) async fn cut_power(sim: &Simulation) -> Ending {
    let mut rng = sim.rng();
    some_time(&mut rng).await;
    // Requests fail between that call and the end of the process.
    sim.begin(Trouble::BrokenDisk);
    sim.disk.crash_at(rng.random_range(1..30));
    for _ in 0..500 {
        if sim.disk.is_down() {
            break;
        }
        sleep(Duration::from_millis(4)).await;
    }
    sim.end(Trouble::BrokenDisk);
    pick(&mut rng, &[Ending::PowerLoss, Ending::PowerLoss, Ending::Killed])
}

/// Lets the machine's clock step on some days. Returns whether it has.
pub(super) async fn step_clock_sometimes(sim: &Simulation) -> bool {
    let mut rng = sim.rng();
    let steps = sim.plan.has(Feature::ClockSteps) && rng.random_ratio(1, 3);
    if steps {
        sim.step_clock(pick(&mut rng, &[HOUR, 3 * DAY, 10 * DAY, -HOUR, -3 * DAY]));
        // The server looks at the clock once a second, and then stores what it has seen.
        sleep(Duration::from_secs(3)).await;
    }
    steps
}

/// Shuts the server down in order.
pub(super) async fn shut_down(sim: &Simulation) -> Ending {
    sim.server().shut_down(sim).await;
    Ending::Shutdown
}

/// Lets another program take the free space of the disk, or lets the disk fail.
pub(super) async fn begin_outage(sim: &Rc<Simulation>, trouble: Trouble) {
    sim.begin(trouble);
    if trouble == Trouble::FullDisk {
        sim.disk.set_capacity(Some(sim.disk.used()));
        // The journal has space that it has allocated before.
        let name = format!("filler/{}", sim.tick());
        let mut client = Client::reliable(sim);
        client.create(StreamModel::new(name.clone(), false), None).await;
        for size in [4_000, 400, 2] {
            while client.append(&name, size, false).await == Outcome::Written {}
        }
        return;
    }
    let all = [Syscall::Write, Syscall::Sync, Syscall::Create, Syscall::Open, Syscall::Read];
    let calls = pick::<&[Syscall]>(&mut sim.rng(), &[&all, &all[..1], &all[1..2], &all[4..]]);
    calls.iter().for_each(|call| sim.disk.set_rate(*call, 1));
}

/// Makes the disk work again. The caller ends the trouble when the server has had time to recover.
pub(super) fn repair_disk(sim: &Simulation) {
    sim.note("the disk works again");
    sim.disk.set_capacity(None);
    sim.disk.clear_faults();
}
