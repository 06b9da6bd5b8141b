//! `streamkeeper key`: API keys and client certificates in the file that the server reads.

use std::error::Error;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use ring::rand::SystemRandom;
use streamkeeper_auth::keys::{IssuedKey, NewKey, revoke};
use streamkeeper_auth::{AccessGrant, KeyEntry, KeyFile};
use streamkeeper_server::{Clock, SystemClock};

/// Create, list and revoke API keys
///
/// A server that uses the file as --keys reloads it within a second.
///
/// A grant is ACTIONS:NAME. Actions are read, append, create, close, delete, fork, list, subscribe
/// and admin, separated by commas, or * for all except admin. A name that ends in / or * is a
/// prefix:
///
///   read:chat/room1              read one stream
///   append,close:orders/         append to the streams below orders/, and close them
///   *:*                          everything but administration
#[derive(Debug, Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Key {
    /// Key file
    #[arg(
        long,
        global = true,
        env = "STREAMKEEPER_KEYS",
        value_name = "FILE",
        default_value = "keys.json"
    )]
    keys: PathBuf,

    #[command(subcommand)]
    command: KeyCommand,
}

#[derive(Debug, Subcommand)]
enum KeyCommand {
    Create(Create),
    List(List),
    Revoke(Revoke),
}

/// Create a key and print its secret once
#[derive(Debug, Args)]
struct Create {
    /// Grant of the key. Can be repeated
    #[arg(long = "grant", value_name = "GRANT", required = true)]
    grants: Vec<AccessGrant>,

    /// Lifetime of the key, such as 90d. Default: valid until revoked
    #[arg(long, value_name = "TIME", value_parser = lifetime)]
    expires: Option<Duration>,

    /// Description of the key
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,

    /// Prefix that the server adds to all stream names of the key's holder, such as acme/. It
    /// ends with a slash. The holder can only access these streams. Grants apply to the names without the prefix
    #[arg(long, value_name = "PREFIX")]
    tenant: Option<String>,

    /// Allow the holder to sign URLs (`streamkeeper sign`). The file then contains the signing key,
    /// so anyone who can read the file can sign, too
    #[arg(long, conflicts_with = "certificate")]
    sign: bool,

    /// Subject alternative name of a client certificate that authenticates the holder
    /// (--tls-client-ca). No secret is created
    #[arg(long, value_name = "NAME")]
    certificate: Option<String>,
}

/// List the keys of the file
#[derive(Debug, Args)]
struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// Revoke a key
#[derive(Debug, Args)]
struct Revoke {
    /// Id of the key, as printed by `list`
    id: String,
}

/// Runs a command.
pub(crate) fn run(args: Key) -> Result<(), Box<dyn Error>> {
    match args.command {
        KeyCommand::Create(create) => create.run(&args.keys),
        _ if !args.keys.exists() => {
            let path = args.keys.display();
            let hint =
                "create it with `streamkeeper key create`, or choose another file with --keys";
            Err(format!("the key file {path} does not exist: {hint}").into())
        }
        KeyCommand::List(list) => list.run(&args.keys),
        KeyCommand::Revoke(revoke) => revoke.run(&args.keys),
    }
}

/// Parses the lifetime of a credential in whole seconds, rounded up, so that it is never zero.
pub(crate) fn lifetime(text: &str) -> Result<Duration, String> {
    let time = humantime::parse_duration(text.trim()).ok().filter(|time| !time.is_zero());
    let time = time.ok_or_else(|| "expected a time, such as 90d or 12h".to_owned())?;
    Ok(Duration::from_secs(time.as_secs().saturating_add(u64::from(time.subsec_nanos() > 0))))
}

impl Create {
    fn run(self, path: &Path) -> Result<(), Box<dyn Error>> {
        let key = NewKey {
            grants: self.grants.into_iter().collect(),
            lifetime: self.expires,
            name: self.name,
            tenant: self.tenant,
            signs: self.sign,
            certificate: self.certificate.clone(),
        };
        let IssuedKey { id, secret } = key.issue(path, &SystemRandom::new(), SystemClock.now())?;
        let name = self.certificate.unwrap_or_default();
        match secret {
            None => writeln!(io::stdout(), "{id}: holders of a certificate for {name}")?,
            Some(secret) => writeln!(io::stdout(), "{}", secret.reveal())?,
        }
        Ok(())
    }
}

impl List {
    fn run(self, path: &Path) -> Result<(), Box<dyn Error>> {
        let file = KeyFile::read(path)?;
        let mut out = io::stdout().lock();
        if self.json {
            let keys: Vec<_> = file.keys.into_iter().map(KeyEntry::without_secrets).collect();
            return Ok(writeln!(out, "{}", serde_json::to_string_pretty(&keys)?)?);
        }
        for key in file.keys {
            let state = key.state(SystemClock.now()).as_str();
            let grants = key.grants.join(" ");
            let tenant = if key.tenant.is_empty() { "" } else { " below " };
            let about = key.certificate.or(key.name).unwrap_or_default();
            writeln!(
                out,
                "{}  {state:8}  {grants}{tenant}{}  {}",
                key.id,
                key.tenant,
                about.escape_debug()
            )?;
        }
        Ok(())
    }
}

impl Revoke {
    fn run(self, path: &Path) -> Result<(), Box<dyn Error>> {
        if !revoke(path, &self.id, SystemClock.now())? {
            let id = self.id.escape_debug();
            let path = path.display();
            let hint = "`streamkeeper key list` prints the ids";
            return Err(format!("there is no key {id} in {path}; {hint}").into());
        }
        Ok(writeln!(io::stdout(), "revoked {}", self.id)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_valid_for_a_second_at_least() {
        for (text, seconds) in [("1ms", 1), ("1s", 1), ("1500ms", 2), ("90d", 90 * 24 * 3600)] {
            assert_eq!(lifetime(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in ["", "0s", "soon"] {
            assert!(lifetime(text).is_err(), "{text}");
        }
    }
}
