//! `delete`: removes streams with their data, by name or below a prefix.

mod report;

use std::io::{self, IsTerminal, Write};

use clap::Args;
use futures::stream::FuturesOrdered;
use futures::{StreamExt, TryStreamExt};
use streamkeeper_client::{Client, Stream, StreamError};

use self::report::Report;
use crate::remote::binding::Binding;
use crate::remote::connection::{AT_ONCE, Connection};
use crate::remote::explain::is_outage;
use crate::remote::folder::Folder;
use crate::remote::nearest::or_nearest;
use crate::terminal::exit::{Code, Failure, Outcome};
use crate::terminal::interruption;
use crate::terminal::notes::{for_shell, note};

/// Number of concurrent deletions below a prefix. In a cluster, only those of one shard share a
/// sync. Each may need a connection, and macOS allows 256 file descriptors by default.
const BELOW_AT_ONCE: usize = 128;

/// Delete streams and their data
///
/// If some of the named streams do not exist, the command reports them and deletes the others. With
/// --prefix, it shows the number of streams and asks for confirmation.
///
/// Several streams are deleted at once, so a failure or Ctrl-C does not spare the next names. Each
/// of them that was tried has a line: `deleted`, `not deleted` or `may be deleted`.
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
        let at_once = self.streams.len().min(AT_ONCE);
        for name in &self.streams {
            let (client, path) = self.connection.locate(name)?;
            found.push((self.connection.concurrent(&client, at_once)?, path));
        }
        self.delete_all(&found, at_once).await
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
        let at_once = names.len().min(BELOW_AT_ONCE);
        let client = self.connection.concurrent(&client, at_once)?;
        let found: Vec<_> = names.into_iter().map(|name| (client.clone(), name)).collect();
        self.delete_all(&found, at_once).await
    }

    /// Deletes streams concurrently, and reports them in order. After a failure, it only finishes
    /// the requests that it has sent.
    async fn delete_all(&self, found: &[(Client, String)], at_once: usize) -> Result<(), Failure> {
        let interruption = interruption();
        let mut waiting = found.iter().map(async |(client, path)| {
            let stream = client.stream(path);
            let result = tokio::select! {
                biased;
                () = interruption.clone() => {
                    Err(Failure::interrupted().with_outcome(Some(Outcome::Unknown)))
                }
                result = self.delete(stream.clone()) => result,
            };
            match result {
                // Another client has deleted it, or it has expired.
                Err(failure) if failure.code == Code::NotFound && self.prefix.is_some() => None,
                result => Some((stream, or_nearest(client, path, result).await)),
            }
        });
        let mut running: FuturesOrdered<_> = waiting.by_ref().take(at_once).collect();
        let mut report = Report::new(found.len());
        while let Some(outcome) = running.next().await {
            if let Some((stream, result)) = outcome {
                report.add(stream.url(), result);
            }
            if !report.has_failed() {
                running.extend(waiting.next());
            }
        }
        report.finish(waiting.len())
    }

    async fn delete(&self, stream: Stream) -> Result<(), Failure> {
        Ok(self.binding.apply(stream).await?.delete().await?)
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
