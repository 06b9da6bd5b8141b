//! Contexts: servers with names, stored in a file.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use streamkeeper_client::Client;
use streamkeeper_server::config::path::written;
use streamkeeper_server::config::text::decode;

use super::address::{base, with_scheme};
use super::exit::{Code, Failure};
use super::output::{Output, note};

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
    /// List the servers; the current one has a star
    #[command(visible_alias = "ls")]
    List,
    /// Remove a server
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the server
        name: String,
    },
}

/// A named server.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Server {
    pub(super) url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) token_file: Option<PathBuf>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Contexts {
    current: Option<String>,
    servers: BTreeMap<String, Server>,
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
                        note(format_args!("{variable} is set and comes first; unset it"));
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
                    note(
                        "no context is the current one now; `streamkeeper context use` selects one",
                    );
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

/// Returns the server with a name, or the current one.
pub(super) fn find(name: Option<&str>) -> Result<Option<Server>, Failure> {
    let contexts = Contexts::load()?;
    match name.or(contexts.current.as_deref()) {
        Some(name) => {
            let server = contexts.get(name)?;
            Ok(Some(Server { url: with_scheme(&server.url), ..server }))
        }
        None => Ok(None),
    }
}

impl Contexts {
    fn get(&self, name: &str) -> Result<Server, Failure> {
        let missing = || {
            let known: Vec<_> = self.servers.keys().map(String::as_str).collect();
            let known = if known.is_empty() { "none".to_owned() } else { known.join(", ") };
            let hint = "`streamkeeper context add NAME --url URL` adds one";
            let message = format!("no context {name:?}; there are: {known}. {hint}");
            Failure::new(Code::NotFound, message)
        };
        self.servers.get(name).cloned().ok_or_else(missing)
    }

    fn load() -> Result<Self, Failure> {
        let Some(path) = path()? else { return Ok(Self::default()) };
        let on = |error: &dyn std::fmt::Display| {
            Failure::general(format!("the contexts in {}: {error}", path.display()))
        };
        match fs::read(&path) {
            Ok(bytes) => {
                let json = decode(&bytes).map_err(|error| on(&error))?;
                serde_json::from_str(&json).map_err(|error| on(&error))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(on(&error)),
        }
    }

    fn save(&self) -> Result<(), Failure> {
        let path = path()?.ok_or_else(|| {
            Failure::general("there is no place for contexts: set STREAM_CONTEXTS or HOME")
        })?;
        let on = |error: io::Error| {
            Failure::general(format!("the contexts in {}: {error}", path.display()))
        };
        if let Some(directory) = path.parent() {
            fs::create_dir_all(directory).map_err(on)?;
        }
        let json = serde_json::to_vec_pretty(self).map_err(Failure::general)?;
        // Replaced atomically, because another command may read the file at the same time.
        let new = path.with_extension("json.new");
        fs::write(&new, json).and_then(|()| crate::durable::rename(&new, &path)).map_err(on)
    }
}

fn path() -> Result<Option<PathBuf>, Failure> {
    let set = |name: &str| {
        let value = std::env::var_os(name).filter(|value| !value.is_empty());
        let path = value.map(|value| written(&value)).transpose();
        path.map_err(|error| Failure::usage(format!("{name}: {error}")))
    };
    if let Some(path) = set("STREAM_CONTEXTS")? {
        return Ok(Some(path));
    }
    let config = match set("XDG_CONFIG_HOME")? {
        Some(config) => Some(config),
        None => set("HOME")?.map(|home| home.join(".config")),
    };
    Ok(config.map(|config| config.join("streamkeeper").join("contexts.json")))
}
