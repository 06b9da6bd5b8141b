//! The configuration file: TOML whose keys are the names of the flags. Flags and environment
//! variables override its values.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, Error};
use toml::Value;

use super::text::decode;
use super::{removed, variable};

/// The id of the flag that names the file.
const FLAG: &str = "config";

/// Maximum edit distance at which an unknown key counts as a misspelt one.
const NEAR: usize = 3;

/// Our keys, each with the keys that other servers have for the same setting.
const SYNONYMS: [(&str, &[&str]); 2] = [
    ("listen", &["port", "host", "bind", "address", "addr"]),
    ("data-dir", &["dir", "data", "path"]),
];

/// The values of a configuration file, by the long names of their flags.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConfigFile {
    pub(super) values: BTreeMap<String, Vec<String>>,
    /// The values that the same key in another spelling has replaced.
    pub(super) replaced: BTreeMap<String, Vec<String>>,
}

/// An error in a configuration file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigFileError {
    /// It cannot be read.
    #[error("--config {}: cannot read it: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// It is not TOML.
    #[error("{}: {source}", path.display())]
    Syntax {
        /// The file.
        path: PathBuf,
        /// The syntax error and its position.
        source: Box<toml::de::Error>,
    },
    /// It has a key that no flag has.
    #[error("{}: `{}` is no key of the configuration{hint}", path.display(), key.escape_debug())]
    Unknown {
        /// The file.
        path: PathBuf,
        /// The key.
        key: String,
        /// A suggestion, such as the nearest known key.
        hint: String,
    },
    /// It has the key of a setting that was removed.
    #[error("{}: the key `{key}` {step}", path.display())]
    Removed {
        /// The file.
        path: PathBuf,
        /// The key.
        key: String,
        /// The upgrade step.
        step: String,
    },
    /// A value is not of a kind that its flag has.
    #[error("{}: `{key}`: expected {expected}", path.display())]
    Kind {
        /// The file.
        path: PathBuf,
        /// The key.
        key: String,
        /// The accepted kind of value.
        expected: &'static str,
    },
    /// A value is refused by its flag.
    #[error("{}: {message}", path.display())]
    Value {
        /// The file.
        path: PathBuf,
        /// The error message of the flag.
        message: String,
    },
}

/// The source of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Source {
    /// A flag.
    Flag,
    /// A variable.
    Variable,
    /// The file.
    File,
    /// The default of the flag.
    Default,
}

impl ConfigFile {
    /// Reads a file for the flags of a command.
    ///
    /// # Errors
    ///
    /// It cannot be read, or holds a key or a value that no flag takes.
    pub fn read(path: &Path, command: &Command) -> Result<Self, ConfigFileError> {
        let not_text = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        let text = fs::read(path).and_then(|bytes| decode(&bytes).map_err(not_text));
        let text = text.map_err(|source| ConfigFileError::Io { path: path.to_owned(), source })?;
        let table: toml::Table = text.parse().map_err(|source| ConfigFileError::Syntax {
            path: path.to_owned(),
            source: Box::new(source),
        })?;
        let mut values = BTreeMap::new();
        let mut replaced: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (key, value) in table {
            let name = key.replace('_', "-");
            let flag = flags(command).find(|flag| flag.get_long() == Some(name.as_str()));
            let flag = flag.filter(|flag| flag.get_id() != FLAG);
            let flag = flag.ok_or_else(|| unknown(path, &key, command))?;
            let kind = |expected| ConfigFileError::Kind {
                path: path.to_owned(),
                key: key.clone(),
                expected,
            };
            if let Some(earlier) = values.insert(name.clone(), texts(flag, value).map_err(kind)?) {
                replaced.entry(name).or_default().extend(earlier);
            }
        }
        let file = Self { values, replaced };
        file.try_out(command).map_err(|error| ConfigFileError::Value {
            path: path.to_owned(),
            message: message(&error),
        })?;
        Ok(file)
    }

    /// The texts of a key.
    pub fn values_of(&self, key: &str) -> &[String] {
        self.values.get(key).map_or(&[], Vec::as_slice)
    }

    /// Makes the file's values the defaults of a command.
    fn apply(&self, command: Command) -> Command {
        command.mut_args(|flag| match flag.get_long().and_then(|name| self.values.get(name)) {
            Some(values) => flag.default_values(values),
            None => flag,
        })
    }

    /// Parses the values as if they were flags on a command line.
    fn try_out(&self, command: &Command) -> Result<(), Error> {
        let arguments =
            self.values.iter().flat_map(|(name, values)| {
                let is_switch = flags(command)
                    .any(|flag| flag.get_long() == Some(name.as_str()) && is_switch(flag));
                let values = values.iter().filter(move |value| !is_switch || *value == "true");
                values.map(move |value| {
                    if is_switch { format!("--{name}") } else { format!("--{name}={value}") }
                })
            });
        let only_flags = Command::new("streamkeeper").no_binary_name(true);
        let only_flags =
            only_flags.args(flags(command).cloned().map(|flag| flag.env(None::<&str>)));
        only_flags.try_get_matches_from(arguments).map(drop)
    }

    /// The source of a value.
    pub fn source(&self, matches: &ArgMatches, flag: &Arg) -> Source {
        match matches.value_source(flag.get_id().as_str()) {
            Some(ValueSource::CommandLine) => Source::Flag,
            Some(ValueSource::EnvVariable) => Source::Variable,
            _ if flag.get_long().is_some_and(|name| self.values.contains_key(name)) => Source::File,
            _ => Source::Default,
        }
    }
}

/// The result of reading a command line, the environment variables, and the configuration file.
#[derive(Debug)]
pub struct Loaded {
    /// The values.
    pub matches: ArgMatches,
    /// The values of the file; empty without one.
    pub file: ConfigFile,
}

/// Reads the command line of a program whose flags, or whose subcommands' flags, are those of a
/// server. Flags override environment variables, which override the file of `--config`.
///
/// # Errors
///
/// The command line, a variable or the file is not valid. [`Error::exit`] prints the reason.
pub fn load(
    mut command: Command,
    arguments: impl IntoIterator<Item = OsString>,
) -> Result<Loaded, Error> {
    let arguments: Vec<OsString> = arguments.into_iter().collect();
    let matches = command.try_get_matches_from_mut(&arguments).map_err(|error| {
        let refusal = removed_flag(&error);
        refusal.map_or(error, |refusal| command.error(ErrorKind::ValueValidation, refusal))
    })?;
    if is_for_server(&command, &matches)
        && let Some(refusal) =
            variable::of_process().find_map(|(name, value)| variable::refusal(&name, &value))
    {
        return Err(command.error(ErrorKind::ValueValidation, refusal));
    }
    let Some(path) = named(&matches) else {
        return Ok(Loaded { matches, file: ConfigFile::default() });
    };
    let file = ConfigFile::read(&path, &command);
    let file = file.map_err(|error| command.error(ErrorKind::ValueValidation, error))?;
    let matches = with_file(command, &file).try_get_matches_from(&arguments)?;
    Ok(Loaded { matches, file })
}

/// The upgrade step, if an error is about a flag that was removed.
fn removed_flag(error: &Error) -> Option<String> {
    let ContextValue::String(flag) = error.get(ContextKind::InvalidArg)? else { return None };
    removed::step(flag.strip_prefix("--")?).map(|step| format!("{flag} {step}"))
}

/// Whether a command line selects a command that takes the flags of a server.
fn is_for_server(command: &Command, matches: &ArgMatches) -> bool {
    match matches.subcommand() {
        Some((name, matches)) => {
            command.find_subcommand(name).is_some_and(|command| is_for_server(command, matches))
        }
        None => has_server_flags(command),
    }
}

fn has_server_flags(command: &Command) -> bool {
    command.get_arguments().any(|flag| flag.get_id() == FLAG)
}

/// The file that a command line or its subcommands name.
fn named(matches: &ArgMatches) -> Option<PathBuf> {
    let here = matches.try_get_one::<PathBuf>(FLAG).ok().flatten().cloned();
    here.or_else(|| matches.subcommand().and_then(|(_, matches)| named(matches)))
}

fn with_file(command: Command, file: &ConfigFile) -> Command {
    let command = if has_server_flags(&command) { file.apply(command) } else { command };
    command.mut_subcommands(|command| with_file(command, file))
}

/// The flags of a server.
pub fn flags(command: &Command) -> impl Iterator<Item = &Arg> {
    let known = |flag: &&Arg| !["help", "version"].contains(&flag.get_id().as_str());
    command.get_arguments().filter(known).filter(|flag| flag.get_long().is_some())
}

/// Whether a flag has no value.
pub fn is_switch(flag: &Arg) -> bool {
    matches!(flag.get_action(), ArgAction::SetTrue)
}

/// The texts of a TOML value.
fn texts(flag: &Arg, value: Value) -> Result<Vec<String>, &'static str> {
    let one = |value: Value| match value {
        Value::String(text) => Some(text),
        Value::Integer(number) => Some(number.to_string()),
        _ => None,
    };
    match value {
        Value::Boolean(value) if is_switch(flag) => Ok(vec![value.to_string()]),
        _ if is_switch(flag) => Err("true or false"),
        Value::Array(values) if matches!(flag.get_action(), ArgAction::Append) => {
            let values: Option<Vec<String>> = values.into_iter().map(one).collect();
            values.ok_or("a list of texts")
        }
        value => one(value).map(|text| vec![text]).ok_or("a text or a whole number"),
    }
}

fn unknown(path: &Path, key: &str, command: &Command) -> ConfigFileError {
    if let Some(step) = removed::step(&key.replace('_', "-")) {
        return ConfigFileError::Removed { path: path.to_owned(), key: key.to_owned(), step };
    }
    let hint = match suggestion(key, command) {
        Some(name) => format!("; did you mean `{name}`?"),
        None => "; the keys are the flags of `streamkeeper serve --help`, without sections".into(),
    };
    ConfigFileError::Unknown { path: path.to_owned(), key: key.to_owned(), hint }
}

/// The key that was probably meant: by another server's name, a misspelling, or one of its words.
fn suggestion<'a>(key: &str, command: &'a Command) -> Option<&'a str> {
    let key = key.to_lowercase().replace('_', "-");
    let key = key.trim_prefix("streamkeeper-");
    if let Some((ours, _)) = SYNONYMS.iter().find(|(_, others)| others.contains(&key)) {
        return Some(ours);
    }
    let names = || flags(command).filter(|flag| flag.get_id() != FLAG).filter_map(Arg::get_long);
    nearest(key, names()).or_else(|| names().find(|name| name.split('-').any(|word| word == key)))
}

/// The known name that is nearest to a misspelt one.
pub(super) fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let near = known.map(|known| (strsim::damerau_levenshtein(name, known), known));
    // Otherwise any short name would be near every other.
    let limit = NEAR.min(name.len() / 3);
    near.min().filter(|(distance, _)| *distance <= limit).map(|(_, known)| known)
}

/// The first paragraph of a clap error.
fn message(error: &Error) -> String {
    let text = error.render().to_string();
    let text = text.trim_prefix("error: ");
    text.split("\n\n").next().unwrap_or_default().to_owned()
}
