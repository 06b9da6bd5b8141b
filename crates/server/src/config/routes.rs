//! The URL paths of the server, and the flags whose own group cannot gain a field.

use std::time::Duration;

use clap::Args;
use clap::builder::BoolishValueParser;
use streamkeeper_auth::AccessGrant;
use streamkeeper_http::HttpConfig;

use super::given::GivenSettings;
use super::path::bare;
use super::variable::variables;
use super::{RestartRule, RetentionRuleList, value};

/// The default of `--base-path`.
pub(crate) const DEFAULT_BASE_PATHS: [&str; 2] = ["/v1/stream", "/streams"];

/// The URL paths below which the server has streams.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Operation", mut_args(variables("Operation")))]
#[non_exhaustive]
pub struct RouteConfig {
    /// URL paths below which the streams are served. `/` is allowed.
    ///
    /// With `/v1/stream`, the stream `chat` is at `/v1/stream/chat`. All paths serve the same
    /// streams.
    ///
    /// May be repeated.
    #[arg(
        long,
        value_name = "PATH",
        value_delimiter = ',',
        default_value = DEFAULT_BASE_PATHS.join(","),
        value_parser = value::base_path
    )]
    pub base_path: Vec<String>,

    /// Time for which a shutdown keeps idle connections open, because a request may be on its way.
    /// At most a quarter of --shutdown-timeout applies.
    ///
    /// A server that had no request for this long stops at once.
    // Not in `OperationConfig`, because programs that write all its fields must still compile.
    #[arg(
        long,
        default_value = "500ms",
        value_name = "TIME",
        value_parser = value::duration(Duration::ZERO)
    )]
    pub shutdown_grace: Duration,

    /// Refuse batch requests (`POST __ds/batch`). Use it if your proxy checks access by URL path,
    /// because batches bypass that check
    #[arg(long, value_parser = BoolishValueParser::new())]
    pub no_batch: bool,

    /// Permission that every valid token receives, such as `read:users/{sub}/`.
    ///
    /// It adds to the token's own permissions, unless you set --jwt-grant-only. A placeholder
    /// stands for a claim that is text, such as `{sub}`, `{org_id}` or `{o.id}`. A token does not
    /// receive the permission if that claim is missing or empty, or contains a slash.
    ///
    /// May be repeated, or be a list with spaces.
    // Not in `JwtConfig`, because programs that write all fields of that struct must still compile.
    #[arg(
        long,
        env = "STREAMKEEPER_JWT_GRANT",
        help_heading = "Authentication",
        value_name = "GRANT",
        value_delimiter = ' ',
        value_parser = claim_grant
    )]
    pub jwt_grant: Vec<AccessGrant>,

    /// Give tokens only the permissions of --jwt-grant, and ignore those in their `scope` and
    /// `authorization_details`.
    ///
    /// Use it for the tokens of users, because a login page can often choose its own scope.
    #[arg(
        long,
        env = "STREAMKEEPER_JWT_GRANT_ONLY",
        help_heading = "Authentication",
        value_parser = BoolishValueParser::new()
    )]
    pub jwt_grant_only: bool,

    /// Accept a token without `aud` if its `azp` or `client_id` is the value of --jwt-audience.
    ///
    /// A token that has another `aud` is still refused.
    #[arg(
        long,
        env = "STREAMKEEPER_JWT_AUDIENCE_FALLBACK",
        help_heading = "Authentication",
        value_parser = BoolishValueParser::new()
    )]
    pub jwt_audience_fallback: bool,

    /// Reaction to a crash of a stream's actor, such as `restarts=100,then=escalate:orders/`.
    ///
    /// Without a prefix, a policy applies to all streams. The settings and their defaults:
    /// restarts=5, period=60s, delay=0s, then=quarantine (or escalate, or stop), quarantine=60s
    /// (0s: until it is released).
    ///
    /// The delay doubles with each restart, up to the setting max-delay. If you omit that, the
    /// delays fit into the period and remain below 500ms. If you only raise delay, they grow to 30s.
    ///
    /// May be repeated, or be a list with spaces.
    // Not in `OperationConfig`, for the same reason as `jwt_grant`.
    #[arg(long, value_name = "SETTINGS:PREFIX", value_delimiter = ' ')]
    pub restart_policy: Vec<RestartRule>,

    /// Limits for the existing and future streams below a prefix, such as
    /// `max-age=30d,max-bytes=1GiB:logs/`.
    ///
    /// The prefix `*` means all streams, and the longest prefix wins. The settings: max-age,
    /// max-messages and max-bytes drop the oldest messages; delete-after deletes a stream that has
    /// had no append for that time; own-limits=keep (the default) or replace decides about a
    /// stream's own retention and expiry. `streamkeeper retention preview RULE` shows what a rule
    /// would remove.
    ///
    /// May be repeated, or be a list with spaces. Example: `max-age=30d,max-bytes=1GiB:logs/` and
    /// `delete-after=7d:jobs/`
    // Not in `OperationConfig`, for the same reason as `jwt_grant`.
    #[arg(long, value_name = "SETTINGS:PREFIX")]
    pub retention_rule: Vec<RetentionRuleList>,

    // Not in `ServerConfig`, for the same reason as `jwt_grant`.
    #[arg(skip)]
    pub(super) given: GivenSettings,
}

impl RouteConfig {
    /// Passes on the flags that concern the HTTP service.
    pub(crate) fn configure(&self, http: HttpConfig) -> HttpConfig {
        http.batch(!self.no_batch)
    }

    pub(super) fn durations(&mut self) -> Vec<&mut Duration> {
        vec![&mut self.shutdown_grace]
    }
}

/// Parses a grant that may contain placeholders for claims.
fn claim_grant(text: &str) -> Result<AccessGrant, String> {
    let grant = bare(text).parse::<AccessGrant>();
    let grant = grant.map_err(|error| format!("{error}; expected ACTIONS:NAME"))?;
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
