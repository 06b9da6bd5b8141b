//! Authentication and authorization: API keys, tokens, and grants for requests without a
//! credential.

use std::path::PathBuf;

use clap::Args;
use clap::builder::BoolishValueParser;
use streamkeeper_auth::{AccessGrant, Grants, Permission, Permissions, Scope};

use super::path::bare;
use super::value;
use super::variable::variables;

const ADMIN_ONLY: Permissions = Permissions::NONE.with(Permission::Admin);

/// Authentication and anonymous grants. Without any of these flags, the server serves only this
/// machine, whose clients have all permissions.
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

    /// Permission for requests without a credential, such as `read:public/`. `*:*` opens all
    /// streams to everyone.
    ///
    /// May be repeated, or be a list with spaces.
    #[arg(long, value_name = "GRANT", value_delimiter = ' ', value_parser = grant)]
    pub anonymous: Vec<AccessGrant>,

    /// Return 404 instead of 403, to hide which streams exist
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub conceal: bool,
}

/// Tokens (JWT) of an issuer, and their grants.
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

    /// Permission that every valid token receives, such as `read:users/{sub}/`.
    ///
    /// A placeholder stands for a claim that is text, such as `{sub}`, `{org_id}` or `{o.id}`. A
    /// token does not receive the permission if that claim is missing or empty, or contains a slash.
    ///
    /// May be repeated, or be a list with spaces.
    #[arg(long, value_name = "GRANT", value_delimiter = ' ', value_parser = claim_grant)]
    pub jwt_grant: Vec<AccessGrant>,

    /// Accept the permissions in a token's `scope` and `authorization_details`. Use it only if your
    /// issuer assigns them, because a login page can often choose its own scope
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub jwt_token_grants: bool,

    /// Accept a token without `aud` if its `azp` or `client_id` is the value of --jwt-audience.
    ///
    /// A token that has another `aud` is still refused.
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub jwt_audience_fallback: bool,
}

impl JwtConfig {
    fn parts(&self) -> usize {
        let parts = [&self.jwt_issuer, &self.jwt_audience, &self.jwks];
        parts.into_iter().flatten().count()
    }

    /// The contradiction between its flags, if there is one.
    pub(crate) fn contradiction(&self) -> Option<&'static str> {
        let has_grants = !self.jwt_grant.is_empty() || self.jwt_token_grants;
        match self.parts() {
            0 if has_grants || self.jwt_audience_fallback => Some(
                "--jwt-grant, --jwt-token-grants and --jwt-audience-fallback apply to tokens, so \
                 each needs --jwt-issuer, --jwt-audience and --jwks",
            ),
            3 if !has_grants => Some(
                "--jwks needs a source of grants, or tokens could do nothing. Give each user their \
                 own streams with --jwt-grant 'read:users/{sub}/'. If your issuer writes grants \
                 into the tokens, and users cannot choose them, pass --jwt-token-grants",
            ),
            0 | 3 => None,
            _ => Some("--jwt-issuer, --jwt-audience and --jwks belong together: give all or none"),
        }
    }
}

impl AuthConfig {
    /// Whether any flag says who may use the streams.
    pub fn is_on(&self) -> bool {
        let concerns_streams = |grant: &AccessGrant| grant.actions != ADMIN_ONLY;
        self.has_credentials() || self.anonymous.iter().any(concerns_streams)
    }

    /// Whether any flag says who may use the admin listener.
    pub(crate) fn decides_operators(&self) -> bool {
        self.has_credentials() || self.anonymous_grants().cover(Permission::Admin, "")
    }

    /// Whether the server must check requests, because not everyone may do everything.
    pub(crate) fn restricts_access(&self) -> bool {
        let grants = self.anonymous_grants();
        let is_open = |action: Permission| action == Permission::Admin || grants.cover(action, "");
        self.has_credentials() || !Permission::ALL.into_iter().all(is_open)
    }

    /// Whether any kind of credential is configured.
    pub(crate) fn has_credentials(&self) -> bool {
        self.keys.is_some() || self.jwt.parts() > 0
    }

    /// The grants of a request without a credential.
    pub(crate) fn anonymous_grants(&self) -> Grants {
        let scope = Scope::Prefix(String::new());
        let implied =
            (!self.is_on()).then_some(AccessGrant { actions: Permissions::STREAMS, scope });
        self.anonymous.iter().cloned().chain(implied).collect()
    }
}

/// Parses a grant.
fn grant(text: &str) -> Result<AccessGrant, String> {
    bare(text).parse().map_err(|error| format!("{error}; expected ACTIONS:NAME"))
}

/// Parses a grant that may contain placeholders for claims.
fn claim_grant(text: &str) -> Result<AccessGrant, String> {
    let grant = grant(text)?;
    let Some(filled) = grant.for_claims(|_| Some("x".to_owned())) else {
        return Err("expected a slash between two placeholders, and after the last one in a \
                    prefix, or `ada` would get the streams of `adam`"
            .to_owned());
    };
    if filled.to_string().contains(['{', '}']) || grant.to_string().contains("{}") {
        return Err("expected the name of a claim in braces, as in read:users/{sub}/".to_owned());
    }
    Ok(grant)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_grant_that_would_include_other_holders_is_refused() {
        for good in [
            "read:users/{sub}/",
            "*:{sub}/chat-*",
            "read:inbox/{sub}",
            "read:news/",
            "read:{sub}-{sub}/",
            "read:orgs/{o.id}/{sub}/",
            "read:orgs/{https://app.example/org}/",
            "read:orgs/{custom:org}/",
        ] {
            assert!(claim_grant(good).is_ok(), "{good}");
        }
        for bad in [
            "read:users/{sub}*",
            "read:{sub}-*",
            "{sub}",
            "read:{org}-{sub}/",
            "read:{org}{sub}",
            "read:orgs/{https://app.example/org}*",
            "read:users/{}/",
            "read:users/{sub/",
            "read:users/sub}/",
            "read:users/{{sub}}/",
        ] {
            assert!(claim_grant(bad).is_err(), "{bad}");
        }
    }
}
