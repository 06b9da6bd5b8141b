//! Authentication and authorization: API keys, tokens, and grants for requests without a
//! credential.

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;
use streamkeeper_auth::{AccessGrant, Grants};

use super::path::bare;
use super::value;
use super::variable::variables;

/// Authentication and anonymous grants. Without any of these flags, every client has all
/// permissions.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Authentication", mut_args(variables("Authentication")))]
pub struct AuthConfig {
    /// Key file, written by `streamkeeper key create`. Requests without a valid credential fail
    /// with 401.
    ///
    /// It lists API keys and client certificates, and is reloaded when it changes.
    ///
    /// Example: `/etc/streamkeeper/keys.json`
    #[arg(long, value_name = "FILE", value_parser = value::file)]
    pub keys: Option<PathBuf>,

    /// Tokens of an issuer.
    #[command(flatten)]
    pub jwt: JwtConfig,

    /// Permission for requests without a credential, such as `read:public/` or `read,list:*`.
    ///
    /// May be repeated, or be a list with spaces.
    #[arg(long, value_name = "GRANT", value_delimiter = ' ', value_parser = grant)]
    pub anonymous: Vec<AccessGrant>,

    /// Return 404 instead of 403, to hide which streams exist
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub conceal: bool,
}

/// Tokens (JWT) of an issuer. All three belong together.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Authentication", mut_args(variables("Authentication")))]
pub struct JwtConfig {
    /// Issuer of accepted tokens, exactly as in their `iss`. Needs --jwt-audience and --jwks.
    ///
    /// Example: `https://issuer.example`
    #[arg(long, value_name = "TEXT", value_parser = value::text)]
    pub jwt_issuer: Option<String>,

    /// Value that tokens must contain in `aud`.
    ///
    /// Example: `streams`
    #[arg(long, value_name = "TEXT", value_parser = value::text)]
    pub jwt_audience: Option<String>,

    /// Public keys of the issuer: an `https` URL, an `http` URL in your private network, or a file.
    ///
    /// A file is reloaded when it changes.
    ///
    /// Example: `https://issuer.example/.well-known/jwks.json`
    #[arg(long, value_name = "URL or FILE", value_parser = value::url_or_file)]
    pub jwks: Option<String>,
}

impl JwtConfig {
    fn parts(&self) -> usize {
        let parts = [&self.jwt_issuer, &self.jwt_audience, &self.jwks];
        parts.into_iter().flatten().count()
    }

    /// The contradiction between its flags, if there is one.
    pub(crate) fn contradiction(&self) -> Option<&'static str> {
        match self.parts() {
            0 | 3 => None,
            _ => Some("--jwt-issuer, --jwt-audience and --jwks belong together: give all or none"),
        }
    }
}

impl AuthConfig {
    /// Whether requests are authenticated.
    pub fn is_on(&self) -> bool {
        self.has_credentials() || !self.anonymous.is_empty()
    }

    /// Whether any kind of credential is configured.
    pub(crate) fn has_credentials(&self) -> bool {
        self.keys.is_some() || self.jwt.parts() > 0
    }

    pub(crate) fn anonymous_grants(&self) -> Grants {
        self.anonymous.iter().cloned().collect()
    }
}

/// Parses a grant.
fn grant(text: &str) -> Result<AccessGrant, String> {
    bare(text).parse().map_err(|error| format!("{error}; expected ACTIONS:NAME"))
}
