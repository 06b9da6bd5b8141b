//! `streamkeeper sign`: creates a URL that works without headers for a limited time.

use std::error::Error;
use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use streamkeeper_auth::{Secret, signed_url};
use streamkeeper_protocol::Prefix;
use streamkeeper_server::{Clock, SystemClock};

use crate::key::lifetime;

/// Sign a URL, for an EventSource or a link
///
/// The URL allows one operation with the permissions of the key, until it expires or the key is
/// revoked. Clients can add the parameters offset, live, cursor, timeout, missing, closed,
/// keep-alive, page-size, epochs, message-offsets and view. To follow many streams, sign the URL
/// with live=sse, and with their names or a prefix that ends with `/`.
///
/// If the operation needs a header, add it to the URL as ds-header-NAME=VALUE. For example, add
/// ds-header-stream-closed=true to close a stream, or ds-header-stream-forked-from=PATH for a fork.
///
/// The key must have been created with --sign. Pass it in the variable STREAMKEEPER_KEY, so that it
/// does not appear in process lists.
#[derive(Debug, Args)]
pub(crate) struct Sign {
    /// URL of a stream, such as https://streams.example/v1/stream/chat
    #[arg(value_name = "URL")]
    url: String,

    /// Time for which the URL is valid
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = lifetime)]
    expires: Duration,

    /// HTTP method. GET also allows HEAD
    #[arg(long, value_name = "METHOD", default_value = "GET", ignore_case = true,
          value_parser = ["GET", "PUT", "POST", "PATCH", "DELETE"])]
    method: String,

    /// Secret of the key
    #[arg(long, env = "STREAMKEEPER_KEY", hide_env_values = true, value_name = "SECRET")]
    key: String,
}

/// Signs a URL and prints it.
pub(crate) fn run(args: &Sign) -> Result<(), Box<dyn Error>> {
    let secret = Secret::parse(&args.key);
    let secret = secret.map_err(|error| format!("the key (STREAMKEEPER_KEY) is {error}"))?;
    let url = url::Url::parse(&args.url)
        .map_err(|error| format!("{}: {error}", args.url.escape_debug()))?;
    let expires_at = SystemClock.now().plus(args.expires);
    let method = args.method.to_ascii_uppercase();
    for (_, prefix) in url.query_pairs().filter(|(name, _)| name == "prefix" && method == "GET") {
        Prefix::folder(&prefix)?;
    }
    let query = url.query().unwrap_or_default();
    let signed = signed_url::sign(secret.parts(), &method, url.path(), query, expires_at);
    let origin = url.origin().ascii_serialization();
    Ok(writeln!(io::stdout(), "{origin}{signed}")?)
}
