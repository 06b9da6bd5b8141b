//! Reads the command line of the process, with its variables and its configuration file.

use std::process;

use clap::{ArgMatches, CommandFactory, FromArgMatches};
use streamkeeper_server::config::file::{ConfigFile, load};
use streamkeeper_server::config::{Settings, variable};
use streamkeeper_server::logging::is_journal;

use crate::cli::{Cli, Command};
use crate::help::arranged;
use crate::hints::with_hint;
use crate::terminal::notes::note_error;
use crate::values::read_alike;

/// The whole command line with its variables and its file.
pub(crate) struct Invocation {
    pub(crate) cli: Cli,
    pub(crate) matches: ArgMatches,
    pub(crate) file: ConfigFile,
}

impl Invocation {
    /// Parses the command line, or prints the error and ends the process.
    pub(crate) fn read() -> Self {
        let loaded = load(command(), std::env::args_os());
        let first = std::env::args_os().nth(1).unwrap_or_default();
        let hinted = |error| with_hint(error, &first.to_string_lossy());
        let loaded = loaded.unwrap_or_else(|error| exit(&hinted(error)));
        let cli = Cli::from_arg_matches(&loaded.matches).unwrap_or_else(|error| exit(&error));
        Self { cli, matches: loaded.matches, file: loaded.file }
    }
}

/// Ends the process as clap does, but tells the journal of systemd that the message is an error.
fn exit(error: &clap::Error) -> ! {
    if error.use_stderr() && is_journal() {
        note_error(error.to_string().trim_end());
        process::exit(error.exit_code());
    }
    error.exit()
}

/// The settings of the server that this command line starts, read again from its variables and its
/// file.
pub(crate) fn settings() -> Result<Settings, String> {
    let command = command();
    let loaded = load(command, std::env::args_os()).map_err(reason)?;
    let cli = Cli::from_arg_matches(&loaded.matches).map_err(reason)?;
    let matches = loaded.matches.subcommand_matches("serve").unwrap_or(&loaded.matches);
    let config = match cli.command {
        Some(Command::Serve(config)) => *config,
        _ => cli.serve,
    };
    Ok(Settings::new(config, matches, &loaded.file))
}

/// The error message without clap's hints, which are for interactive use.
fn reason(error: clap::Error) -> String {
    let text = error.to_string();
    let said = text.split("\n\n").next().unwrap_or_default();
    said.trim_start_matches("error: ").to_owned()
}

/// The command line as it is parsed: empty variables count as unset.
fn command() -> clap::Command {
    variable::ignore_empty(read_alike(arranged(Cli::command())))
}
