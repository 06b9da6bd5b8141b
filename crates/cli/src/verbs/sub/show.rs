//! `sub show` and `sub list`: subscriptions and their backlogs.

use clap::Args;
use futures::TryStreamExt;
use serde_json::{Value, json};
use streamkeeper_client::subscriptions::{
    BacklogEntry, ListBacklog, ListedBacklog, ListedSubscription, SubscriptionInfo,
};
use streamkeeper_client::{ListError, SubscriptionError};

use crate::backlog;
use crate::remote::connection::{Connection, Format};
use crate::remote::nearest::or_other_url;
use crate::terminal::exit::Failure;
use crate::terminal::notes::{counted, note, plain_line};
use crate::terminal::output::Output;

/// The most entries that a server returns in one page.
const MAX_PAGE: usize = 1000;

/// Show a subscription, its backlog, and the streams that have waited longest
///
/// For each pending stream it shows the worker, the failures at its offset, the last error and the
/// next attempt. With --output json, `pending` contains these streams, and `streams` the
/// acknowledged offsets of the subscription's first 1,000 streams.
#[derive(Debug, Args)]
pub(super) struct Show {
    /// Name of the subscription
    id: String,
    /// Show only this pending stream
    #[arg(long, value_name = "STREAM")]
    stream: Option<String>,
    /// Maximum number of pending streams to show
    #[arg(long, short = 'n', value_name = "NUMBER", default_value = "20")]
    limit: usize,
    #[command(flatten)]
    connection: Connection,
}

impl Show {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let client = self.connection.client()?;
        let subscription = client.subscription(&self.id);
        let mut listing = subscription.backlog();
        if let Some(name) = &self.stream {
            listing = listing.stream(self.connection.path(&client, name)?);
        }
        let mut info = or_other_url(&client, subscription.get().await).await?;
        if info.backlog.is_none() {
            note("the server does not report the backlog of this subscription");
            return print(&info, None, self.connection.output);
        }
        let pending = oldest(listing, self.limit).await?;
        // This summary is from the same moment as the streams.
        info.backlog = Some(pending.backlog);
        print(&info, Some(&pending.streams), self.connection.output)?;
        let hidden = pending.backlog.streams.saturating_sub(pending.streams.len());
        match &self.stream {
            Some(name) if pending.streams.is_empty() && self.limit > 0 => {
                note(format_args!("{name} has no pending work in this subscription"));
            }
            None if hidden > 0 && pending.streams.len() == self.limit => {
                let hidden = counted(hidden as u64, "more pending stream");
                note(format_args!("{hidden}; --limit shows more, and --stream selects one"));
            }
            _ => {}
        }
        Ok(())
    }
}

/// Joins the pages with the `limit` oldest streams.
async fn oldest(listing: ListBacklog, limit: usize) -> Result<ListedBacklog, SubscriptionError> {
    let listing = listing.page_size(limit.clamp(1, MAX_PAGE));
    let mut all = listing.page().await?;
    while all.streams.len() < limit
        && let Some(next) = all.next.take()
    {
        let page = listing.clone().after(&next).page().await?;
        // A proxy that drops the query repeats the first page.
        if page.next.as_ref() != Some(&next) {
            all.streams.extend(page.streams);
            all.next = page.next;
        }
    }
    all.streams.truncate(limit);
    Ok(all)
}

/// Prints a subscription, with its pending streams if they are known.
pub(super) fn print(
    info: &SubscriptionInfo,
    pending: Option<&[BacklogEntry]>,
    format: Format,
) -> Result<(), Failure> {
    let mut out = Output::stdout();
    match format {
        Format::Text => {
            lines(info, pending.unwrap_or_default()).iter().try_for_each(|line| out.line(line))?;
        }
        Format::Json => out.json(format!("{}\n", object(info, pending)).as_bytes())?,
    }
    out.finish()
}

fn lines(info: &SubscriptionInfo, pending: &[BacklogEntry]) -> Vec<String> {
    let members = [
        ("id", Some(info.id.clone())),
        ("type", Some(info.kind.clone())),
        ("pattern", info.pattern.clone()),
        ("streams", named_streams(info)),
        ("status", Some(info.status.clone())),
        ("wakeStream", info.wake_stream.clone()),
        ("leaseMs", Some(info.lease_ttl_ms.to_string())),
        ("backlog", info.backlog.as_ref().map(backlog::summary)),
        ("workers", info.backlog.map(|backlog| backlog.workers.to_string())),
    ];
    let line = |(name, value): (&str, Option<String>)| {
        value.map(|value| format!("{name}: {}", plain_line(&value)))
    };
    let mut lines: Vec<String> = members.into_iter().filter_map(line).collect();
    if !pending.is_empty() {
        lines.push(String::new());
        lines.extend(backlog::entries(pending));
    }
    lines
}

/// The streams that were added by name, as opposed to those that the pattern matches.
fn named_streams(info: &SubscriptionInfo) -> Option<String> {
    let named = info.streams.iter().filter(|link| link.link_type == "explicit");
    let paths: Vec<&str> = named.map(|link| link.path.as_str()).collect();
    (!paths.is_empty()).then(|| paths.join(", "))
}

fn object(info: &SubscriptionInfo, pending: Option<&[BacklogEntry]>) -> Value {
    let streams: Vec<_> = info
        .streams
        .iter()
        .map(|link| json!({ "path": link.path, "ackedOffset": link.acked_offset.as_str() }))
        .collect();
    let pending = pending.map(|pending| Vec::from_iter(pending.iter().map(backlog::entry_json)));
    json!({
        "id": info.id, "type": info.kind, "pattern": info.pattern, "status": info.status,
        "wakeStream": info.wake_stream, "leaseMs": info.lease_ttl_ms, "streams": streams,
        "backlog": info.backlog.as_ref().map(backlog::summary_json), "pending": pending,
    })
}

pub(super) async fn list(prefix: &str, connection: &Connection) -> Result<(), Failure> {
    let listing = connection.client()?.subscriptions(prefix).page_size(MAX_PAGE);
    let found: Vec<ListedSubscription> = listing.all().try_collect().await.map_err(not_listed)?;
    if found.is_empty() {
        note(
            "there are no such subscriptions that your credentials may see; \
             `streamkeeper sub create` creates one",
        );
        return Ok(());
    }
    let lines = match connection.output {
        Format::Text => backlog::subscriptions(&found),
        Format::Json => found.iter().map(|found| listed_object(found).to_string()).collect(),
    };
    let mut out = Output::stdout();
    lines.iter().try_for_each(|line| out.line(line))?;
    out.finish()
}

fn listed_object(found: &ListedSubscription) -> Value {
    json!({
        "id": found.id, "type": found.kind, "status": found.status, "pattern": found.pattern,
        "backlog": found.backlog.as_ref().map(backlog::summary_json),
    })
}

fn not_listed(error: ListError) -> Failure {
    match error {
        ListError::NotOffered { context, detail } => Failure::general(format!(
            "{}: the server does not list its subscriptions: {detail}",
            context.url
        ))
        .then("A key with a tenant cannot use them, so use a key without one")
        .then("If listing is disabled, `streamkeeper sub show NAME` shows one"),
        error => error.into(),
    }
}
