//! Access by web pages: allowed host names, allowed origins, and the listing.

use clap::Args;
use http::Uri;
use streamkeeper_http::{AllowedHosts, AllowedOrigins};

use super::path::bare;
use super::variable::variables;

/// Protection from other sites' web pages, for a server without authentication.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Web", mut_args(variables("Web")))]
pub struct WebConfig {
    /// Accepted host names besides `localhost` and IP addresses, without a port.
    ///
    /// `*.example` matches all names below `example`, and `*` matches every name.
    ///
    /// May be repeated. Example: `streams.example`
    #[arg(long, value_name = "HOST", value_delimiter = ',', value_parser = host)]
    pub allow_host: Vec<String>,

    /// Origins whose web pages may use the server, such as `https://app.example`, or `*`. Default:
    /// pages from this machine, or any page if the server listens beyond loopback without
    /// --anonymous.
    ///
    /// May be repeated.
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',', value_parser = origin)]
    pub cors_origin: Vec<String>,

    /// Do not list streams and subscriptions
    #[arg(long, value_parser = clap::builder::BoolishValueParser::new())]
    pub no_listing: bool,

    /// Do not serve the web pages `/` and `/streams/NAME`
    #[arg(long, value_parser = clap::builder::BoolishValueParser::new())]
    pub no_pages: bool,
}

impl WebConfig {
    /// The allowed host names, including `own`, the public name of the server.
    pub(crate) fn hosts(&self, own: Option<String>) -> AllowedHosts {
        if self.allow_host.iter().any(|host| host == "*") {
            AllowedHosts::Any
        } else {
            AllowedHosts::Loopback(self.allow_host.iter().cloned().chain(own).collect())
        }
    }

    /// The allowed origins. Without `--cors-origin`, these are all if `allows_any` is set.
    pub(crate) fn origins(&self, allows_any: bool) -> AllowedOrigins {
        match &self.cors_origin {
            origins if origins.iter().any(|origin| origin == "*") => AllowedOrigins::Any,
            origins if !origins.is_empty() => AllowedOrigins::These(origins.clone()),
            _ if allows_any => AllowedOrigins::Any,
            _ => AllowedOrigins::Loopback,
        }
    }
}

/// Parses a name without a port.
fn host(text: &str) -> Result<String, String> {
    let text = bare(text);
    let name = text.trim_prefix("*.");
    let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    if text == "*" || (!name.is_empty() && name.bytes().all(is_name)) {
        Ok(text.to_ascii_lowercase())
    } else {
        Err("expected a host name without a port, such as streams.example".to_owned())
    }
}

/// Parses an origin as browsers send it.
fn origin(text: &str) -> Result<String, String> {
    let text = bare(text);
    let expected = || "expected an origin, such as https://app.example, or *".to_owned();
    if text == "*" {
        return Ok(text.to_owned());
    }
    let uri: Uri = text.parse().map_err(|_| expected())?;
    let is_web = matches!(uri.scheme_str(), Some("http" | "https"));
    let is_bare = uri.path() == "/" && uri.query().is_none() && !text.ends_with('/');
    match uri.authority() {
        Some(authority) if is_web && is_bare && !authority.as_str().contains('@') => {
            Ok(text.to_ascii_lowercase())
        }
        _ => Err(expected()),
    }
}
