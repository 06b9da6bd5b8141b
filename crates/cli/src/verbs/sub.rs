//! `sub`: creates and deletes subscriptions, shows and repairs their backlogs, and works for them.

mod process_group;
mod seek;
mod show;
mod work;

use clap::{ArgGroup, Args, Subcommand};
use streamkeeper_client::{
    Client, CreateError, RequestError, RetentionLimits, Subscription, SubscriptionError,
    SubscriptionSpec,
};

use crate::remote::connection::Connection;
use crate::terminal::exit::{Code, Failure, Outcome};
use crate::terminal::notes::{for_shell, note};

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
    Show(show::Show),
    /// List the subscriptions of a server, with their backlogs
    ///
    /// PENDING is the number of streams with unacknowledged data, and SIZE that data. OLDEST is the
    /// longest time that one of them has waited without an acknowledgement. RUNNABLE, RUNNING
    /// and FAILING count streams, too. A pending stream that is not runnable is deferred, or pauses
    /// after a failure.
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
    /// Try a pending stream again now: end its pause, or abort its hanging handler
    ///
    /// The stream's attempts are counted from 1 again. Each run aborts the handler that is running
    /// then, also with --at, because a retry does not change the offset.
    Retry(seek::Selection),
    /// Print the next message of a pending stream, and pass over it
    ///
    /// Without --force, the stream must be JSON, and the message must have failed alone, or a
    /// handler must have it alone. Otherwise it may be a good one: run a worker with `single` until
    /// the bad message fails or hangs.
    ///
    /// A handler that is running for the stream is aborted. The message remains in its stream, and
    /// other subscriptions still receive it.
    ///
    /// The message is printed first, so only the exit code 0 confirms that it was skipped.
    Skip {
        /// Skip the message even if it may be a good one: in any stream, and for webhooks and claims
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        selection: seek::Selection,
    },
    /// Delete a subscription that has no pending work and no workers
    ///
    /// Stop its workers first. A worker that is restarted creates the subscription again, and can
    /// then repeat all its work.
    #[command(visible_alias = "rm")]
    Delete {
        /// Name of the subscription
        id: String,
        /// Delete it even if it has workers, or pending work. No worker then receives that work
        #[arg(long)]
        force: bool,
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
    /// Required if there is such data. It has no effect on an existing subscription, and needs a
    /// Streamkeeper server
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
            Action::Show(show) => show.run().await,
            Action::List { prefix, connection } => show::list(&prefix, &connection).await,
            Action::Retry(selection) => selection.retry().await,
            Action::Skip { force, selection } => selection.skip(force).await,
            Action::Delete { id, force, connection } => {
                delete(&connection.client()?, &id, force).await
            }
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
        let subscription = client.subscription(&self.id);
        let unused_from = self.unused_from(&subscription).await?;
        // Without its wake stream, a subscription could not announce work.
        let new_wakes = match &wakes {
            Some(wakes) => create_wakes(&client, wakes).await?.then_some(wakes),
            None => None,
        };
        let created = subscription.create(&spec).await.map_err(Failure::from);
        let info = created.map_err(|failure| match new_wakes {
            Some(wakes) => {
                failure.after_changes().then(format!("The wake stream {wakes} was created"))
            }
            None => failure,
        })?;
        if let Some(from) = unused_from {
            note(format_args!(
                "--from {from} has had no effect, because the subscription {} exists already and \
                 keeps its positions. To start elsewhere, create one with another name",
                for_shell(&self.id)
            ));
        }
        show::print(&info, None, self.connection.output)
    }

    /// The value of --from, if the subscription exists. Fails if the server would ignore it.
    async fn unused_from(&self, subscription: &Subscription) -> Result<Option<&str>, Failure> {
        let Some(from) = self.from.as_deref() else { return Ok(None) };
        let Some(applies) = subscription.accepts_from().await? else {
            let refusal = Failure::general(
                "--from needs a server that lists `holds` in Stream-Extensions. Other servers \
                 always skip existing data",
            );
            return Err(refusal
                .with_outcome(Some(Outcome::Unchanged))
                .then("To receive only later data, omit --from"));
        };
        Ok((!applies).then_some(from))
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

async fn delete(client: &Client, id: &str, force: bool) -> Result<(), Failure> {
    let subscription = client.subscription(id);
    let deleted = if force {
        delete_anyway(&subscription).await
    } else {
        subscription.delete_if_idle().await
    };
    let quoted = for_shell(id);
    match deleted {
        Ok(()) => note(format_args!("deleted: {id}")),
        Err(SubscriptionError::NotFound { .. }) => note(format_args!(
            "nothing to delete: the subscription {quoted} does not exist. `streamkeeper sub list` shows the existing ones"
        )),
        Err(SubscriptionError::PendingWork { detail, is_certain, .. }) => {
            let refusal = Failure::new(Code::Conflict, format!("{id}: {detail}"))
                .with_outcome(Some(Outcome::Unchanged));
            if !is_certain {
                return Err(refusal.then("Add --force to delete it, and give up any pending work"));
            }
            return Err(refusal
                .then(format!("`streamkeeper sub show {quoted}` shows the backlog"))
                .then("Let the workers finish, or add --force to give that work up"));
        }
        Err(SubscriptionError::Conflict { code: Some(code), .. }) if code == "living_workers" => {
            let message = format!(
                "{id}: the subscription has living workers. If one of them is restarted, it creates \
                 the subscription again, and can repeat all its work"
            );
            return Err(Failure::new(Code::Conflict, message)
                .with_outcome(Some(Outcome::Unchanged))
                .then("Stop the workers, or add --force. A killed worker can count until its lease ends"));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(())
}

/// Deletes a subscription, even one that cannot be read.
async fn delete_anyway(subscription: &Subscription) -> Result<(), SubscriptionError> {
    // The server confirms the deletion of a subscription that does not exist, too.
    let found = match subscription.get().await {
        // A portal's page. It would also seem to confirm the deletion.
        Err(error @ SubscriptionError::Request(RequestError::Protocol { .. })) => {
            return Err(error);
        }
        found => found,
    };
    subscription.delete().await?;
    match found {
        Err(error @ SubscriptionError::NotFound { .. }) => Err(error),
        _ => Ok(()),
    }
}
