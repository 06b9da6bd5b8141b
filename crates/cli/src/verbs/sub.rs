//! `sub`: creates, shows, lists and deletes subscriptions, and works for them.

mod process_group;
mod work;

use clap::{ArgGroup, Args, Subcommand};
use futures::TryStreamExt;
use serde_json::json;
use streamkeeper_client::subscriptions::{ListedSubscription, SubscriptionInfo};
use streamkeeper_client::{
    Client, CreateError, ListError, RequestError, RetentionLimits, SubscriptionError,
    SubscriptionSpec,
};

use super::manage::print_object;
use crate::remote::connection::{Connection, Format};
use crate::remote::nearest::or_other_url;
use crate::terminal::exit::{Code, Failure, Outcome};
use crate::terminal::notes::{for_shell, note};
use crate::terminal::output::Output;

/// Number of wakes that a new wake stream keeps. Workers need only the newest.
const KEPT_WAKES: u64 = 1000;

/// Manage subscriptions, and run workers for them
#[derive(Debug, Args)]
pub(crate) struct Sub {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Create(Create),
    /// Show a subscription and the acknowledged offsets of its streams
    Show {
        /// Name of the subscription
        id: String,
        #[command(flatten)]
        connection: Connection,
    },
    /// List the subscriptions of a server: id, type, status and pattern
    ///
    /// With --output json each line is the object of one subscription.
    #[command(visible_alias = "ls")]
    List {
        /// Only list subscriptions whose names start with this prefix
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
        #[command(flatten)]
        connection: Connection,
    },
    /// Delete a subscription
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the subscription
        id: String,
        #[command(flatten)]
        connection: Connection,
    },
    Work(work::Work),
}

/// Create a subscription, or confirm that it exists with the same configuration
#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("streams").required(true).multiple(true),
    group = ArgGroup::new("wake"),
)]
struct Create {
    /// Name of the subscription
    id: String,
    /// Streams whose paths match: * is one segment, ** any number
    #[arg(long, value_name = "PATTERN", group = "streams")]
    pattern: Option<String>,
    /// A stream; may be repeated
    #[arg(long, value_name = "STREAM", group = "streams")]
    stream: Vec<String>,
    /// Start in streams that already contain data: -1 delivers that data, and now skips it.
    /// Required if there is such data
    #[arg(long, value_name = "OFFSET", value_parser = ["-1", "now"], allow_negative_numbers = true)]
    from: Option<String>,
    /// Stream that announces wakes, for workers that only know the protocol; created if it does not
    /// exist, as JSON with a limit of 1,000 messages
    #[arg(long, value_name = "STREAM", group = "wake")]
    wake_stream: Option<String>,
    /// Post wakes to this URL, instead of waiting for workers
    #[arg(long, value_name = "URL", group = "wake")]
    webhook: Option<String>,
    /// Time after which a silent worker's work goes to another worker. Default: the server's, 30s.
    /// A worker can choose its own
    #[arg(long, value_name = "TIME")]
    lease: Option<humantime::Duration>,
    #[command(flatten)]
    connection: Connection,
}

impl Sub {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::Create(create) => create.run().await,
            Action::Show { id, connection } => {
                let client = connection.client()?;
                let info = or_other_url(&client, client.subscription(&id).get().await).await?;
                show(&info, connection.output)
            }
            Action::List { prefix, connection } => list(&prefix, &connection).await,
            Action::Delete { id, connection } => delete(&connection.client()?, &id).await,
            Action::Work(work) => work.run().await,
        }
    }
}

impl Create {
    async fn run(self) -> Result<(), Failure> {
        let client = self.connection.client()?;
        let path = |name: &String| self.connection.path(&client, name);
        let wakes = self.wake_stream.as_ref().map(path).transpose()?;
        let mut spec = match (&wakes, &self.webhook) {
            (Some(wakes), _) => SubscriptionSpec::pull_wake(wakes),
            (None, Some(url)) => SubscriptionSpec::webhook(url),
            (None, None) => SubscriptionSpec::workers(),
        };
        if let Some(pattern) = &self.pattern {
            spec = spec.pattern(pattern);
        }
        if let Some(from) = &self.from {
            spec = spec.from(from.as_str());
        }
        if let Some(lease) = self.lease {
            spec = spec.lease(*lease);
        }
        for name in &self.stream {
            spec = spec.stream(path(name)?);
        }
        // Without its wake stream, a subscription could not announce work.
        let new_wakes = match &wakes {
            Some(wakes) => create_wakes(&client, wakes).await?.then_some(wakes),
            None => None,
        };
        let created = client.subscription(&self.id).create(&spec).await.map_err(Failure::from);
        let info = created.map_err(|failure| match new_wakes {
            Some(wakes) => {
                failure.after_changes().then(format!("The wake stream {wakes} was created"))
            }
            None => failure,
        })?;
        show(&info, self.connection.output)
    }
}

/// Returns whether the stream is new.
async fn create_wakes(client: &Client, path: &str) -> Result<bool, Failure> {
    let limits = RetentionLimits { max_messages: Some(KEPT_WAKES), ..RetentionLimits::default() };
    let create = client.stream(path).create().content_type("application/json").retention(limits);
    let stream = create.ensure().await.map_err(|error| match error {
        CreateError::Conflict { .. } => {
            Failure::from(error).after("--wake-stream must name a JSON stream")
        }
        error => error.into(),
    })?;
    if stream.closed {
        let message = format!("the wake stream {path} is closed, so it cannot announce work");
        return Err(Failure::new(Code::Conflict, message).with_outcome(Some(Outcome::Unchanged)));
    }
    Ok(stream.created)
}

async fn delete(client: &Client, id: &str) -> Result<(), Failure> {
    let subscription = client.subscription(id);
    // The server confirms the deletion of a subscription that does not exist, too.
    let found = match subscription.get().await {
        // A portal's page. It would also seem to confirm the deletion.
        Err(SubscriptionError::Request(error @ RequestError::Protocol { .. })) => Err(error)?,
        found => found,
    };
    subscription.delete().await?;
    match found {
        Err(SubscriptionError::NotFound { .. }) => note(format_args!(
            "nothing to delete: the subscription {} does not exist. `streamkeeper sub list` shows the existing ones",
            for_shell(id)
        )),
        _ => note(format_args!("deleted: {id}")),
    }
    Ok(())
}

async fn list(prefix: &str, connection: &Connection) -> Result<(), Failure> {
    let mut found = connection.client()?.subscriptions(prefix).page_size(1000).all();
    let mut out = Output::stdout();
    let mut is_empty = true;
    while let Some(found) = found.try_next().await.map_err(not_listed)? {
        is_empty = false;
        let ListedSubscription { id, kind, status, pattern, .. } = found;
        out.line(match connection.output {
            Format::Text => {
                let pattern = pattern.unwrap_or_default();
                format!("{id}  {kind}  {status}  {pattern}").trim_end().to_owned()
            }
            Format::Json => {
                json!({ "id": id, "type": kind, "status": status, "pattern": pattern }).to_string()
            }
        })?;
    }
    out.finish()?;
    if is_empty {
        note("there are no such subscriptions; `streamkeeper sub create` creates one");
    }
    Ok(())
}

fn not_listed(error: ListError) -> Failure {
    match error {
        ListError::NotOffered { context, detail } => Failure::general(format!(
            "{}: the server does not list its subscriptions: {detail}. `streamkeeper sub show NAME` shows one.",
            context.url
        )),
        error => error.into(),
    }
}

fn show(info: &SubscriptionInfo, format: Format) -> Result<(), Failure> {
    let streams: Vec<_> = info
        .streams
        .iter()
        .map(|link| json!({ "path": link.path, "ackedOffset": link.acked_offset.as_str() }))
        .collect();
    let value = json!({
        "id": info.id, "type": info.kind, "pattern": info.pattern, "status": info.status,
        "wakeStream": info.wake_stream, "leaseMs": info.lease_ttl_ms, "streams": streams,
    });
    print_object(&value, format)
}
