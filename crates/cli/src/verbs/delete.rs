//! `delete`: removes streams with their data, by name or below a prefix.

use std::io::{self, IsTerminal, Write};

use clap::Args;
use futures::future::join_all;
use futures::stream::FuturesOrdered;
use futures::{StreamExt, TryStreamExt};
use streamkeeper_client::{Client, Stream, StreamError};

use crate::remote::binding::Binding;
use crate::remote::connection::{AT_ONCE, Connection};
use crate::remote::explain::is_outage;
use crate::remote::folder::Folder;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::{Code, Failure};
use crate::terminal::notes::{for_shell, note};

/// Number of concurrent deletions below a prefix. In a cluster, only those of one shard share a
/// sync. Each may need a connection, and macOS allows 256 file descriptors by default.
const BELOW_AT_ONCE: usize = 128;

/// Delete streams and their data
///
/// If some of the named streams do not exist, the command reports them and deletes the others. With
/// --prefix, it shows the number of streams and asks for confirmation.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Path of the stream, or its URL. May be repeated
    #[arg(id = "stream", value_name = "STREAM", required_unless_present = "prefix")]
    streams: Vec<String>,

    /// Delete all streams below a prefix such as logs/, after a confirmation. For all names that
    /// begin with a text, add a star: 'logs-*'
    #[arg(long, conflicts_with_all = ["stream", "incarnation"])]
    prefix: Option<String>,

    /// Do not ask
    #[arg(long, short)]
    yes: bool,

    #[command(flatten)]
    binding: Binding,

    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(super) async fn run(self) -> Result<(), Failure> {
        if let Some(prefix) = &self.prefix {
            return self.delete_below(prefix).await;
        }
        // A wrong name is an error before anything is deleted.
        let mut found = Vec::new();
        for name in &self.streams {
            let (client, path) = self.connection.locate(name)?;
            found.push((self.connection.concurrent(&client, AT_ONCE)?, path));
        }
        let mut done = Ok(());
        let mut has_deleted = false;
        let mut untried = found.len();
        for group in found.chunks(AT_ONCE) {
            untried -= group.len();
            let results =
                join_all(group.iter().map(|(client, path)| self.delete(client, path))).await;
            has_deleted |= results.iter().any(Result::is_ok);
            let mut stop = Ok(());
            for ((client, path), result) in group.iter().zip(results) {
                match or_nearest(client, path, result).await {
                    Ok(stream) => report(&stream),
                    Err(failure) if failure.code == Code::NotFound => {
                        done = Err(failure.reported())
                    }
                    Err(failure) if has_deleted => stop = Err(failure.after_changes().reported()),
                    Err(failure) => stop = Err(failure.reported()),
                }
            }
            if stop.is_err() && untried > 0 {
                note(format_args!("the last {untried} of the names were not tried"));
            }
            stop?;
        }
        done
    }

    async fn delete_below(&self, prefix: &str) -> Result<(), Failure> {
        let located = self.connection.locate_removal(prefix);
        let (client, prefix) = located.map_err(|failure| failure.then("Nothing was deleted"))?;
        let names = names_with(&client, &prefix).await?;
        let (Some(first), Some(last)) = (names.first(), names.last()) else {
            note(format_args!("nothing to delete: no name begins with {}", for_shell(&prefix)));
            return Ok(());
        };
        let what = match names.len() {
            1 => format!("1 stream, {}", for_shell(first)),
            count => format!("{count} streams, {} to {}", for_shell(first), for_shell(last)),
        };
        if !self.yes && !confirm(&what)? {
            return Err(Failure::general("nothing was deleted"));
        }
        delete_all(&self.connection.concurrent(&client, BELOW_AT_ONCE)?, &names).await
    }

    async fn delete(&self, client: &Client, path: &str) -> Result<Stream, Failure> {
        let stream = self.binding.apply(client.stream(path)).await?;
        stream.delete().await?;
        Ok(stream)
    }
}

/// The names that begin with a prefix, in order.
async fn names_with(client: &Client, prefix: &str) -> Result<Vec<String>, Failure> {
    let folder = Folder::of(client, prefix);
    let listed = folder.client.list(&folder.rest).streams();
    let mut names: Vec<_> = listed.map_ok(|it| folder.full_name(&it.name)).try_collect().await?;
    // A stream can have the name of the folder, whose list omits it.
    if folder.rest.is_empty() {
        match client.stream(prefix).head().await {
            Ok(_) => names.insert(0, prefix.to_owned()),
            Err(StreamError::Request(error)) if is_outage(&error) => return Err(error.into()),
            Err(_) => {}
        }
    }
    Ok(names)
}

/// Deletes streams concurrently, and reports them in order. After a failure, it only finishes the
/// requests that it has sent.
async fn delete_all(client: &Client, names: &[String]) -> Result<(), Failure> {
    let mut waiting = names.iter().map(|name| async move {
        let stream = client.stream(name);
        stream.delete().await.map(|()| stream)
    });
    let mut running: FuturesOrdered<_> = waiting.by_ref().take(BELOW_AT_ONCE).collect();
    let mut has_deleted = false;
    let mut outcome = Ok(());
    while let Some(result) = running.next().await {
        match result.map_err(Failure::from) {
            Ok(stream) => {
                has_deleted = true;
                report(&stream);
            }
            // Another client has deleted it, or it has expired.
            Err(failure) if failure.code == Code::NotFound => {}
            Err(failure) => outcome = outcome.and(Err(failure)),
        }
        if outcome.is_ok() {
            running.extend(waiting.next());
        }
    }
    outcome.map_err(|failure| if has_deleted { failure.after_changes() } else { failure })
}

fn report(stream: &Stream) {
    note(format_args!("deleted: {}", stream.url()));
}

/// Asks on the terminal whether to delete the streams.
fn confirm(what: &str) -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        let refused = format!("this deletes {what}. Add --yes to confirm. Nothing was deleted.");
        return Err(Failure::usage(refused));
    }
    write!(io::stderr(), "Delete {what}? [y/N] ")?;
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(["y", "yes"].contains(&answer.trim().to_lowercase().as_str()))
}
