//! `context`: adds, selects, lists and removes named servers.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use streamkeeper_client::Client;

use crate::remote::address::{base, with_scheme};
use crate::remote::contexts::{Contexts, Server};
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::output::Output;

/// Manage named servers, and select the current one
///
/// Contexts are stored in the file STREAM_CONTEXTS, or else in streamkeeper/contexts.json below
/// XDG_CONFIG_HOME or ~/.config. The file does not contain tokens, only the paths of their files.
#[derive(Debug, Args)]
pub(crate) struct Context {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Add or replace a server; the first one becomes the current one
    Add {
        /// Name of the server
        name: String,
        /// Its address, such as localhost:4437, or the base URL of its streams
        #[arg(long, value_name = "URL")]
        url: String,
        /// File with its token
        #[arg(long, value_name = "FILE")]
        token_file: Option<PathBuf>,
    },
    /// Make a server the current one
    #[command(visible_alias = "select")]
    Use {
        /// Name of the server
        name: String,
    },
    /// List the servers, and mark the current one with a star
    #[command(visible_alias = "ls")]
    List,
    /// Remove a server
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the server
        name: String,
    },
}

impl Context {
    pub(super) fn run(self) -> Result<(), Failure> {
        let mut contexts = Contexts::load()?;
        match self.action {
            Action::Add { name, url, token_file } => {
                // Rejects an invalid URL now instead of at its first use.
                Client::new(base(&url)?)?;
                let url = with_scheme(&url);
                // Absolute, because commands run in any directory.
                let token_file = token_file.map(std::path::absolute).transpose()?;
                contexts.servers.insert(name.clone(), Server { url, token_file });
                contexts.current.get_or_insert(name);
                contexts.save()
            }
            Action::Use { name } => {
                let server = contexts.get(&name)?;
                contexts.current = Some(name);
                contexts.save()?;
                note(format_args!("commands now use {}", server.url));
                for variable in ["STREAM_URL", "STREAM_CONTEXT"] {
                    if std::env::var_os(variable).is_some_and(|value| !value.is_empty()) {
                        note(format_args!("{variable} is set and takes precedence; unset it"));
                    }
                }
                Ok(())
            }
            Action::Remove { name } => {
                contexts.get(&name)?;
                contexts.servers.remove(&name);
                let was_current = contexts.current.as_ref() == Some(&name);
                contexts.current = contexts.current.filter(|current| *current != name);
                contexts.save()?;
                if was_current {
                    note("no context is selected now; `streamkeeper context use` selects one");
                }
                Ok(())
            }
            Action::List => {
                let mut out = Output::stdout();
                for (name, server) in &contexts.servers {
                    let star = if contexts.current.as_ref() == Some(name) { '*' } else { ' ' };
                    out.line(format!("{star} {name}  {}", server.url))?;
                }
                if contexts.servers.is_empty() {
                    note("none; `streamkeeper context add NAME --url URL` adds one");
                }
                out.finish()
            }
        }
    }
}
