//! The help: a summary on one screen, and examples for the client commands.

use std::fmt::Write;

use clap::Command;

/// The help of the program. `streamkeeper serve --help` has the flags of the server.
const SUMMARY: &str = include_str!("help.txt");

/// Examples of each client command.
const EXAMPLES: &[(&str, [&str; 2])] = &[
    ("create", ["create room", "create orders --json --keep-for 7d"]),
    ("append", ["append room 'hello'", "append orders --input orders.jsonl"]),
    ("read", ["read room", "read orders --from now-5 --follow"]),
    ("tail", ["tail -f room", "tail -f --prefix logs/ --where level=error"]),
    ("head", ["head orders", "head orders --output json | jq -r .nextOffset"]),
    ("list", ["list", "list orders/"]),
    ("trim", ["trim orders --before now-1000", "trim orders --before @2026-06-01T00:00:00Z"]),
    ("erase", [r#"erase chat --where 'user="ada"'"#, "erase chat now-1 message:12"]),
    ("close", ["close orders", r#"append orders --close '{"last": true}'"#]),
    ("delete", ["delete room", "delete --prefix test/"]),
    ("fork", ["fork orders test/orders", "fork orders first-100 --at message:100"]),
    (
        "sub create",
        [
            "sub create mail --pattern 'orders/*' --from -1",
            "sub create mail --stream orders --webhook https://app.example/hook",
        ],
    ),
    ("sub list", ["sub list", "sub list mail"]),
    ("sub show", ["sub show mail", "sub show mail --output json | jq .backlog"]),
    ("sub retry", ["sub retry mail orders/7", r#"sub retry mail orders/7 --at "$OFFSET""#]),
    ("sub skip", ["sub skip mail orders/7", "sub skip mail orders/7 | tee -a skipped.jsonl"]),
    ("sub delete", ["sub delete mail", "sub delete mail --force"]),
    ("sub work", ["sub work mail -- ./send-mail", "sub work mail -- sh -c 'cat >> orders.jsonl'"]),
    ("doctor", ["doctor", "doctor ./streamkeeper-data"]),
    ("demo", ["demo", "demo --duration 10s --kill-every 50ms"]),
    ("ps", ["ps orders/ --sort restarts", "ps --tree"]),
    ("du", ["du", "du logs/ --output json | jq .total.bytes"]),
    ("kill", ["kill orders", "kill --node retention_supervisor/scheduler"]),
    ("release", ["release orders", "release orders --admin-url localhost:9000"]),
    ("events", ["events -f", "events --output json | jq .report.cause"]),
    ("retention rules", ["retention rules", "retention rules --admin-url http://node2:4438"]),
    ("retention show", ["retention show logs/1", "retention show logs/1 --output json"]),
    (
        "retention preview",
        ["retention preview max-age=30d:logs/", "retention preview delete-after=90d:builds/"],
    ),
    ("retention release", ["retention release", "retention release --admin-url http://node2:4438"]),
    ("backup", ["backup ./streamkeeper-data ./copy", "backup http://localhost:4438 ./copy"]),
    ("ping", ["ping", "ping --url https://streams.example"]),
    ("bench", ["bench --duration 5s", "bench --rate 100"]),
    (
        "log export",
        [
            "log export ./streamkeeper-data -o all.jsonl",
            "log export http://localhost:4437 -o all.jsonl",
        ],
    ),
    (
        "log import",
        ["log import all.jsonl ./new-data", "log import all.jsonl http://localhost:4437"],
    ),
];

/// Commands that print no result, so that --output changes nothing.
const WITHOUT_RESULT: [&str; 4] = ["append", "close", "delete", "work"];

/// Replaces the flags that name a server in the short help.
const SERVER_HINT: &str =
    "\nThe server is http://localhost:4437, or that of --url, --context or STREAM_URL.";

/// Adds the summary and the examples.
pub(crate) fn arranged(command: Command) -> Command {
    let header = *command.get_styles().get_header();
    let lines = SUMMARY.lines().map(|line| match line.split_once(':') {
        Some((heading, "")) if !line.starts_with(' ') => format!("{header}{heading}:{header:#}\n"),
        _ => format!("{line}\n"),
    });
    let summary: String = lines.collect();
    EXAMPLES.iter().fold(command.override_help(summary), |command, (name, examples)| {
        with_examples(command, name, examples)
    })
}

/// Adds examples to the command with a name such as `sub work`.
fn with_examples(command: Command, name: &str, examples: &[&str]) -> Command {
    let header = *command.get_styles().get_header();
    let (first, rest) = name.split_once(' ').unwrap_or((name, ""));
    command.mut_subcommand(first, |command| {
        if !rest.is_empty() {
            return with_examples(command, rest, examples);
        }
        let mut text = format!("{header}Examples:{header:#}");
        for example in examples {
            let _ = write!(text, "\n  streamkeeper {example}");
        }
        let command = if WITHOUT_RESULT.contains(&name) {
            command.mut_arg("output", |flag| flag.hide_short_help(true))
        } else {
            command
        };
        let names_server = command.get_arguments().any(|flag| flag.get_long() == Some("url"));
        let hint = if names_server { SERVER_HINT } else { "" };
        let short = format!("{text}\n{hint}\n--help has all flags.");
        command.after_long_help(text).after_help(short)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory;

    use super::*;
    use crate::cli::Cli;

    #[test]
    fn the_summary_fits_on_a_screen_and_has_every_command() {
        let lines: Vec<&str> = SUMMARY.lines().collect();
        assert!((24..=40).contains(&lines.len()), "{} lines", lines.len());
        assert!(lines.iter().all(|line| line.len() <= 80), "a line is longer than a terminal");
        let rows = lines.iter().skip_while(|line| **line != "Streams:");
        let rows = rows.filter_map(|line| line.strip_prefix("  ")?.split_once("  "));
        let named: BTreeSet<&str> = rows.flat_map(|(names, _)| names.split(", ")).collect();
        let command = Cli::command();
        let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
        for name in shown.map(Command::get_name) {
            assert!(named.contains(name), "the summary lacks `{name}`");
        }
        for flag in named.iter().filter_map(|name| name.strip_prefix("--")) {
            let name = flag.split(' ').next();
            let found = command.get_arguments().any(|argument| argument.get_long() == name);
            assert!(found, "--{flag} is not a flag of the server");
        }
    }

    #[test]
    fn client_commands_have_examples_that_are_valid() {
        fn without_examples(command: &Command) -> Vec<&str> {
            let hides_flags = command.get_arguments().any(clap::Arg::is_hide_short_help_set);
            let lacks = hides_flags && command.get_after_help().is_none();
            let mut names = if lacks { vec![command.get_name()] } else { Vec::new() };
            let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
            names.extend(shown.flat_map(without_examples));
            names
        }
        let command = arranged(Cli::command());
        assert_eq!(without_examples(&command), [""; 0]);
        for example in EXAMPLES.iter().flat_map(|(_, examples)| examples) {
            let first = example.split(" | ").next().unwrap_or_default();
            let words = shlex::split(&format!("streamkeeper {first}")).expect("words of a shell");
            let parsed = command.clone().try_get_matches_from(words);
            assert!(parsed.is_ok(), "{example}: {parsed:?}");
        }
    }
}
