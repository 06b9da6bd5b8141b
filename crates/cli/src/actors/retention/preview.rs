//! `retention preview`: sums up the joint effect of rules on the streams of a server.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use serde_json::json;
use streamkeeper_protocol::stream::{RetentionRule, RetentionRules};
use streamkeeper_server::config::file::ConfigFile;
use streamkeeper_server::config::{RetentionRuleList, retention_rule};
use streamkeeper_server::{RuleEffect, RulePreview, ServerConfig, StreamPreview};

use super::size;
use crate::actors::{print_json, print_lines};
use crate::progress;
use crate::remote::admin::{Admin, AdminFlags, escape};
use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::table::table;

/// Maximum size of the rules in one URL, in bytes. A URL cannot exceed 64 KiB.
const MAX_QUERY_BYTES: usize = 32 << 10;

#[derive(Debug, Args)]
pub(super) struct Preview {
    /// The rules, as values of --retention-rule, such as max-age=30d,max-bytes=1GiB:logs/
    #[arg(value_name = "RULE", required_unless_present = "file")]
    rules: Vec<RetentionRuleList>,

    /// Preview a reload of this configuration file: its rules replace all of the server's
    #[arg(long = "config", value_name = "FILE", conflicts_with = "rules")]
    file: Option<PathBuf>,

    /// Maximum number of streams to list, largest removal first. The totals cover all streams
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 20)]
    limit: usize,

    #[command(flatten)]
    admin: AdminFlags,
}

impl Preview {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let mut lists = self.file.as_deref().map_or(Ok(self.rules), rules_in)?;
        if let Some(contradiction) = retention_rule::contradiction(&lists) {
            return Err(Failure::usage(contradiction));
        }
        let admin = self.admin.connect()?;
        let mut hidden_by = None;
        if self.file.is_some()
            && let ServerRules { file_override: Some(found), .. } =
                admin.get("retention-rules").await?
        {
            lists = parse_all(&found.rules)?;
            hidden_by = Some(found.source);
        }
        let summary = Summary::new(retention_rule::all(&lists).collect(), self.file.is_some());
        let mut summary = Summary { hidden_by, ..summary };
        progress::with_time("measuring", summary.collect(&admin, self.limit)).await?;
        match self.admin.output {
            Format::Json => print_json(&json!(summary)),
            Format::Text => print_lines(&summary.lines()),
        }
    }
}

fn rules_in(path: &Path) -> Result<Vec<RetentionRuleList>, Failure> {
    let flags = ServerConfig::augment_args(Command::new("streamkeeper"));
    let file = ConfigFile::read(path, &flags).map_err(Failure::usage)?;
    parse_all(file.values_of("retention-rule"))
}

fn parse_all(texts: &[String]) -> Result<Vec<RetentionRuleList>, Failure> {
    texts.iter().map(|text| text.parse().map_err(Failure::usage)).collect()
}

/// The part of `GET /retention-rules` that decides what a reload does.
#[derive(Deserialize)]
struct ServerRules {
    /// Required, so that a gateway's JSON does not count as a server without an override.
    #[serde(rename = "rules")]
    _rules: IgnoredAny,
    file_override: Option<FileOverride>,
}

/// A flag or variable of the server, whose rules apply instead of those in its file.
#[derive(Deserialize)]
struct FileOverride {
    source: String,
    rules: Vec<String>,
}

/// Splits rules into groups that each fit into a URL. Returns at least one group.
fn groups(rules: &RetentionRules) -> Vec<RetentionRules> {
    let mut groups = Vec::new();
    let mut group = RetentionRules::default();
    let mut bytes = 0;
    for rule in rules.iter() {
        let size = escape(&format!("{rule} ")).len();
        if bytes + size > MAX_QUERY_BYTES {
            groups.push(std::mem::take(&mut group));
            bytes = 0;
        }
        group.insert(rule.clone());
        bytes += size;
    }
    groups.push(group);
    groups
}

fn texts(rules: &RetentionRules) -> Vec<String> {
    rules.iter().map(RetentionRule::to_string).collect()
}

/// The effect of rules on all of their streams.
#[derive(Debug, Default, Serialize)]
struct Summary {
    #[serde(skip)]
    rules: RetentionRules,
    /// Whether the rules replace all present ones.
    #[serde(skip)]
    replaces: bool,
    /// All rules, with spaces between them.
    rule: String,
    /// The flag or variable whose rules these are, because it hides those of the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    hidden_by: Option<String>,
    /// The rules that apply to no stream.
    unmatched: BTreeSet<String>,
    /// The number of streams that the rules apply to, or that lose their rule.
    streams: u64,
    /// The present size of those streams.
    bytes: u64,
    trimmed_streams: u64,
    deleted_streams: u64,
    /// The number of folded tables that remain unchanged.
    kept_tables: u64,
    removed_messages: u64,
    removed_bytes: u64,
    /// The part of `removed_bytes` that forks share with their sources.
    shared_bytes: u64,
    /// The streams that would lose the most bytes.
    largest: Vec<StreamPreview>,
}

impl Summary {
    fn new(rules: RetentionRules, replaces: bool) -> Self {
        let texts = texts(&rules);
        let rule = texts.join(" ");
        Self { rules, replaces, rule, unmatched: texts.into_iter().collect(), ..Self::default() }
    }

    /// Reads all pages of a preview, and keeps the `limit` largest removals.
    async fn collect(&mut self, admin: &Admin, limit: usize) -> Result<(), Failure> {
        let replace = if self.replaces { "&replace=true" } else { "" };
        for (index, group) in groups(&self.rules).iter().enumerate() {
            let first =
                format!("retention-preview?rule={}{replace}", escape(&texts(group).join(" ")));
            let mut route = Some(first.clone());
            while let Some(current) = route {
                let mut page: RulePreview = admin.get(&current).await?;
                // A stream follows only one rule. Count it for the group with that rule, or for the
                // first group if it has none.
                page.streams.retain(|stream| match self.rules.of(&stream.name) {
                    Some(rule) => group.get(rule.prefix()).is_some(),
                    None => index == 0,
                });
                page.streams.into_iter().for_each(|stream| self.add(stream));
                self.largest.sort_by_key(|stream| Reverse(stream.removed_bytes));
                self.largest.truncate(limit);
                route = page.next.map(|next| format!("{first}&after={}", escape(&next)));
            }
        }
        Ok(())
    }

    fn add(&mut self, stream: StreamPreview) {
        if let Some(rule) = self.rules.of(&stream.name) {
            self.unmatched.remove(&rule.to_string());
        }
        self.shared_bytes += stream.shared_bytes;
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
        let hidden = self.hidden_by.iter().map(|source| {
            format!(
                "the file's rules have no effect on this server, because {source} replaces the \
                 whole list; this preview uses that list"
            )
        });
        hidden.chain(self.effect_lines()).collect()
    }

    fn effect_lines(&self) -> Vec<String> {
        let Self { trimmed_streams, deleted_streams, .. } = self;
        let unmatched =
            self.unmatched.iter().map(|rule| format!("{rule} applies to no existing stream"));
        if self.streams == 0 && !self.unmatched.is_empty() {
            return unmatched.collect();
        }
        let is_one_rule = !self.replaces && self.rules.iter().count() == 1;
        let subject = if is_one_rule { &self.rule } else { "the change" };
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
        lines.push(format!("{subject} applies to {streams} with {}", size(self.bytes)));
        lines.push(format!(
            "it would trim {trimmed_streams} and delete {deleted_streams} of them, and remove {} with {}",
            counted(self.removed_messages, "message"),
            size(self.removed_bytes),
        ));
        if self.shared_bytes > 0 {
            let shared = size(self.shared_bytes);
            lines.push(format!("{shared} of that is shared with forks, and is freed only when no stream can read it"));
        }
        if self.kept_tables > 0 {
            lines.push(format!("it does not trim {}", counted(self.kept_tables, "folded table")));
        }
        lines.extend(unmatched);
        lines
    }
}

fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
