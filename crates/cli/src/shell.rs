//! Generates shell completions and man pages from the definition of the command line.

use std::io::{self, IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::process::{Command as Process, Stdio};

use clap::{Arg, Args, Command, ValueHint};
use clap_complete::Shell;
use clap_mangen::Man;

use crate::help::arranged;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::output::Output;

/// Completion of stream names, which the generated scripts lack.
const BASH_STREAMS: &str = include_str!("streams.bash");
const FISH_STREAMS: &str = include_str!("streams.fish");
const ZSH_STREAMS: &str = include_str!("streams.zsh");

/// Commands that take the name of a stream.
const OF_STREAMS: [&str; 10] =
    ["append", "read", "tail", "head", "list", "trim", "erase", "close", "delete", "fork"];

/// Print a shell completion script
///
/// For bash:  streamkeeper completions bash > /etc/bash_completion.d/streamkeeper
/// For zsh:   streamkeeper completions zsh > "${fpath[1]}/_streamkeeper"
/// For fish:  streamkeeper completions fish > ~/.config/fish/completions/streamkeeper.fish
#[derive(Debug, Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Completions {
    /// The shell
    shell: Shell,
}

/// Show the manual, or write a man page for each command
///
/// On a terminal, opens the manual with `man`. Otherwise, prints its roff source.
///
/// To install it:  streamkeeper man --dir /usr/local/share/man/man1
#[derive(Debug, Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Manual {
    /// Write a man page for each command to this directory, which must exist
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl Completions {
    pub(crate) fn run(self, cli: Command) -> Result<(), Failure> {
        let mut script = Vec::new();
        let mut command = with_stream_hints(arranged(cli));
        clap_complete::generate(self.shell, &mut command, "streamkeeper", &mut script);
        let script = String::from_utf8(script).map_err(Failure::general)?;
        print(with_streams(self.shell, script).as_bytes())
    }
}

/// Marks the arguments that take the name of a stream, or its URL.
fn with_stream_hints(command: Command) -> Command {
    let is_stream = |flag: &Arg| ["stream", "source", "prefix"].contains(&flag.get_id().as_str());
    OF_STREAMS.iter().fold(command, |command, name| {
        command.mut_subcommand(name, |command| {
            command.mut_args(
                |flag| if is_stream(&flag) { flag.value_hint(ValueHint::Url) } else { flag },
            )
        })
    })
}

/// Adds the completion of stream names to a generated script.
fn with_streams(shell: Shell, script: String) -> String {
    match shell {
        Shell::Bash => script + BASH_STREAMS,
        Shell::Fish => script + FISH_STREAMS,
        Shell::Zsh => {
            let script = script.replace(":_urls'", ":_streamkeeper_streams'");
            // The last lines of the script run it.
            let (first, rest) = script.split_once('\n').unwrap_or((&script, ""));
            format!("{first}\n{ZSH_STREAMS}{rest}")
        }
        _ => script,
    }
}

impl Manual {
    pub(crate) fn run(self, cli: Command) -> Result<(), Failure> {
        match &self.dir {
            Some(dir) => {
                let written = clap_mangen::generate_to(arranged(cli), dir);
                written.map_err(|error| cannot_write(dir, &error))?;
                note(format_args!("written: the pages streamkeeper*.1 in {}", dir.display()));
                Ok(())
            }
            None => {
                let page = page(arranged(cli)).map_err(Failure::general)?;
                if io::stdout().is_terminal() && is_read_by_man(&page) {
                    Ok(())
                } else {
                    print(&page)
                }
            }
        }
    }
}

/// Opens a page with `man`. Returns whether that worked.
fn is_read_by_man(page: &[u8]) -> bool {
    let mut man = Process::new("man");
    man.args(["-l", "-"]).stdin(Stdio::piped()).stderr(Stdio::null());
    let Ok(mut man) = man.spawn() else { return false };
    // The reader may close the page early.
    let _ = man.stdin.take().map(|mut input| input.write_all(page));
    man.wait().is_ok_and(|status| status.success())
}

fn page(command: Command) -> io::Result<Vec<u8>> {
    let mut page = Vec::new();
    Man::new(command).render(&mut page)?;
    Ok(page)
}

fn print(text: &[u8]) -> Result<(), Failure> {
    let mut out = Output::stdout();
    out.bytes(text)?;
    out.finish()
}

fn cannot_write(dir: &Path, error: &io::Error) -> Failure {
    Failure::general(format!(
        "cannot write to {}: {error}; --dir must be a directory",
        dir.display()
    ))
}
