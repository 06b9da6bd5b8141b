//! `retention`: shows the rules of a server and the limits of a stream, and previews a rule.

use std::cmp::Reverse;
use std::time::Duration;

use bytesize::ByteSize;
use clap::{Args, Subcommand};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use streamkeeper_protocol::MaxAge;
use streamkeeper_protocol::stream::RetentionRule;
use streamkeeper_server::config::retention_rule;
use streamkeeper_server::{RuleEffect, RulePreview, StreamPreview};

use super::text::table;
use super::{print, print_json, print_lines};
use crate::remote::admin::{Admin, AdminFlags, escape};
use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::output::note;

/// Show retention rules and the limits of a stream, and preview a rule
///
/// Rules are settings of the server: see --retention-rule in `streamkeeper serve --help`. These
/// commands change nothing.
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
    /// Show what a rule would remove now, if it were added to the server's rules
    Preview {
        /// The rule, as a value of --retention-rule, such as max-age=30d,max-bytes=1GiB:logs/
        #[arg(value_parser = retention_rule::parse)]
        rule: RetentionRule,

        /// Maximum number of streams to list, largest removal first. The totals cover all streams
        #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 20)]
        limit: usize,

        #[command(flatten)]
        admin: AdminFlags,
    },
}

impl Retention {
    pub(super) async fn run(self) -> Result<(), Failure> {
        match self.action {
            Action::Rules { admin } => rules(&admin).await,
            Action::Show { stream, admin } => show(&stream, &admin).await,
            Action::Preview { rule, limit, admin } => {
                let summary = Summary::collect(&admin.connect()?, &rule, limit).await?;
                match admin.output {
                    Format::Json => print_json(&json!(summary)),
                    Format::Text => print_lines(&summary.lines()),
                }
            }
        }
    }
}

/// The response of `GET /retention-rules`.
#[derive(Serialize, Deserialize)]
struct Rules {
    rules: Vec<String>,
}

async fn rules(admin: &AdminFlags) -> Result<(), Failure> {
    let found: Rules = admin.connect()?.get("retention-rules").await?;
    if admin.output == Format::Json {
        return print_json(&json!(found));
    }
    if found.rules.is_empty() {
        note(format_args!("no retention rules; the server's --retention-rule adds one"));
    }
    print_lines(&found.rules)
}

async fn show(stream: &str, admin: &AdminFlags) -> Result<(), Failure> {
    let found: Value = admin.connect()?.get_of("retention", stream).await?;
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
            time.map(|time| MaxAge::saturating(time).with_unit())
        }
        _ => None,
    };
    [limit, readable.unwrap_or_else(|| text(value)), text(&row["source"])]
}

/// The effect of a rule on all of its streams.
#[derive(Debug, Default, Serialize)]
struct Summary {
    rule: String,
    /// The number of streams that the rule applies to.
    streams: u64,
    /// The present size of those streams.
    bytes: u64,
    trimmed_streams: u64,
    deleted_streams: u64,
    /// The number of folded tables that remain unchanged.
    kept_tables: u64,
    removed_messages: u64,
    removed_bytes: u64,
    /// The streams that would lose the most bytes.
    largest: Vec<StreamPreview>,
}

impl Summary {
    /// Reads all pages of a preview, and keeps the `limit` largest removals.
    async fn collect(admin: &Admin, rule: &RetentionRule, limit: usize) -> Result<Self, Failure> {
        let mut summary = Self { rule: rule.to_string(), ..Self::default() };
        let first = format!("retention-preview?rule={}", escape(&summary.rule));
        let mut route = first.clone();
        loop {
            let page: RulePreview = admin.get(&route).await?;
            page.streams.into_iter().for_each(|stream| summary.add(stream));
            summary.largest.sort_by_key(|stream| Reverse(stream.removed_bytes));
            summary.largest.truncate(limit);
            let Some(next) = page.next else { return Ok(summary) };
            route = format!("{first}&after={}", escape(&next));
        }
    }

    fn add(&mut self, stream: StreamPreview) {
        self.streams += 1;
        self.bytes += stream.bytes;
        self.removed_messages += stream.removed_messages;
        self.removed_bytes += stream.removed_bytes;
        self.trimmed_streams += u64::from(stream.effect == RuleEffect::Trim);
        self.deleted_streams += u64::from(stream.effect == RuleEffect::Delete);
        self.kept_tables += u64::from(stream.effect == RuleEffect::KeepTable);
        if matches!(stream.effect, RuleEffect::Trim | RuleEffect::Delete) {
            self.largest.push(stream);
        }
    }

    fn lines(&self) -> Vec<String> {
        let Self { rule, trimmed_streams, deleted_streams, .. } = self;
        if self.streams == 0 {
            return vec![format!("{rule} applies to no existing stream")];
        }
        let row = |stream: &StreamPreview| {
            let effect = if stream.effect == RuleEffect::Delete { "delete" } else { "trim" };
            let messages = stream.removed_messages.to_string();
            [effect.to_owned(), messages, size(stream.removed_bytes), stream.name.to_string()]
        };
        let mut lines = Vec::new();
        if !self.largest.is_empty() {
            lines = table(["EFFECT", "MESSAGES", "SIZE", "STREAM"], self.largest.iter().map(row));
        }
        let streams = counted(self.streams, "stream");
        lines.push(format!("{rule} applies to {streams} with {}", size(self.bytes)));
        lines.push(format!(
            "it would trim {trimmed_streams} and delete {deleted_streams} of them, and remove {} with {}",
            counted(self.removed_messages, "message"),
            size(self.removed_bytes),
        ));
        if self.kept_tables > 0 {
            lines.push(format!("it does not trim {}", counted(self.kept_tables, "folded table")));
        }
        lines
    }
}

fn size(bytes: u64) -> String {
    ByteSize::b(bytes).to_string()
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
