//! The verbs of the command line against a server: each is a client of the protocol.

pub(crate) mod address;
mod append;
mod bench;
mod binding;
mod colour;
mod conditions;
pub(crate) mod connection;
mod context;
mod credential;
mod delete;
mod erase;
pub(crate) mod exit;
mod explain;
mod form;
mod incoming;
mod input;
pub(crate) mod items;
mod list;
mod manage;
mod name;
mod nearest;
pub(crate) mod output;
mod ping;
mod position;
mod read;
mod selection;
pub(crate) mod server;
mod sub;
mod tail;
mod trim;
mod waiting;

use std::process::ExitCode;

use clap::Subcommand;
use tokio::signal::unix::{SignalKind, signal};

use exit::Failure;

/// Commands for streams, on any server of the protocol.
#[derive(Debug, Subcommand)]
pub(crate) enum Verb {
    Create(manage::Create),
    #[command(visible_alias = "pub")]
    Append(append::Append),
    #[command(visible_alias = "cat")]
    Read(read::Read),
    Tail(tail::Tail),
    #[command(visible_alias = "info")]
    Head(manage::Head),
    #[command(visible_alias = "ls")]
    List(list::List),
    Trim(trim::Trim),
    Erase(erase::Erase),
    Close(manage::Close),
    #[command(visible_alias = "rm")]
    Delete(delete::Delete),
    Fork(manage::Fork),
    Sub(sub::Sub),
    Ping(ping::Ping),
    Bench(bench::Bench),
    Context(context::Context),
}

/// Runs a verb. Data goes to standard output, everything else to standard error.
pub(crate) fn run(verb: Verb) -> ExitCode {
    match block_on(carry_out(verb)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Runs the future of a command in a new runtime.
pub(crate) fn block_on<T>(work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let runtime = runtime.map_err(Failure::general)?;
    let done = runtime.block_on(work);
    // A read of standard input cannot be cancelled; the process does not wait for it.
    runtime.shutdown_background();
    done
}

async fn carry_out(verb: Verb) -> Result<(), Failure> {
    match verb {
        Verb::Create(create) => create.run().await,
        Verb::Append(append) => append.run().await,
        Verb::Read(read) => read.run().await,
        Verb::Tail(tail) => tail.run().await,
        Verb::Head(head) => head.run().await,
        Verb::List(list) => list.run().await,
        Verb::Trim(trim) => trim.run().await,
        Verb::Erase(erase) => erase.run().await,
        Verb::Close(close) => close.run().await,
        Verb::Delete(delete) => delete.run().await,
        Verb::Fork(fork) => fork.run().await,
        Verb::Sub(sub) => sub.run().await,
        Verb::Ping(ping) => ping.run().await,
        Verb::Bench(bench) => bench.run().await,
        Verb::Context(context) => context.run(),
    }
}

/// Waits for SIGTERM, with which service managers stop a program.
async fn terminated() {
    match signal(SignalKind::terminate()) {
        Ok(mut signals) => drop(signals.recv().await),
        Err(_) => std::future::pending().await,
    }
}

/// Waits for Ctrl-C.
async fn interrupted() {
    if tokio::signal::ctrl_c().await.is_err() {
        // The platform has no such signal.
        std::future::pending().await
    }
}
