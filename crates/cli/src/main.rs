//! The `streamkeeper` binary: a Durable Streams server, its tools, and a client of any server.

mod actors;
mod allocator;
mod backlog;
mod backup;
mod chain;
mod cli;
mod cluster;
mod config;
mod demo;
mod doctor;
mod findings;
mod fork_sources;
mod help;
mod hints;
mod invocation;
mod key;
mod log;
mod messages;
mod platform;
mod progress;
mod remote;
mod restore;
mod serve;
mod shell;
mod sign;
mod terminal;
mod trial;
mod values;
mod verbs;

use std::process::ExitCode;

use clap::CommandFactory;
use streamkeeper_server::config::{LoggingConfig, Settings};
use streamkeeper_server::logging;

use cli::{Cli, Command};
use invocation::Invocation;
use terminal::exit::Failure;

fn main() -> ExitCode {
    let Invocation { cli, matches, file } = Invocation::read();
    let warnings = || config::warnings(&Cli::command());
    match cli.command {
        None => serve::run(Settings::new(cli.serve, &matches, &file), &warnings()),
        Some(Command::Serve(config)) => {
            let matches = matches.subcommand_matches("serve").unwrap_or(&matches);
            serve::run(Settings::new(*config, matches, &file), &warnings())
        }
        Some(Command::Config(config)) => ended(config.run(&Cli::command(), &matches, &file)),
        // Without a log, which would bury the demo's own lines below those of each crash.
        Some(Command::Demo(demo)) => ended(demo.run()),
        Some(command) => run(command, &cli.serve.logging),
    }
}

fn run(command: Command, logging: &LoggingConfig) -> ExitCode {
    // The commands report a server that does not answer, and work that fails, themselves.
    let quiet = "warn,streamkeeper_client::request=error,streamkeeper_client::subscriptions=error"
        .parse()
        .unwrap_or_else(|_| logging.log_level.clone());
    let _log = logging::start(&LoggingConfig { log_level: quiet, ..logging.clone() });
    // A log has many files, and its tools open all of them, as the server does. Verbs keep the
    // limit, because they start other programs.
    if !matches!(command, Command::Verb(_)) {
        drop(rlimit::increase_nofile_limit(u64::MAX));
    }
    match command {
        Command::Log(log) => log.run(),
        // These commands were already handled above.
        Command::Serve(_) | Command::Config(_) | Command::Demo(_) => ExitCode::SUCCESS,
        Command::Backup(backup) => backup.run(),
        Command::Restore(restore) => restore.run(),
        Command::Doctor(doctor) => doctor.run(),
        Command::Actors(actors) => ended(actors.run()),
        Command::Cluster(cluster) => ended(cluster.run()),
        Command::Key(key) => ended(key::run(key).map_err(Failure::from)),
        Command::Sign(sign) => ended(sign::run(&sign).map_err(Failure::from)),
        Command::Verb(verb) => verbs::run(*verb),
        Command::Completions(completions) => ended(completions.run(Cli::command())),
        Command::Manual(manual) => ended(manual.run(Cli::command())),
    }
}

fn ended(done: Result<(), Failure>) -> ExitCode {
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}
