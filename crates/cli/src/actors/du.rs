//! `du`: shows which streams fill the disk.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::{print_json, print_lines, text};
use crate::remote::admin::{AdminFlags, escape};
use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::output::{for_shell, note};

/// Time limit for the response. A cluster reads the state of each dormant stream from JetStream.
const TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Show streams, messages and bytes for each next path segment, largest first
///
/// Sizes are those of the messages, without the overhead of the storage. No stream is woken. In a
/// cluster, the figures cover all nodes.
///
/// The server needs --admin-listen.
#[derive(Debug, Args)]
pub(crate) struct Du {
    /// Only streams whose name begins with this text, such as logs/
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,

    /// Maximum number of rows. One more row sums up the others
    #[arg(
        long,
        short = 'n',
        value_name = "COUNT",
        default_value_t = 100,
        value_parser = clap::value_parser!(u16).range(1..=1000)
    )]
    limit: u16,

    #[command(flatten)]
    admin: AdminFlags,
}

impl Du {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Self { prefix, limit, admin } = self;
        let route = format!("disk-usage?prefix={}&limit={limit}", escape(&prefix));
        let usage: Value = admin.connect()?.with_timeout(TIMEOUT).get(&route).await?;
        if admin.output == Format::Json {
            return print_json(&usage);
        }
        print_lines(&text::disk_usage(&usage))?;
        let folder = format!("{prefix}/");
        if usage["entries"][0]["name"] == folder {
            note(format_args!("`streamkeeper du {}` shows the next level", for_shell(&folder)));
        }
        Ok(())
    }
}
