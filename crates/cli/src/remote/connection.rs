//! The connection of a verb: a client of the server that was chosen, with its credentials.

use std::collections::HashMap;
use std::fs;
use std::future::ready;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use clap::{Args, ValueEnum};
use streamkeeper_client::{Client, RetryPolicy, Stream, Value};

use super::address::base;
use super::folder::Folder;
use super::name::{self, Named};
use super::server::{ServerChoice, Target};
use super::trust::Trust;
use super::waiting::{OutageReporter, REQUEST_TIMEOUT, UNLIMITED};
use super::{auth_variable, credential};
use crate::terminal::exit::Failure;

/// Default time for which a request is retried.
const SHORT: Duration = Duration::from_secs(10);

/// The same for a command that runs until it is stopped: an upgrade of the server should not end
/// it.
const LASTING: Duration = Duration::from_secs(3600);

/// Number of streams on which a command works at once. The server stores their changes with one
/// disk sync.
pub(crate) const AT_ONCE: usize = 32;

/// Output format of results.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, ValueEnum)]
pub(crate) enum Format {
    /// For people.
    #[default]
    Text,
    /// One JSON object.
    Json,
}

/// The server and its credentials.
#[derive(Debug, Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct Connection {
    #[command(flatten)]
    server: ServerChoice,

    #[command(flatten)]
    access: Access,

    /// Output format of results
    #[arg(long, value_name = "FORMAT", default_value = "text", help_heading = None::<&str>)]
    pub(crate) output: Format,
}

/// Connection options for a server whose URL is known.
#[derive(Debug, Default, Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct Access {
    /// File with the token. STREAM_AUTH may hold the token itself, or a whole Authorization header.
    /// That variable is sent only to the server of STREAM_URL, or else to that of --url, the
    /// context or the default
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    token_file: Option<PathBuf>,

    #[command(flatten)]
    trust: Trust,

    /// Time for which a request is retried while the server is unavailable. Default: 10s; 1h for a
    /// command that follows a stream or a pipe, once the server has answered. Under a rate limit,
    /// this time is multiplied by the number of streams that a command works on at once
    #[arg(long, value_name = "TIME", hide_short_help = true)]
    retry_for: Option<humantime::Duration>,

    #[arg(skip)]
    outage_reporter: OutageReporter,

    /// One client for each base URL, so that the streams of a command share their connections.
    #[arg(skip)]
    clients: Mutex<HashMap<String, Client>>,
}

impl Connection {
    pub(crate) fn client(&self) -> Result<Client, Failure> {
        self.access.client_of(&self.server.target()?, self.access.limit_or(SHORT))
    }

    /// The stream of a path or a URL. A URL names the server, too.
    pub(crate) fn stream(&self, name: &str) -> Result<Stream, Failure> {
        let (client, path) = self.locate(name)?;
        Ok(client.stream(&path))
    }

    /// The same client for the part of a command that runs until it is stopped.
    pub(crate) fn lasting(&self, client: &Client) -> Result<Client, Failure> {
        match self.access.retry_for {
            Some(_) => Ok(client.clone()),
            None => {
                self.access.outage_reporter.set_limit(Some(LASTING));
                Ok(client.with_retry(retry(Some(LASTING)))?)
            }
        }
    }

    /// See [`Access::concurrent`].
    pub(crate) fn concurrent(&self, client: &Client, streams: usize) -> Result<Client, Failure> {
        self.access.concurrent(client, streams)
    }

    /// The timeout of a request whose duration grows with the data. Only `--retry-for` limits it.
    pub(crate) fn long_timeout(&self) -> Duration {
        self.access.retry_for.map_or(UNLIMITED, |time| REQUEST_TIMEOUT.max(time.into()))
    }

    /// The client of a worker, which connects again for as long as an outage lasts.
    pub(crate) fn worker_client(&self) -> Result<Client, Failure> {
        self.access.client_of(&self.server.target()?, None)
    }

    /// The path of a further stream of the same client, which a URL may name.
    pub(crate) fn path(&self, client: &Client, name: &str) -> Result<String, Failure> {
        let named = name::read(name, client.url())?;
        match named.base {
            None => Ok(named.path),
            Some(base) => Err(Failure::usage(format!(
                "{name} is a stream of {base}, and the server is {}: both must be on one server",
                client.url()
            ))),
        }
    }

    /// The server and the path of a stream.
    pub(crate) fn locate(&self, name: &str) -> Result<(Client, String), Failure> {
        self.locate_by(name, name::read)
    }

    /// The server and the beginning of names, which may be empty.
    pub(crate) fn locate_prefix(&self, prefix: &str) -> Result<(Client, String), Failure> {
        self.locate_by(prefix, name::read_prefix)
    }

    /// The server, and the place at which to list or read the names with a prefix. A URL may lead
    /// to another server behind the same proxy, so it is requested as a folder.
    pub(crate) fn locate_folder(&self, typed: &str) -> Result<(Client, Folder), Failure> {
        let (client, prefix) = self.locate_prefix(typed)?;
        let folder = match name::url_of(typed, client.url()) {
            Some(_) => Folder::of(&client, &prefix),
            None => Folder::base(&client, &prefix),
        };
        Ok((client, folder))
    }

    /// The server and a [prefix](name::bounded_prefix) below which data is removed.
    pub(crate) fn locate_removal(&self, prefix: &str) -> Result<(Client, String), Failure> {
        let (client, prefix) = self.locate_prefix(&name::bounded_prefix(prefix)?)?;
        if prefix.is_empty() { Err(name::covers_all()) } else { Ok((client, prefix)) }
    }

    fn locate_by(
        &self,
        name: &str,
        read: fn(&str, &str) -> Result<Named, Failure>,
    ) -> Result<(Client, String), Failure> {
        let target = self.server.target()?;
        let own = base(&target.url)?;
        let named = read(name, &own)?;
        let target = match named.base {
            None => target,
            Some(other) if self.server.is_typed() => {
                return Err(Failure::usage(format!(
                    "{name} is on {other}, and --url or --context names {own}: give one of them"
                )));
            }
            Some(other) => self.server.target_at(&other)?,
        };
        Ok((self.access.client_of(&target, self.access.limit_or(SHORT))?, named.path))
    }
}

impl Access {
    /// The options of a command that has no --retry-for.
    pub(crate) fn new(token_file: Option<PathBuf>, trust: Trust) -> Self {
        Self { token_file, trust, ..Self::default() }
    }

    /// A client of the server at a URL that was typed. It gets no token of another server.
    pub(crate) fn client(&self, url: &str) -> Result<Client, Failure> {
        self.client_of(&ServerChoice::new(None, None).target_at(url)?, self.limit_or(SHORT))
    }

    /// The same client for several streams at once. Under a rate limit, each request then waits as
    /// long as all of them would in turn.
    pub(crate) fn concurrent(&self, client: &Client, streams: usize) -> Result<Client, Failure> {
        let limit = self.limit_or(SHORT);
        let in_turn = limit.unwrap_or_default().saturating_mul(streams as u32);
        Ok(client.with_retry(retry(limit).max_rate_limited(in_turn))?)
    }

    /// The time for which requests are retried.
    fn limit_or(&self, default: Duration) -> Option<Duration> {
        Some(self.retry_for.map_or(default, Duration::from))
    }

    /// `limit` is the time for which the command waits for its server; `None` if it never gives up.
    fn client_of(&self, target: &Target, limit: Option<Duration>) -> Result<Client, Failure> {
        self.outage_reporter.set_limit(limit);
        let url = base(&target.url)?;
        let mut clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(client) = clients.get(&url) {
            return Ok(client.clone());
        }
        let waiting = self.outage_reporter.clone();
        let mut builder = Client::builder(&url)
            .retry(retry(self.limit_or(SHORT)))
            .transport_layer(move |inner| waiting.layer(inner))
            .user_agent(concat!("streamkeeper-cli/", env!("CARGO_PKG_VERSION")));
        if let Some(authorization) = self.authorization(target)? {
            builder = builder.header("authorization", authorization);
        }
        let client = self.trust.client(builder)?;
        clients.insert(url, client.clone());
        Ok(client)
    }

    fn authorization(&self, target: &Target) -> Result<Option<Value>, Failure> {
        let Target { url, token_file, prefers_file, other } = target;
        let has_variable = other.is_none() && auth_variable::token().is_some();
        let file = match (&self.token_file, token_file) {
            (Some(file), _) => file,
            (None, Some(file)) if *prefers_file || !has_variable => file,
            (None, _) => return Ok(auth_variable::header(url, other.as_deref())?.map(Value::from)),
        };
        renewed_from(file).map(Some)
    }
}

/// The token that a file contains at the time of each request. A pipe is read only once.
fn renewed_from(file: &Path) -> Result<Value, Failure> {
    let first = of_file(file)?;
    if !file.is_file() {
        return Ok(first.into());
    }
    let file = file.to_owned();
    // While another program writes the file, a request fails and is retried.
    Ok(Value::computed(move || ready(of_file(&file).map_err(|failure| failure.to_string().into()))))
}

fn retry(limit: Option<Duration>) -> RetryPolicy {
    RetryPolicy::default().max_elapsed(limit).max_delay(Duration::from_secs(5))
}

/// The value of `Authorization` from a token file.
fn of_file(path: &Path) -> Result<String, Failure> {
    let header = credential::header(&read("--token-file", path)?);
    header.map_err(|error| Failure::usage(format!("--token-file {}: {error}", path.display())))
}

/// The value of `Authorization` for the admin listener at `url`. `selected` is the one that a flag,
/// a variable or the default selects. Another port may be another program, so the token of
/// STREAM_URL does not go there.
pub(crate) fn authorization_of_operator(
    url: &str,
    selected: &str,
    token_file: Option<&PathBuf>,
) -> Result<Option<String>, Failure> {
    if let Some(file) = token_file {
        return of_file(file).map(Some);
    }
    let target = ServerChoice::new(Some(selected.to_owned()), None).target_at(url)?;
    auth_variable::header(url, target.other.as_deref())
}

fn read(flag: &str, path: &Path) -> Result<Vec<u8>, Failure> {
    fs::read(path).map_err(|error| Failure::usage(format!("{flag} {}: {error}", path.display())))
}
