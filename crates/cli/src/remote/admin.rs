//! A client of the admin API, which a server has at the address of `--admin-listen`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use futures::{FutureExt, TryStreamExt};
use http::header::AUTHORIZATION;
use http::{Method, Request, Response, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use streamkeeper_client::Transport;
use streamkeeper_client::transport::{TransportBody, TransportError};
use streamkeeper_server::config::path::bare;
use tokio::time::timeout;

use super::address::admin_base;
use super::auth_variable::why_withheld;
use super::connection::{Format, authorization_of_operator};
use super::explain::{CERTIFICATE_HINT, cause};
use super::trust::Trust;
use super::waiting::{UNLIMITED, while_answering};
use crate::terminal::exit::{Code, Failure};

/// The address that the documents use for `--admin-listen`.
const DEFAULT_URL: &str = "http://localhost:4438";

/// Time limit for the head of a response, and for a body that has an end.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The characters that are escaped in a name within a URL.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'/');

/// The next step if the address is not that of an admin listener.
const WRONG_ADDRESS: &str = "Check that the server is running with --admin-listen, and pass that address to --admin-url. The server prints it after `operators at`";

/// The admin listener of a server, and its credentials.
#[derive(Debug, Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct AdminFlags {
    /// Address of the server's --admin-listen, or of its observer. Default: STREAM_ADMIN_URL, or
    /// http://localhost:4438
    #[arg(long, value_name = "URL")]
    admin_url: Option<String>,

    /// File with a token that has the grant admin:*. Alternatively, set the token itself in
    /// STREAM_AUTH, unless STREAM_URL names another host or port
    #[arg(long, value_name = "FILE", hide_short_help = true)]
    token_file: Option<PathBuf>,

    #[command(flatten)]
    trust: Trust,

    /// Output format of results
    #[arg(long, value_name = "FORMAT", default_value = "text", help_heading = None::<&str>)]
    pub(crate) output: Format,
}

/// The URL of the admin listener that --admin-url selects, or else its variable or the default.
pub(crate) fn selected_url(flag: Option<String>) -> String {
    let given = flag.or_else(|| std::env::var("STREAM_ADMIN_URL").ok());
    let given = given.as_deref().map(bare).filter(|url| !url.is_empty());
    admin_base(given.unwrap_or(DEFAULT_URL))
}

/// The next step after the admin listener at `url` has refused a credential.
pub(crate) fn token_hint(url: &str) -> String {
    let hint = "--token-file names a file with a token that has the grant admin:*";
    why_withheld(url).unwrap_or_else(|| hint.to_owned())
}

impl AdminFlags {
    pub(crate) fn connect(&self) -> Result<Admin, Failure> {
        let base = selected_url(self.admin_url.clone());
        if let Err(error) = url::Url::parse(&base) {
            let base = base.escape_debug();
            return Err(Failure::usage(format!(
                "--admin-url {base}: {error}; expected an address such as localhost:4438"
            )));
        }
        let authorization = authorization_of_operator(&base, &base, self.token_file.as_ref())?;
        Ok(Admin { transport: self.trust.transport(&base)?, base, authorization, timeout: TIMEOUT })
    }
}

/// The admin API of one server. Routes are given without `/v1/admin`.
#[derive(Clone)]
pub(crate) struct Admin {
    transport: Arc<dyn Transport>,
    base: String,
    authorization: Option<String>,
    timeout: Duration,
}

impl Admin {
    /// Connects to a server that needs no credential.
    pub(crate) fn without_credential(base: String) -> Result<Self, Failure> {
        Ok(Self {
            transport: Trust::default().transport(&base)?,
            base,
            authorization: None,
            timeout: TIMEOUT,
        })
    }

    /// Returns the JSON of a route whose duration grows with the data. Gives up if the server does
    /// not answer a health check within `silence`.
    pub(crate) async fn get_slow(&self, route: &str, silence: Duration) -> Result<Value, Failure> {
        let probe = async || {
            let request = Request::get(format!("{}/healthz", self.base)).body(Bytes::new());
            let sent = self.transport.send(request.map_err(Failure::usage)?);
            // A refused connection is no silence, and the first request may still succeed.
            let ended = sent.map(|_| Ok(()));
            Self { timeout: silence, ..self.clone() }.in_time(ended).await
        };
        while_answering(Self { timeout: UNLIMITED, ..self.clone() }.get(route), probe).await
    }

    /// Kills the actor of a stream.
    pub(crate) async fn kill(&self, stream: &str) -> Result<(), Failure> {
        self.delete("processes", stream).await
    }

    /// Kills a node of the supervision tree.
    pub(crate) async fn kill_node(&self, path: &str) -> Result<(), Failure> {
        self.delete("tree", path).await
    }

    /// Ends the quarantine of a stream.
    pub(crate) async fn release(&self, stream: &str) -> Result<(), Failure> {
        self.delete("quarantine", stream).await
    }

    /// Ends the protections of lost retention rules, and returns the JSON of the response.
    pub(crate) async fn release_protections<T: DeserializeOwned>(&self) -> Result<T, Failure> {
        let body = self.send(Method::DELETE, "retention-protections").await?.into_body();
        self.parse(&self.collect(body).await?)
    }

    /// Returns the JSON of a route.
    pub(crate) async fn get<T: DeserializeOwned>(&self, route: &str) -> Result<T, Failure> {
        let body = self.collect(self.open(route).await?).await?;
        self.parse(&body)
    }

    /// Returns the body of a route, which may have no end.
    pub(crate) async fn open(&self, route: &str) -> Result<TransportBody, Failure> {
        Ok(self.send(Method::GET, route).await?.into_body())
    }

    /// Parses JSON that the server has sent.
    pub(crate) fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, Failure> {
        serde_json::from_slice(json).map_err(|error| self.foreign(error))
    }

    /// Returns untyped JSON if it has a member that every such response has. A gateway's JSON would
    /// otherwise be printed as an empty result.
    pub(crate) fn having(&self, member: &str, json: Value) -> Result<Value, Failure> {
        match json.get(member) {
            Some(_) => Ok(json),
            None => Err(self.foreign(format_args!("it has no `{member}`"))),
        }
    }

    fn foreign(&self, reason: impl std::fmt::Display) -> Failure {
        let base = &self.base;
        Failure::general(format!("{base}: this is no response of the admin API: {reason}"))
            .then(WRONG_ADDRESS)
    }

    /// Returns the JSON of a route that ends with the name of a stream.
    pub(crate) async fn get_of<T: DeserializeOwned>(
        &self,
        route: &str,
        name: &str,
    ) -> Result<T, Failure> {
        let found = self.get(&named_route(route, name)?).await;
        found.map_err(|failure| failure.after(name.escape_debug()))
    }

    async fn delete(&self, route: &str, name: &str) -> Result<(), Failure> {
        let done = self.send(Method::DELETE, &named_route(route, name)?).await;
        let status = done.map_err(|failure| failure.after(name.escape_debug()))?.status();
        // A portal responds with 200 to everything.
        if status != StatusCode::NO_CONTENT {
            return Err(self.foreign(status));
        }
        // The admin API has no header of its own, so only a body shows that it responds.
        self.having("streams", self.get("quarantine").await?).map(drop)
    }

    async fn send(&self, method: Method, route: &str) -> Result<Response<TransportBody>, Failure> {
        let url = format!("{}/v1/admin/{route}", self.base);
        let mut request = Request::builder().method(method).uri(url);
        if let Some(authorization) = &self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let request = request.body(Bytes::new()).map_err(Failure::usage)?;
        let response = self.in_time(self.transport.send(request)).await?;
        if response.status().is_success() {
            return Ok(response);
        }
        Err(self.refusal(response.status(), &self.collect(response.into_body()).await?))
    }

    async fn collect(&self, body: TransportBody) -> Result<Vec<u8>, Failure> {
        let chunks: Vec<Bytes> = self.in_time(body.try_collect()).await?;
        Ok(chunks.concat())
    }

    async fn in_time<T>(
        &self,
        exchange: impl Future<Output = Result<T, TransportError>>,
    ) -> Result<T, Failure> {
        let failure = match timeout(self.timeout, exchange).await {
            Ok(Ok(result)) => return Ok(result),
            Ok(Err(error)) => {
                let cause = cause(&error);
                let next =
                    if cause.contains("certificate") { CERTIFICATE_HINT } else { WRONG_ADDRESS };
                Failure::new(Code::Unavailable, cause).then(next)
            }
            Err(_) => {
                Failure::new(Code::Unavailable, format!("no response within {:?}", self.timeout))
            }
        };
        Err(failure.after(&self.base))
    }

    fn refusal(&self, status: StatusCode, body: &[u8]) -> Failure {
        let problem: Value = serde_json::from_slice(body).unwrap_or_default();
        let detail = problem["detail"].as_str().unwrap_or(status.as_str());
        match status.as_u16() {
            400 => Failure::usage(detail),
            403 if problem["code"] == "acts_off" => Failure::new(Code::Unauthorized, detail),
            401 | 403 => Failure::new(Code::Unauthorized, detail).then(token_hint(&self.base)),
            404 if problem["code"] == "stream_not_found" => Failure::new(Code::NotFound, detail),
            404 => Failure::general(format!("{} has no such route of the admin API", self.base))
                .then(WRONG_ADDRESS),
            409 => Failure::new(Code::Conflict, detail),
            500.. => Failure::new(Code::Unavailable, detail),
            _ => Failure::general(detail).after(&self.base),
        }
    }
}

/// Appends a name to a route.
fn named_route(route: &str, name: &str) -> Result<String, Failure> {
    // A URL cannot contain these segments: they would select another route.
    if name.is_empty() || name.split('/').any(|segment| [".", ".."].contains(&segment)) {
        let name = name.escape_debug();
        return Err(Failure::usage(format!(
            "`{name}`: expected a name that is not empty, and has no `.` or `..` between slashes"
        )));
    }
    Ok(format!("{route}/{}", escape(name)))
}

/// Escapes a name for the path or the query of a URL.
pub(crate) fn escape(name: &str) -> String {
    utf8_percent_encode(name, ESCAPED).to_string()
}
