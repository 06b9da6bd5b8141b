//! The command line.

use clap::{Parser, Subcommand};
use streamkeeper_server::ServerConfig;

use crate::log::Log;
use crate::shell::{Completions, Manual};
use crate::verbs::Verb;

/// A Durable Streams server: append-only streams over HTTP.
///
/// Streams live at http://HOST:PORT/v1/stream/NAME. Try it:
///
///   curl -X PUT  localhost:4437/v1/stream/hello -H 'Content-Type: text/plain'
///   curl -X POST localhost:4437/v1/stream/hello -H 'Content-Type: text/plain' -d 'hi there'
///   curl         localhost:4437/v1/stream/hello
///
/// Without a command, it runs the server. `log` works on stored data and `key` on the file with API
/// keys. Most other commands are clients of a running server.
#[derive(Debug, Parser)]
#[command(
    name = "streamkeeper",
    version,
    verbatim_doc_comment,
    args_conflicts_with_subcommands = true
)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Option<Command>,

    #[command(flatten)]
    pub(crate) serve: ServerConfig,
}

/// The commands. Without one, the program runs the server.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run the server. `streamkeeper` without a command does the same
    Serve(Box<ServerConfig>),
    Config(crate::config::Config),
    Doctor(crate::doctor::Doctor),
    Demo(crate::demo::Demo),
    #[command(flatten)]
    Actors(Box<crate::actors::ActorCommand>),
    Backup(crate::backup::Backup),
    Restore(crate::restore::Restore),
    Cluster(crate::cluster::ClusterCommand),
    Key(crate::key::Key),
    Sign(crate::sign::Sign),
    #[command(flatten)]
    Verb(Box<Verb>),
    Log(Log),
    Completions(Completions),
    #[command(name = "man")]
    Manual(Manual),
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
    fn every_flag_has_its_variable() {
        for argument in Cli::command().get_arguments() {
            let Some(long) = argument.get_long().filter(|long| !["help", "version"].contains(long))
            else {
                continue;
            };
            let variable = format!("STREAMKEEPER_{}", long.replace('-', "_").to_uppercase());
            assert_eq!(argument.get_env().and_then(|env| env.to_str()), Some(variable.as_str()));
        }
    }
}
