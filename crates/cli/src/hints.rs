//! Hints for errors of the command line: the flag to use instead of that of a similar tool.

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Command, CommandFactory};

use crate::cli::Cli;

/// Names of commands in similar tools, and the command to use.
const COMMANDS: &[(&[&str], &str)] = &[
    (&["version"], "streamkeeper --version"),
    (&["start", "run", "server", "up"], "streamkeeper serve"),
    (&["new", "touch"], "streamkeeper create STREAM"),
    (
        &["write", "push", "publish", "produce", "send", "put", "add", "xadd"],
        "streamkeeper append STREAM TEXT",
    ),
    (&["get", "print", "consume", "xrange", "xread"], "streamkeeper read STREAM"),
    (&["xrevrange"], "streamkeeper tail STREAM"),
    (&["follow", "watch", "listen", "subscribe"], "streamkeeper tail -f STREAM"),
    (
        &["show", "stat", "describe", "inspect", "xlen", "xinfo", "len", "count"],
        "streamkeeper head STREAM",
    ),
    (&["remove", "del", "destroy", "drop"], "streamkeeper delete STREAM"),
    (&["purge", "truncate"], "streamkeeper trim STREAM --before now"),
    (&["xtrim"], "streamkeeper trim STREAM --before now-50"),
    (&["xgroup", "xreadgroup"], "streamkeeper sub"),
    (&["xpending", "backlog", "lag"], "streamkeeper sub list"),
    (&["redact", "scrub", "xdel"], "streamkeeper erase STREAM message:7"),
    (&["status", "health"], "streamkeeper doctor http://localhost:4437"),
    (&["tree", "top", "actors", "processes"], "streamkeeper ps --tree"),
    (&["observer"], "streamkeeper --admin-listen 127.0.0.1:4438"),
    (&["check", "repair"], "streamkeeper log check DIR"),
    (&["export"], "streamkeeper log export DIR|URL"),
    (&["import"], "streamkeeper log import FILE DIR|URL"),
    (&["keys", "auth", "login", "token"], "streamkeeper key"),
];

/// Commands that cannot be undone. A similar spelling is no reason to suggest one.
const DESTRUCTIVE: &[&str] =
    &["erase", "trim", "delete", "rm", "remove", "revoke", "close", "kill"];

/// Commands, and the hint for a word after their last argument.
const SURPLUS: &[(&[&str], &str)] = &[
    (
        &["read", "cat"],
        "it takes one stream; `streamkeeper tail A B` prints several, and --from sets the start",
    ),
    (
        &["trim"],
        "it takes one stream; --before now-50 keeps the last 50 messages, or lines of text",
    ),
    (&["create"], "it takes one stream; --data TEXT sets its initial data"),
    (&["head", "info", "close"], "it takes one stream"),
];

/// Commands, the flags that errors about them name, and the hint. Without commands, the hint is for
/// all clients of a server.
const FLAGS: &[(&[&str], &[&str], &str)] = &[
    (
        &["trim"],
        &[
            "--before <OFFSET>",
            "--keep",
            "--last",
            "--messages",
            "-n",
            "--maxlen",
            "--max-len",
            "--keep-messages",
            "--minid",
        ],
        "--before now-50 keeps the last 50 messages, or lines of text",
    ),
    (
        &["read", "cat", "tail"],
        &["--messages <COUNT>", "--limit", "--count", "--lines", "--n"],
        "to choose a number of lines, use -n 5",
    ),
    (
        &["read", "cat", "tail"],
        &["--where <CONDITIONS>", "--filter", "--grep"],
        "put the conditions in quotes, with commas between them: --where 'level=error,ms>=10'",
    ),
    (
        &["read", "cat"],
        &["--tail", "--last"],
        "--from now-5 begins with the last 5 messages, or lines of text",
    ),
    (&["read", "cat"], &["--prefix"], "to read several streams, use `streamkeeper tail --prefix`"),
    (&["read", "cat"], &["--output <FORMAT>"], "to write to a file, use --out FILE"),
    (&["read", "cat", "tail"], &["--since"], "--from @2026-01-31T12:00:00Z begins at a time"),
    (&["tail"], &["--fold"], "to read a table, use `streamkeeper read --fold`"),
    (&["append", "pub"], &["--file", "-f"], "to append a file, use --input FILE"),
    (&["create"], &["--type"], "to choose a content type, use --content-type, or --json"),
    (&["list", "ls"], &["--prefix"], "the prefix needs no flag: streamkeeper list logs/"),
    (
        &["delete", "rm"],
        &["-r", "-R", "--recursive", "--all"],
        "to delete all streams whose names begin with logs/, use --prefix logs/",
    ),
    (&["delete", "rm"], &["-f", "--force"], "to skip the confirmation, use --yes"),
    (&["key"], &["--grant <GRANT>"], "--grant 'read,append:logs/' allows that below logs/"),
    (&["context"], &["--url <URL>"], "streamkeeper context add local --url localhost:4437"),
    (
        &["sign"],
        &["--key <SECRET>"],
        "`streamkeeper key create --sign --grant 'read:logs/'` creates a key that can sign",
    ),
    (
        &["sub"],
        &["<--pattern <PATTERN>|--stream <STREAM>>"],
        "streamkeeper sub create mail --pattern 'orders/*'",
    ),
    (&["serve", ""], &["--port", "-p"], "to choose a port, use --listen 127.0.0.1:4440"),
    (
        &["serve", ""],
        &["--host", "--bind", "--address", "--addr"],
        "to choose an address, use --listen 127.0.0.1:4437",
    ),
    (&["serve", ""], &["--dir", "--data", "-d"], "to choose a directory, use --data-dir"),
    (&["serve", ""], &["--memory-only", "--in-memory"], "use --storage memory"),
    (
        &[],
        &["--server", "--host", "--address", "--addr", "-s"],
        "to choose a server, use --url localhost:4437",
    ),
    (&[], &["--json"], "for JSON, use --output json"),
    (
        &[],
        &["--token", "--key", "--api-key"],
        "put the token into the variable STREAM_AUTH, or into a file for --token-file",
    ),
];

/// Adds a hint to an error. `command` is the first argument, which flags of the server may be, too.
pub(crate) fn with_hint(mut error: clap::Error, command: &str) -> clap::Error {
    if error.kind() == ErrorKind::InvalidSubcommand {
        let known = COMMANDS.iter().find(|(names, _)| names.contains(&command));
        let hint = known.map(|(_, right)| format!("the command is `{right}`"));
        if let Some(hint) = hint.or_else(|| of_server(command)) {
            error.remove(ContextKind::SuggestedSubcommand);
            suggest(&mut error, hint);
        }
        without_destructive(&mut error);
        return error;
    }
    let flags = match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(flag)) => vec![flag.clone()],
        Some(ContextValue::Strings(flags)) => flags.clone(),
        _ => return error,
    };
    let Some(flag) = flags.first() else { return error };
    let command = if command.starts_with('-') { "" } else { command };
    let is_for = |commands: &[&str]| match commands {
        [] => is_client(command),
        commands => commands.contains(&command),
    };
    let known = FLAGS.iter().find(|(commands, names, _)| {
        is_for(commands) && flags.iter().any(|flag| names.contains(&flag.as_str()))
    });
    let hint = if let Some((_, _, hint)) = known {
        (*hint).to_owned()
    } else if error.kind() != ErrorKind::UnknownArgument {
        return error;
    } else if let Some(hint) = of_server(flag).filter(|_| command == "serve") {
        hint
    } else if let Some((_, hint)) =
        SURPLUS.iter().find(|(commands, _)| is_for(commands) && !flag.starts_with('-'))
    {
        (*hint).to_owned()
    } else if let Some(count) = flag.strip_prefix('-').filter(|count| count.parse::<u32>().is_ok())
        && is_for(&["read", "cat", "tail"])
    {
        format!("to choose a number of lines, use -n {count}")
    } else if let Some(owner) = owner(flag).filter(|_| command.is_empty()) {
        // The usage text belongs to the wrong command.
        error.remove(ContextKind::Usage);
        format!("put this flag after a command: streamkeeper {owner} {flag} ...")
    } else {
        // Only a text may begin with a dash, which clap's own hint is about.
        if !["append", "pub"].contains(&command) {
            error.remove(ContextKind::Suggested);
        }
        return error;
    };
    if error.remove(ContextKind::SuggestedArg).is_some() {
        // The usage text has the flag of that suggestion.
        error.remove(ContextKind::Usage);
    }
    suggest(&mut error, hint);
    error
}

/// Removes destructive commands from the similar ones that clap suggests.
fn without_destructive(error: &mut clap::Error) {
    let Some(ContextValue::Strings(mut names)) = error.remove(ContextKind::SuggestedSubcommand)
    else {
        return;
    };
    names.retain(|name| !DESTRUCTIVE.contains(&name.as_str()));
    if !names.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(names));
    }
}

/// The flag of the server for a port, an address or a directory that was given without one.
fn of_server(word: &str) -> Option<String> {
    let port = word.rsplit(':').next().filter(|port| port.parse::<u16>().is_ok());
    match port {
        Some(port) => Some(format!("to choose a port, use --listen 127.0.0.1:{port}")),
        None if word.starts_with('-') || !word.contains('/') => None,
        None => Some(format!("to choose a directory, use --data-dir {word}")),
    }
}

fn suggest(error: &mut clap::Error, hint: String) {
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
}

/// Whether a command is a client of a server.
fn is_client(command: &str) -> bool {
    let command = Cli::command().find_subcommand(command).cloned();
    command
        .is_some_and(|command| command.get_arguments().any(|flag| flag.get_long() == Some("url")))
}

/// The first command that has a flag.
fn owner(flag: &str) -> Option<String> {
    let long = flag.strip_prefix("--")?;
    let has_flag =
        |command: &&Command| command.get_arguments().filter_map(Arg::get_long).any(|l| l == long);
    Cli::command().get_subcommands().find(has_flag).map(|command| command.get_name().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_flag_to_use() {
        for (line, hint) in [
            ("trim a", "--before now-50 keeps"),
            ("trim a --before", "--before now-50 keeps"),
            ("trim a --keep 5", "--before now-50 keeps"),
            ("read a --limit 5", "use -n 5"),
            ("tail a -7", "use -n 7"),
            ("tail a -n all", "use -n 5"),
            ("tail a --where level", "in quotes"),
            ("read a --where a=1 --where b=2", "with commas"),
            ("read a --output a.txt", "--out FILE"),
            ("list --prefix a", "streamkeeper list logs/"),
            ("append a --file b", "--input FILE"),
            ("rm -r logs", "--prefix logs/"),
            ("key create", "--grant 'read,append:logs/'"),
            ("list --server a", "--url localhost:4437"),
            ("head a --token b", "STREAM_AUTH"),
            ("sign http://a/v1/stream/b", "key create --sign"),
            ("sub create mail", "--pattern 'orders/*'"),
            ("publish a b", "streamkeeper append STREAM TEXT"),
            ("export data", "streamkeeper log export"),
            (":80", "--listen 127.0.0.1:80"),
            ("serve ./data", "--data-dir ./data"),
            ("--port 80", "--listen"),
            ("serve --port 80", "--listen"),
            ("--url localhost list", "put this flag after a command: streamkeeper create --url"),
        ] {
            let words = std::iter::once("streamkeeper").chain(line.split(' '));
            let error = Cli::command().try_get_matches_from(words).expect_err(line);
            let first = line.split(' ').next().unwrap_or_default();
            let said = with_hint(error, first).to_string();
            assert!(said.contains("tip: ") && said.contains(hint), "{line}: {said}");
        }
    }

    #[test]
    fn a_flag_of_another_command_is_no_hint_behind_a_command() {
        let error = Cli::command().try_get_matches_from(["streamkeeper", "head", "a", "--keep"]);
        let said = with_hint(error.expect_err("no such flag"), "head").to_string();
        assert!(!said.contains("tip: "), "{said}");
        let error = Cli::command().try_get_matches_from(["streamkeeper", "man", "--json"]);
        let said = with_hint(error.expect_err("no such flag"), "man").to_string();
        assert!(!said.contains("--output"), "{said}");
    }
}
