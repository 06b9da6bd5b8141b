//! Measures the `streamkeeper` binary side by side with other servers.
//!
//! One run compares *targets* (servers, each a child process) in *scenarios* (kinds of load) over
//! interleaved rounds, and prints medians and ratios. Only ratios within one run are meaningful:
//! see `README.md` for how to run it and `RESULTS.md` for results.

mod cli;
mod cluster;
mod compare;
mod credentials;
mod http;
mod listening;
mod load;
mod parse;
mod pinning;
mod process;
mod report;
mod scale;
mod scenario;
mod security;
mod servers;
mod shard;
mod stats;
mod target;
mod versus;

use std::process::ExitCode;

use clap::Parser;

use crate::cli::{Cli, Command};

/// Runs the command line.
pub fn run() -> ExitCode {
    let outcome = match Cli::parse().command {
        Command::Compare(compare) => compare::run(&compare),
        Command::Versus(versus) => versus::run(&versus),
        Command::Security(security) => security::run(&security),
        Command::Cluster(cluster) => cluster::run(&cluster),
        Command::Shard(shard) => shard::run(&shard),
        Command::Scale(scale) => scale::run(&scale),
        Command::List => {
            report::table::list();
            Ok(())
        }
        Command::InstallPeers { dir } => target::peers::install(&dir),
        Command::ServeAxum { port } => target::axum::serve(port),
        Command::ServeRelay { port } => target::relay::serve(port),
        Command::ServeRaw { port, file } => target::raw::serve(port, file.as_deref()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("streamkeeper-bench: {error}");
            ExitCode::FAILURE
        }
    }
}
