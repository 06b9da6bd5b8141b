//! Comparison of clusters: three nodes each, all running, measured alternately under the same load.
//!
//! Every write is synced by each replica. The nodes and the load generator share the cores, so
//! processor time is more meaningful than rates.

mod client;
mod nodes;
mod tokens;
mod work;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Builder;

use self::nodes::Cluster;
use self::work::WORKS;
use crate::cli;
use crate::load::Window;
use crate::process;
use crate::report::{self, Measured};

/// The warm-up of each kind of load.
const WARM_UP: Duration = Duration::from_millis(500);

/// Starts the clusters, measures them in rounds, and prints a table for each kind of load.
pub(crate) fn run(options: &cli::Cluster) -> io::Result<()> {
    process::raise_open_files()?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let clusters: Vec<Arc<Cluster>> = nodes::start(options)?.into_iter().map(Arc::new).collect();
    let bytes = options.replay_mib << 20;
    for cluster in &clusters {
        eprintln!("{}: creating {} streams", cluster.kind.name(), options.streams);
        runtime.block_on(work::prepare(cluster, options.streams, bytes))?;
    }
    let window = Window { warm_up: WARM_UP, measured: Duration::from_secs_f64(options.seconds) };
    for work in WORKS {
        let clusters = Vec::from_iter(clusters.iter().filter(|cluster| work.suits(cluster.kind)));
        let mut measured: Vec<Measured> =
            clusters.iter().map(|cluster| Measured::new(cluster.kind.name().to_owned())).collect();
        for round in 0..options.rounds {
            let mut turns: Vec<_> = clusters.iter().zip(&mut measured).collect();
            if round % 2 == 1 {
                turns.reverse();
            }
            for (cluster, measured) in turns {
                let sample = runtime.block_on(work.run(cluster, options.streams, window))?;
                eprintln!("{} {}/{}: {}", work.about(), round + 1, options.rounds, measured.target);
                measured.samples.push(sample);
            }
        }
        report::cluster::print(work.about(), work.unit(), &measured);
    }
    report::cluster::print_note();
    Ok(())
}
