//! Generates the tables of flags, and the sample configuration.
//!
//! The first paragraph of a flag's doc comment is its row. The sample has the further paragraphs
//! too, except those about the command line.

use clap::{Arg, ArgAction, Args, Command};
use streamkeeper_server::ServerConfig;
use streamkeeper_server::config::file::{flags, is_switch};

use super::{Row, expect_file, expect_rows};

const SAMPLE_HEAD: &str = "\
# Every key of the configuration, with its default, or an example if it has none.
# A key is the name of a flag. Flags and variables override this file.
# Check it: streamkeeper config check --config FILE
# Reference: docs/reference/configuration.md. This sample is generated from the flags.
";

/// The beginnings of the paragraphs that the sample leaves out.
const NOT_IN_SAMPLE: [&str; 2] = ["May be repeated", "Example:"];

/// Maximum width of a comment in the sample.
const WIDTH: usize = 100;

fn command() -> Command {
    ServerConfig::augment_args(Command::new("streamkeeper"))
}

fn name(flag: &Arg) -> &str {
    flag.get_long().expect("a long name")
}

fn default(flag: &Arg) -> Option<&str> {
    flag.get_default_values().first()?.to_str()
}

/// All paragraphs of a flag's doc comment.
fn help(flag: &Arg) -> String {
    flag.get_long_help().or(flag.get_help()).expect("a doc comment").to_string()
}

#[test]
fn the_configuration_page_lists_every_flag() {
    let mut rows = Vec::new();
    for flag in flags(&command()) {
        let default = default(flag).map_or_default(|value| format!("`{value}`"));
        let meaning = flag.get_help().expect("a doc comment").to_string();
        rows.push(Row { cells: vec![format!("`--{}`", name(flag)), default], meaning });
    }
    expect_rows("docs/reference/configuration.md", "| flag | default | meaning |", &rows);
}

#[test]
fn the_sample_configuration_has_every_key() {
    let command = command();
    let mut sections: Vec<(&str, String)> = Vec::new();
    for flag in flags(&command).filter(|flag| name(flag) != "config") {
        let heading = flag.get_help_heading().expect("a heading");
        match sections.iter_mut().find(|(known, _)| *known == heading) {
            Some((_, entries)) => entries.push_str(&entry(flag)),
            None => sections.push((heading, entry(flag))),
        }
    }
    let mut sample = SAMPLE_HEAD.to_owned();
    for (heading, entries) in sections {
        sample += &format!("\n# ---- {heading} ----\n{entries}");
    }
    expect_file("deploy/streamkeeper.toml", &sample);
}

/// The description and the key of a flag, as comments after an empty line.
fn entry(flag: &Arg) -> String {
    let help = help(flag);
    let is_wanted = |text: &&str| !NOT_IN_SAMPLE.iter().any(|start| text.starts_with(start));
    let mut lines = vec!["#".to_owned()];
    for word in help.split("\n\n").filter(is_wanted).flat_map(str::split_whitespace) {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < WIDTH => line.extend([" ", word]),
            _ => lines.push(format!("# {word}")),
        }
    }
    format!("\n{}\n# {} = {}\n", lines.join("\n"), name(flag), toml_value(flag))
}

/// The default of a flag, or else its example.
fn toml_value(flag: &Arg) -> String {
    if is_switch(flag) {
        return "false".to_owned();
    }
    let help = help(flag);
    let values = match default(flag) {
        Some(default) => {
            default.split(|letter| Some(letter) == flag.get_value_delimiter()).collect()
        }
        None => examples(&help),
    };
    match values[..] {
        [] => {
            panic!("--{} has no default, so its doc comment needs \"Example: `...`\"", name(flag))
        }
        _ if matches!(flag.get_action(), ArgAction::Append) => format!("{values:?}"),
        [number, ..] if number.parse::<u64>().is_ok() => number.to_owned(),
        [text, ..] => format!("{text:?}"),
    }
}

/// The values in backticks after "Example:", or else the first one after "such as".
fn examples(help: &str) -> Vec<&str> {
    if let Some((_, examples)) = help.split_once("Example:") {
        return examples.split('`').skip(1).step_by(2).collect();
    }
    let rest = help.split_once("such as `").map(|(_, rest)| rest);
    rest.and_then(|rest| rest.split('`').next()).into_iter().collect()
}
