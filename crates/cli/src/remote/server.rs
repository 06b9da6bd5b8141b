//! Selects the server of a verb together with its credential, so that no server gets the token of
//! another.

use std::path::PathBuf;

use clap::{ArgMatches, Args, Command, FromArgMatches};
use streamkeeper_server::config::path::bare;
use url::Url;

use super::address::with_scheme;
use super::auth_variable;
use super::contexts::{self, Server};
use crate::terminal::exit::Failure;

/// Default base URL.
const DEFAULT_URL: &str = "http://localhost:4437/v1/stream";

/// The flags that name a server. Their variables are read apart, because clap shows a flag whose
/// variable is set as if it were required.
#[derive(Debug, Args)]
#[command(next_help_heading = "Server")]
struct ServerFlags {
    /// Server, such as localhost:4437, or base URL of its streams. Without a scheme, another
    /// machine is reached by HTTPS. Without a path, /v1/stream is added; for `--base-path /`, write
    /// http://HOST/. with the dot. Default: STREAM_URL, the current context, or
    /// http://localhost:4437/v1/stream
    #[arg(long, value_name = "URL", hide_short_help = true)]
    url: Option<String>,

    /// Context to use instead of the current one. Default: STREAM_CONTEXT
    #[arg(long, value_name = "NAME", hide_short_help = true)]
    context: Option<String>,
}

/// A server as flags and variables name it.
#[derive(Debug, Clone)]
pub(crate) struct ServerChoice {
    url: Option<FlagValue>,
    context: Option<FlagValue>,
}

/// A value, and whether it comes from a flag or from a variable.
#[derive(Debug, Clone)]
struct FlagValue {
    text: String,
    is_typed: bool,
}

impl FlagValue {
    /// The value of a flag, or else of its variable.
    fn given(typed: Option<String>, variable: &str) -> Option<Self> {
        let is_typed = typed.is_some();
        let text = typed.or_else(|| std::env::var(variable).ok())?;
        let text = bare(&text).to_owned();
        (is_typed || !text.is_empty()).then_some(Self { text, is_typed })
    }
}

/// A server, and the credentials that may be sent to it.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) url: String,
    /// The token file of the context that names this server.
    pub(crate) token_file: Option<PathBuf>,
    /// Whether that file overrides STREAM_AUTH, because its context was given as a flag.
    pub(crate) prefers_file: bool,
    /// The server to which STREAM_AUTH belongs, if that is another one.
    pub(crate) other: Option<String>,
}

impl Args for ServerChoice {
    fn augment_args(command: Command) -> Command {
        ServerFlags::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        ServerFlags::augment_args_for_update(command)
    }
}

impl FromArgMatches for ServerChoice {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let ServerFlags { url, context } = ServerFlags::from_arg_matches(matches)?;
        Ok(Self::new(url, context))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The URL of the server that is used without a flag.
pub(crate) fn current_url() -> Result<String, Failure> {
    Ok(ServerChoice::new(None, None).target()?.url)
}

impl ServerChoice {
    /// The server that the flags --url and --context name, or else their variables.
    pub(crate) fn new(url: Option<String>, context: Option<String>) -> Self {
        let url = FlagValue::given(url, "STREAM_URL");
        let url = url.map(|url| FlagValue { text: with_scheme(&url.text), ..url });
        Self { url, context: FlagValue::given(context, "STREAM_CONTEXT") }
    }

    /// The server of a URL among the arguments. Such a URL selects no server, so STREAM_AUTH still
    /// belongs to that of [`target`](Self::target).
    pub(crate) fn target_at(&self, url: &str) -> Result<Target, Failure> {
        let url = FlagValue { text: with_scheme(bare(url)), is_typed: true };
        let target = Self { url: Some(url), ..self.clone() }.target()?;
        // Without a token, the contexts need not be readable.
        if auth_variable::token().is_none() {
            return Ok(target);
        }
        let selected = self.target()?;
        let owner = selected.other.unwrap_or(selected.url);
        Ok(Target { other: Some(owner).filter(|owner| !is_same(owner, &target.url)), ..target })
    }

    /// The selected server. Order of precedence: the URL flag, the context flag, STREAM_URL,
    /// STREAM_CONTEXT, the current context, the default.
    pub(crate) fn target(&self) -> Result<Target, Failure> {
        let variable = std::env::var("STREAM_URL").ok().filter(|url| !url.is_empty());
        self.choose(contexts::find, variable.map(|url| with_scheme(bare(&url))))
    }

    /// Whether a flag names the server.
    pub(crate) fn is_typed(&self) -> bool {
        [&self.url, &self.context].into_iter().flatten().any(|given| given.is_typed)
    }

    fn choose(
        &self,
        find: impl Fn(Option<&str>) -> Result<Option<Server>, Failure>,
        variable: Option<String>,
    ) -> Result<Target, Failure> {
        let by_name = |given: &FlagValue| find(Some(&given.text));
        let of_context = |server: Option<Server>, prefers_file| {
            let Server { url, token_file } = server.unwrap_or_else(default_server);
            Target { url, token_file, prefers_file, other: None }
        };
        let target = match (&self.url, &self.context) {
            (url, Some(name)) if name.is_typed && !url.as_ref().is_some_and(|url| url.is_typed) => {
                of_context(by_name(name)?, true)
            }
            (Some(url), name) => {
                // A context only adds its token, and only for its own server. The context of a
                // variable may be missing.
                let server = match name {
                    Some(name) if name.is_typed => by_name(name)?,
                    name => name.as_ref().and_then(|name| by_name(name).ok()).flatten(),
                };
                let server = server.filter(|server| is_same(&server.url, &url.text));
                let token_file = server.and_then(|server| server.token_file);
                let prefers_file = name.as_ref().is_some_and(|name| name.is_typed);
                Target { url: url.text.clone(), token_file, prefers_file, other: None }
            }
            (None, Some(name)) => of_context(by_name(name)?, false),
            (None, None) => of_context(find(None)?, false),
        };
        let other = variable.filter(|url| !is_same(url, &target.url));
        Ok(Target { other, ..target })
    }
}

fn default_server() -> Server {
    Server { url: DEFAULT_URL.to_owned(), token_file: None }
}

/// Whether two URLs have the same server.
pub(super) fn is_same(one: &str, other: &str) -> bool {
    match (Url::parse(one), Url::parse(other)) {
        (Ok(one), Ok(other)) => one.origin() == other.origin(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROD: &str = "https://prod/v1/stream";

    /// The selected server if the context `prod` exists and is the current one.
    fn chosen(url: Option<(&str, bool)>, context: Option<(&str, bool)>) -> Target {
        let given = |(text, is_typed): (&str, bool)| FlagValue { text: text.to_owned(), is_typed };
        let choice = ServerChoice { url: url.map(given), context: context.map(given) };
        let find = |name: Option<&str>| match name {
            None | Some("prod") => {
                Ok(Some(Server { url: PROD.to_owned(), token_file: Some("token".into()) }))
            }
            Some(name) => Err(Failure::usage(name)),
        };
        let variable = url.filter(|(_, is_typed)| !is_typed).map(|(url, _)| url.to_owned());
        choice.choose(find, variable).expect("a server")
    }

    #[test]
    fn flags_override_variables_and_both_override_the_current_context() {
        let typed = true;
        let variable = false;
        for (url, context, chosen_url) in [
            (Some(("http://a", typed)), Some(("prod", typed)), "http://a"),
            (Some(("http://a", typed)), Some(("prod", variable)), "http://a"),
            (Some(("http://a", typed)), Some(("gone", variable)), "http://a"),
            (Some(("http://a", variable)), Some(("prod", typed)), PROD),
            (Some(("http://a", variable)), Some(("prod", variable)), "http://a"),
            (Some(("http://a", variable)), None, "http://a"),
            (None, Some(("prod", variable)), PROD),
            (None, None, PROD),
        ] {
            assert_eq!(chosen(url, context).url, chosen_url, "{url:?} {context:?}");
        }
    }

    #[test]
    fn a_token_goes_to_the_server_of_its_context_only() {
        for is_typed in [true, false] {
            for context in [Some(("prod", true)), Some(("prod", false)), None] {
                let target = chosen(Some(("http://other", is_typed)), context);
                assert!(target.url == PROD || target.token_file.is_none(), "{target:?}");
                // Another path of the same server.
                let target = chosen(Some(("https://prod:443/v2", is_typed)), context);
                assert_eq!(target.token_file.is_some(), context.is_some(), "{target:?}");
            }
        }
        let staging = chosen(Some(("http://staging", false)), Some(("prod", true)));
        assert_eq!(staging.other.as_deref(), Some("http://staging"));
        assert_eq!(chosen(Some(("http://staging", false)), None).other, None);
    }
}
