//! Commands for the actors of a running server: clients of its admin API.

mod du;
mod events;
mod ps;
mod retention;
mod text;

use clap::{ArgGroup, Args, Subcommand};
use serde_json::{Value, json};

use crate::remote::admin::AdminFlags;
use crate::remote::connection::Format;
use crate::terminal::block_on;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::output::Output;

/// The length of a list that the admin API returns.
#[derive(Debug, Args)]
struct Rows {
    /// Maximum number of rows
    #[arg(
        long,
        short = 'n',
        value_name = "COUNT",
        default_value_t = 100,
        value_parser = clap::value_parser!(u16).range(1..=1000)
    )]
    limit: u16,
}

/// The commands that need a server with `--admin-listen`.
#[derive(Debug, Subcommand)]
pub(crate) enum ActorCommand {
    Ps(ps::Ps),
    Du(du::Du),
    Kill(Kill),
    Release(Release),
    Events(events::Events),
    Retention(retention::Retention),
}

impl ActorCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        block_on(async {
            match self {
                Self::Ps(ps) => ps.run().await,
                Self::Du(du) => du.run().await,
                Self::Kill(kill) => kill.run().await,
                Self::Release(release) => release.run().await,
                Self::Events(events) => events.run().await,
                Self::Retention(retention) => retention.run().await,
            }
        })
    }
}

/// Kill the actor of a stream, or another node of the supervision tree
///
/// No data is lost. For a stream the kill counts as a crash, and its restart policy decides what
/// follows. Any other node is restarted by its supervisor, without counting towards a limit.
///
/// The exit status is 4 if no actor is running.
///
/// The server needs --admin-listen and --admin-actions.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("target").required(true)))]
pub(crate) struct Kill {
    /// Name of the stream
    #[arg(group = "target")]
    stream: Option<String>,

    /// Path of a node, such as retention_supervisor/scheduler. `ps --tree` shows the nodes
    #[arg(long, value_name = "PATH", group = "target")]
    node: Option<String>,

    #[command(flatten)]
    admin: AdminFlags,
}

impl Kill {
    async fn run(self) -> Result<(), Failure> {
        let admin = self.admin.connect()?;
        let is_node = self.node.is_some();
        let target = self.node.or(self.stream).unwrap_or_default();
        if is_node {
            admin.kill_node(&target).await?;
        } else {
            admin.kill(&target).await?;
        }
        confirm("killed", &target, self.admin.output)
    }
}

/// End the quarantine of a stream, and restart its actor now
///
/// The exit status is 4 if the stream is not quarantined.
///
/// The server needs --admin-listen and --admin-actions.
#[derive(Debug, Args)]
pub(crate) struct Release {
    /// Name of the stream
    stream: String,

    #[command(flatten)]
    admin: AdminFlags,
}

impl Release {
    async fn run(self) -> Result<(), Failure> {
        self.admin.connect()?.release(&self.stream).await?;
        confirm("released", &self.stream, self.admin.output)
    }
}

fn confirm(done: &str, target: &str, format: Format) -> Result<(), Failure> {
    if format == Format::Json {
        return print_json(&json!({ done: target }));
    }
    note(format_args!("{done}: {target}"));
    Ok(())
}

/// Prints a response of the admin API in the format that the user has chosen.
fn print(value: &Value, format: Format, as_text: fn(&Value) -> Vec<String>) -> Result<(), Failure> {
    match format {
        Format::Text => print_lines(&as_text(value)),
        Format::Json => print_json(value),
    }
}

/// Prints a value on one line.
fn print_json(value: &Value) -> Result<(), Failure> {
    let mut out = Output::stdout();
    out.json(format!("{value}\n").as_bytes())?;
    out.finish()
}

fn print_lines(lines: &[String]) -> Result<(), Failure> {
    let mut out = Output::stdout();
    lines.iter().try_for_each(|line| out.line(line))?;
    out.finish()
}
