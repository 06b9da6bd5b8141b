//! The command line.

use std::path::PathBuf;

use clap::builder::PossibleValuesParser;
use clap::{Args, Parser, Subcommand, value_parser};

use crate::parse;
use crate::scenario::{self, Scenario};
use crate::servers::{PEERS_DIR, Servers};

/// Measures streamkeeper side by side with other servers, in one run, and prints ratios.
#[derive(Debug, Parser)]
#[command(name = "streamkeeper-bench", version)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run scenarios against every target in interleaved rounds, and print a table
    Compare(Compare),
    /// Compare two builds of the server in alternating rounds, and report regressions
    Versus(Box<Versus>),
    /// Measure the cost of API keys, tokens and TLS for an append, compared with an open server and
    /// with nginx terminating TLS
    Security(Security),
    /// Compare clusters of three nodes: ours on NATS servers, and Ursula's
    Cluster(Cluster),
    /// Fill a shard of a cluster to several sizes; print what operations on small, old streams make
    /// NATS read
    Shard(Shard),
    /// Create very many streams and one long one; print their cost and the effect of a restart
    Scale(Scale),
    /// List all scenarios with their descriptions
    List,
    /// Install the known peers from crates.io and npm
    InstallPeers {
        /// Installation directory; pass it later as --peers-dir
        #[arg(default_value = PEERS_DIR)]
        dir: PathBuf,
    },
    /// Run the target `axum`
    #[command(hide = true)]
    ServeAxum {
        /// Port on 127.0.0.1
        port: u16,
    },
    /// Run the target `relay`
    #[command(hide = true)]
    ServeRelay {
        /// Port on 127.0.0.1
        port: u16,
    },
    /// Run the target `raw` or `raw-synced`
    #[command(hide = true)]
    ServeRaw {
        /// Port on 127.0.0.1
        port: u16,
        /// File for all requests, synced before each response
        file: Option<PathBuf>,
    },
}

/// Options of a comparison.
#[derive(Debug, Args)]
pub(crate) struct Compare {
    /// Scenario to run; may be repeated. Default: all
    #[arg(long = "scenario", value_name = "NAME", value_parser = PossibleValuesParser::new(scenario::names()))]
    pub(crate) scenarios: Vec<String>,

    /// Run one short round with little data: checks that everything works, without meaningful
    /// figures
    #[arg(long)]
    pub(crate) quick: bool,

    /// Number of measurements of each target in each scenario; targets alternate
    #[arg(long, default_value_t = 5, default_value_if("quick", "true", "1"),
          value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,

    /// Duration of one measurement, after its warm-up
    #[arg(long, default_value_t = 3.0, default_value_if("quick", "true", "1"),
          value_name = "SECONDS", value_parser = parse::seconds)]
    pub(crate) seconds: f64,

    /// Duration of the warm-up of one measurement
    #[arg(long, default_value_t = 0.5, default_value_if("quick", "true", "0.2"),
          value_name = "SECONDS", value_parser = parse::seconds)]
    pub(crate) warm_up: f64,

    /// Size of the replayed stream (replay-*, mixed, retention)
    #[arg(long, default_value_t = 256, default_value_if("quick", "true", "32"),
          value_name = "MIB", value_parser = value_parser!(u64).range(1..))]
    pub(crate) replay_mib: u64,

    /// Size of the long stream (seek, rtt-late, history)
    #[arg(long, default_value_t = 256, default_value_if("quick", "true", "32"),
          value_name = "MIB", value_parser = value_parser!(u64).range(2..))]
    pub(crate) history_mib: u64,

    /// Number of streams in the scenario `memory`
    #[arg(long, default_value_t = 5000, default_value_if("quick", "true", "1000"),
          value_name = "N", value_parser = parse::count)]
    pub(crate) memory_streams: usize,

    /// Time for which the scenario `memory` waits for streams to become dormant; 0 does not wait
    #[arg(long, default_value_t = 0, value_name = "SECONDS")]
    pub(crate) dormant_wait: u64,

    /// Appends per second of all writers together, in scenarios with a fixed rate (append-paced,
    /// mixed, retention)
    #[arg(long, default_value_t = 2000, default_value_if("quick", "true", "500"),
          value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) rate: u32,

    /// Number of answers at once (answers, answers-post)
    #[arg(long, default_value_t = 1000, default_value_if("quick", "true", "100"),
          value_name = "N", value_parser = parse::count)]
    pub(crate) answers: usize,

    /// Tokens per second of each answer
    #[arg(long, default_value_t = 8, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) tokens: u32,

    /// Number of subscriptions in the scenario `subscriptions`
    #[arg(long, default_value_t = 10_000, default_value_if("quick", "true", "100"),
          value_name = "N", value_parser = parse::count)]
    pub(crate) subscriptions: usize,

    /// Maximum time of one measurement, including preparation, before it counts as failed
    #[arg(
        long,
        default_value_t = 300,
        default_value_if("quick", "true", "90"),
        value_name = "SECONDS"
    )]
    pub(crate) patience: u64,

    #[command(flatten)]
    pub(crate) servers: Servers,

    /// Write all measurements to a file
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
}

/// Options of a comparison of two builds.
#[derive(Debug, Args)]
pub(crate) struct Versus {
    /// The `streamkeeper` binary of the old build
    #[arg(long, value_name = "FILE")]
    pub(crate) old: PathBuf,

    /// The `streamkeeper` binary of the new build
    #[arg(long, value_name = "FILE")]
    pub(crate) new: PathBuf,

    /// Storage to measure with; may be repeated
    #[arg(long = "storage", value_name = "NAME", default_values = ["memory", "log"],
          value_parser = ["memory", "log"])]
    pub(crate) storages: Vec<String>,

    /// Run both builds at the same time on the same cores, instead of in turns. Compares rates
    /// precisely on a busy machine; latencies mean nothing
    #[arg(long)]
    pub(crate) together: bool,

    #[command(flatten)]
    pub(crate) compare: Compare,
}

/// Options of the measurement of authentication and TLS.
#[derive(Debug, Args)]
pub(crate) struct Security {
    /// Number of measurements of each variant; they alternate
    #[arg(long, default_value_t = 200, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,

    /// Duration of one measurement: short, because the speed of a shared machine changes from
    /// second to second
    #[arg(long, default_value_t = 0.06, value_name = "SECONDS", value_parser = parse::seconds)]
    pub(crate) seconds: f64,

    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// Options of the comparison of clusters.
#[derive(Debug, Args)]
pub(crate) struct Cluster {
    /// Number of measurements of each cluster for each kind of load; clusters alternate
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,

    /// Duration of one measurement, after its warm-up
    #[arg(long, default_value_t = 3.0, value_name = "SECONDS", value_parser = parse::seconds)]
    pub(crate) seconds: f64,

    /// Number of streams
    #[arg(long, default_value_t = 10_000, value_name = "N", value_parser = parse::count)]
    pub(crate) streams: usize,

    /// Number of shards (ours) and groups (Ursula's); a multiple of 3
    #[arg(long, default_value_t = 12, value_name = "N", value_parser = parse::count)]
    pub(crate) shards: usize,

    /// Size of the long stream that a reader catches up with
    #[arg(long, default_value_t = 64, value_name = "MIB", value_parser = value_parser!(u64).range(1..))]
    pub(crate) replay_mib: u64,

    /// Directory in which `install-peers` installed the known peers
    #[arg(long, env = "STREAMKEEPER_BENCH_PEERS", default_value = PEERS_DIR, value_name = "DIR")]
    pub(crate) peers_dir: PathBuf,
}

/// Options of the measurement of a large shard.
#[derive(Debug, Args)]
pub(crate) struct Shard {
    /// Sizes of the shard
    #[arg(long, default_value = "300,3000", value_delimiter = ',', value_name = "MB", value_parser = parse::count)]
    pub(crate) megabytes: Vec<usize>,

    /// Number of streams, at each size
    #[arg(long, default_value_t = 1000, value_name = "N", value_parser = parse::count)]
    pub(crate) streams: usize,

    /// Number of NATS servers
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = parse::count)]
    pub(crate) servers: usize,
}

/// Options of the scaling measurement.
#[derive(Debug, Args)]
pub(crate) struct Scale {
    /// Number of streams
    #[arg(long, default_value_t = 1_000_000, value_name = "N", value_parser = parse::count)]
    pub(crate) streams: usize,

    /// Duration of the measurement of appends in each step
    #[arg(long, default_value_t = 3.0, value_name = "SECONDS", value_parser = parse::seconds)]
    pub(crate) seconds: f64,

    /// Time to wait for the streams to become dormant before memory is read; 0 does not wait
    #[arg(long, default_value_t = 0, value_name = "SECONDS")]
    pub(crate) dormant_wait: u64,

    #[command(flatten)]
    pub(crate) servers: Servers,

    /// Write all measurements to a file
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
}

impl Compare {
    /// Returns the scenarios to run, in the order of the list.
    pub(crate) fn scenarios(&self) -> Vec<&'static Scenario> {
        let named = |scenario: &&Scenario| {
            self.scenarios.is_empty() || self.scenarios.iter().any(|name| name == scenario.name)
        };
        scenario::ALL.iter().filter(named).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn quick_changes_defaults_only() {
        let parse = |arguments: &[&str]| {
            let words = ["bench", "compare"].iter().chain(arguments);
            match Cli::try_parse_from(words).unwrap().command {
                Command::Compare(compare) => (compare.rounds, compare.seconds),
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(parse(&[]), (5, 3.0));
        assert_eq!(parse(&["--quick"]), (1, 1.0));
        assert_eq!(parse(&["--quick", "--rounds", "2"]), (2, 1.0));
    }
}
