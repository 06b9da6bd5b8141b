//! `du`: shows which streams fill the disk.

use std::time::Duration;

use clap::Args;
use serde_json::Value;

use super::{Rows, print, text};
use crate::progress;
use crate::remote::admin::{AdminFlags, escape};
use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::notes::{for_shell, note};

/// Time for which the server may be silent.
const TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// Show streams, messages and bytes for each next path segment, largest first
///
/// Sizes are those of the messages, without the overhead of the storage. No stream is woken. In a
/// cluster, the figures cover all nodes. One row sums up the entries beyond --limit.
///
/// Data that forks share counts once, for their source, and a deleted source is listed until its
/// last fork is gone. A folded table can need less than its size. Counting renews no TTL. It takes
/// longer in a cluster, which reads the states of dormant streams from JetStream.
///
/// The server needs --admin-listen.
#[derive(Debug, Args)]
pub(crate) struct Du {
    /// Only streams whose name begins with this text, such as logs/
    ///
    /// `logs/`, `/logs/` and `logs/*` are the same prefix.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,

    #[command(flatten)]
    rows: Rows,

    #[command(flatten)]
    admin: AdminFlags,
}

impl Du {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let Self { prefix, rows: Rows { limit }, admin } = self;
        // The prefix of a retention rule has these spellings too.
        let prefix = prefix.trim_start_matches('/').trim_end_matches('*');
        let route = format!("disk-usage?prefix={}&limit={limit}", escape(prefix));
        let server = admin.connect()?;
        let usage = progress::with_time("measuring", server.get_slow(&route, TIMEOUT)).await?;
        let usage = server.having("entries", usage)?;
        print(&usage, admin.output, text::disk_usage)?;
        if admin.output == Format::Text {
            hint(prefix, &usage).into_iter().for_each(note);
        }
        Ok(())
    }
}

/// Explains a result that is empty, or that contains little more than the prefix itself.
fn hint(prefix: &str, usage: &Value) -> Option<String> {
    let folder = format!("{prefix}/");
    if usage["entries"][0]["name"] == folder {
        return Some(format!("`streamkeeper du {}` shows the next level", for_shell(&folder)));
    }
    let matches_nothing = !prefix.is_empty() && usage["total"]["streams"] == 0;
    matches_nothing.then(|| {
        let prefix = prefix.escape_debug();
        format!("no stream name begins with `{prefix}`; a prefix is plain text, not a pattern")
    })
}
