//! `retention`: shows the rules of a server and the limits of a stream, previews rules, and ends
//! protections.

mod preview;

use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streamkeeper_protocol::MaxAge;

use self::preview::Preview;
use super::{print, print_json, print_lines};
use crate::remote::admin::AdminFlags;
use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;
use crate::terminal::table::table;

/// The length of the unit `y`, in seconds.
const YEAR: u64 = 31_557_600;

/// Show retention rules and the limits of a stream, and preview a rule
///
/// Rules are settings of the server: see --retention-rule in `streamkeeper serve --help`. Only
/// `release` changes anything.
///
/// The server needs --admin-listen.
#[derive(Debug, Args)]
pub(crate) struct Retention {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the rules that are in effect
    Rules {
        #[command(flatten)]
        admin: AdminFlags,
    },
    /// Show the limits that are in effect for a stream, and where each one comes from
    Show {
        /// Name of the stream
        stream: String,

        #[command(flatten)]
        admin: AdminFlags,
    },
    /// Show what rules would remove now, if they were added to the server's rules
    ///
    /// Several rules are previewed together. With --config, the preview includes the effect of
    /// rules that the file no longer contains. Data that forks share is reported separately,
    /// because it remains on the disk while any stream can read it.
    Preview(Preview),
    /// Stop keeping the data of rules that the configuration has lost
    ///
    /// If a rule that kept data disappears by what looks like an accident, such as an empty
    /// configuration file, the server keeps that data for another day. This command ends the wait,
    /// and the data is then removed. The server needs --admin-actions.
    Release {
        #[command(flatten)]
        admin: AdminFlags,
    },
}

impl Retention {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::Rules { admin } => rules(&admin).await,
            Action::Show { stream, admin } => show(&stream, &admin).await,
            Action::Preview(preview) => preview.run().await,
            Action::Release { admin } => release(&admin).await,
        }
    }
}

/// The response of `DELETE /retention-protections`.
#[derive(Serialize, Deserialize)]
struct Released {
    released: Vec<String>,
}

async fn release(admin: &AdminFlags) -> Result<(), Failure> {
    let found: Released = admin.connect()?.release_protections().await?;
    if admin.output == Format::Json {
        return print_json(&json!(found));
    }
    if found.released.is_empty() {
        note(format_args!("no lost rule was keeping data"));
    }
    print_lines(&found.released)
}

/// The response of `GET /retention-rules`.
#[derive(Serialize, Deserialize)]
struct Rules {
    rules: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    protections: Vec<Value>,
}

async fn rules(admin: &AdminFlags) -> Result<(), Failure> {
    let found: Rules = admin.connect()?.get("retention-rules").await?;
    if admin.output == Format::Json {
        return print_json(&json!(found));
    }
    if found.rules.is_empty() {
        note(format_args!("no retention rules; the server's --retention-rule adds one"));
    }
    found.protections.iter().filter_map(|lost| lost["detail"].as_str()).for_each(note);
    print_lines(&found.rules)
}

async fn show(stream: &str, admin: &AdminFlags) -> Result<(), Failure> {
    let server = admin.connect()?;
    let found = server.having("limits", server.get_of("retention", stream).await?)?;
    print(&found, admin.output, limit_lines)
}

fn limit_lines(found: &Value) -> Vec<String> {
    let mut lines = vec![format!("rule: {}", found["rule"].as_str().unwrap_or("none"))];
    match found["limits"].as_array().filter(|limits| !limits.is_empty()) {
        Some(limits) => {
            lines.extend(table(["LIMIT", "VALUE", "FROM"], limits.iter().map(limit_row)))
        }
        None => lines.push("no limit is in effect".to_owned()),
    }
    lines
}

fn limit_row(row: &Value) -> [String; 3] {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let limit = text(&row["limit"]);
    let value = &row["value"];
    let readable = match limit.as_str() {
        "max-bytes" => value.as_u64().map(size),
        "max-age" | "delete-after" | "ttl" => {
            let time = value.as_f64().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
            time.map(with_unit)
        }
        _ => None,
    };
    [limit, readable.unwrap_or_else(|| text(value)), text(&row["source"])]
}

/// Writes a time as in a rule. A rule itself writes years as hours or days.
fn with_unit(time: Duration) -> String {
    let years = time.as_secs() / YEAR;
    if years > 0 && time == Duration::from_secs(years * YEAR) {
        return format!("{years}y");
    }
    MaxAge::saturating(time).with_unit()
}

fn size(bytes: u64) -> String {
    ByteSize::b(bytes).to_string()
}
