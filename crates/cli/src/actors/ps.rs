//! `ps`: lists the actors of streams, or prints the supervision tree.

use clap::Args;

use super::{Rows, print, text};
use crate::remote::admin::{Admin, AdminFlags, escape};
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// List the actors of the active streams, or print the supervision tree
///
/// A stream that is not used for a while has no actor. `streamkeeper list` shows all streams.
///
/// The server needs --admin-listen.
#[derive(Debug, Args)]
pub(crate) struct Ps {
    /// Only streams whose name contains this text
    #[arg(value_name = "TEXT", default_value = "", hide_default_value = true)]
    contains: String,

    /// Order of the list. Numbers are sorted with the largest first
    #[arg(
        long,
        value_name = "KEY",
        default_value = "name",
        value_parser = ["name", "restarts", "mailbox", "readers", "bytes"]
    )]
    sort: String,

    #[command(flatten)]
    rows: Rows,

    /// List the quarantined streams, with the cause and the end of each quarantine
    #[arg(long, conflicts_with_all = ["contains", "sort", "limit"])]
    quarantined: bool,

    /// List the streams that refuse appends until a delayed restart, with its cause and time
    #[arg(long, conflicts_with_all = ["contains", "sort", "limit", "quarantined", "tree"])]
    delayed: bool,

    /// Print the supervision tree
    #[arg(long, conflicts_with_all = ["contains", "sort", "limit", "quarantined"])]
    tree: bool,

    #[command(flatten)]
    admin: AdminFlags,
}

impl Ps {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.admin.connect()?;
        let format = self.admin.output;
        if self.tree {
            let tree = admin.having("root", admin.get("tree").await?)?;
            print(&tree["root"], format, text::tree)
        } else if self.delayed || self.quarantined {
            let list = admin.having("streams", admin.get("quarantine").await?)?;
            print(&list, format, if self.delayed { text::delayed } else { text::quarantined })
        } else {
            self.list(&admin).await
        }
    }

    async fn list(&self, admin: &Admin) -> Result<(), Failure> {
        let Self { sort, rows: Rows { limit }, .. } = self;
        let contains = escape(&self.contains);
        let descending = sort != "name";
        let query =
            format!("contains={contains}&sort={sort}&descending={descending}&limit={limit}");
        let page = admin.having("streams", admin.get(&format!("processes?{query}")).await?)?;
        print(&page, self.admin.output, text::processes)?;
        let total = &page["total"];
        if total.as_u64() > Some(u64::from(*limit)) {
            note(format_args!(
                "{limit} of {total} active streams; TEXT, --sort and -n select others"
            ));
        }
        Ok(())
    }
}
