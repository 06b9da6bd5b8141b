//! The name of a stream on the command line: its path or its URL.

use percent_encoding::percent_decode_str;
use streamkeeper_protocol::Prefix;

use super::address;
use crate::terminal::exit::{Failure, MOUNT};

/// The first part of the paths of the protocol itself.
const RESERVED: &str = "__ds";

/// A parsed stream name.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Named {
    /// The base URL of its server, if it is a URL that is not below the given one.
    pub(crate) base: Option<String>,
    /// The path of the stream.
    pub(crate) path: String,
}

/// Parses the name of a stream. `base` is the base URL for a name that is only a path.
pub(crate) fn read(name: &str, base: &str) -> Result<Named, Failure> {
    let named = read_prefix(name, base)?;
    let is_empty = |text: &str| text.trim_matches('/').is_empty();
    let refused = match is_empty(&named.path) {
        true if is_empty(name) => "STREAM must not be empty".to_owned(),
        true => format!("{name} is a server; add the name of a stream to the URL"),
        false if has_dots(&named.path) => {
            format!("{name} is not a valid stream name: its segments cannot be `.` or `..`")
        }
        false if named.path.split('/').next() == Some(RESERVED) => {
            format!(
                "{name} is not a valid stream name: the protocol reserves names below {RESERVED}"
            )
        }
        false => return Ok(named),
    };
    Err(Failure::usage(refused))
}

/// Whether a path has a segment that no name contains, because a URL would resolve it.
fn has_dots(path: &str) -> bool {
    path.split('/').any(|segment| [".", ".."].contains(&segment))
}

/// Parses the beginning of names, which may be empty.
pub(crate) fn read_prefix(name: &str, base: &str) -> Result<Named, Failure> {
    let Some(url) = url_of(name, base) else {
        // As in the path of a URL, a slash in front is not a part of the name.
        let path = name.trim_start_matches('/').to_owned();
        return Ok(Named { base: None, path });
    };
    let below = url.strip_prefix(base.trim_end_matches('/'));
    let (base, path) = match below.and_then(|rest| rest.strip_prefix('/')) {
        Some(path) => (None, path),
        None => match address::of_stream(&url)? {
            Some((server, path)) => (Some(server).filter(|server| server != base), path),
            None if address::is_bare(&url) => (Some(address::base(&url)?), ""),
            None => {
                return Err(Failure::usage(format!(
                    "{name} is not the URL of a stream. Expected a URL like {}. If the server uses another path, pass its base URL with --url, and the stream's name as the argument",
                    address::likely_stream(&url)
                )));
            }
        },
    };
    let decoded = percent_decode_str(path).decode_utf8().ok();
    match decoded.filter(|_| !path.contains(['?', '#'])) {
        Some(path) => Ok(Named { base, path: path.into_owned() }),
        None => {
            Err(Failure::usage(format!("{name}: expected the URL of a stream, without a query")))
        }
    }
}

/// Checks a --prefix that removes data or hands it out, and returns it without its star. It must
/// end at a boundary, and must not cover all names, because an unset variable of a script could
/// cause that.
pub(crate) fn bounded_prefix(written: &str) -> Result<String, Failure> {
    if written.trim_suffix('*').trim_matches('/').is_empty() {
        return Err(covers_all());
    }
    let prefix = Prefix::new(written).map_err(|error| Failure::usage(error).after("--prefix"))?;
    Ok(prefix.into_string())
}

/// The refusal of a [`bounded_prefix`] that covers all names.
pub(super) fn covers_all() -> Failure {
    Failure::usage("--prefix must not be empty, or cover all names")
}

/// The name with its scheme, if it is a URL.
pub(crate) fn url_of(name: &str, base: &str) -> Option<String> {
    if ["http://", "https://"].iter().any(|scheme| name.starts_with(scheme)) {
        return Some(name.to_owned());
    }
    // Names may have colons, but hardly a port before a path.
    if !address::has_port(name) {
        return None;
    }
    match base.split_once("://") {
        Some((scheme, rest)) if name.starts_with(rest) => Some(format!("{scheme}://{name}")),
        _ => is_below_a_server(name).then(|| address::with_scheme(name)),
    }
}

/// Whether a text without a scheme is a server, or the path of a stream or page on one.
fn is_below_a_server(name: &str) -> bool {
    let path = name.find('/').map_or("", |path| &name[path..]);
    let is_local = ["localhost:", "127.0.0.1:", "[::1]:"].iter().any(|host| name.starts_with(host));
    is_local || path.len() <= 1 || path.contains(MOUNT) || path.starts_with("/streams/")
}

#[cfg(test)]
mod tests {
    use super::*;

    const BASE: &str = "http://a:1/v1/stream";

    #[test]
    fn a_url_names_the_stream_that_it_leads_to() {
        for (name, base, path) in [
            ("greetings", None, "greetings"),
            ("httpd/log", None, "httpd/log"),
            ("user:1/log", None, "user:1/log"),
            ("http://a:1/v1/stream/greetings", None, "greetings"),
            ("http://a:1/v1/stream/a%20b/%C3%BC", None, "a b/ü"),
            ("a:1/v1/stream/x", None, "x"),
            ("a:1/b/v1/stream/x", Some("https://a:1/b/v1/stream"), "x"),
            ("https://b/v1/stream/x", Some("https://b/v1/stream"), "x"),
            ("http://a:1/deep/v1/stream/x", Some("http://a:1/deep/v1/stream"), "x"),
        ] {
            let named = read(name, BASE).expect(name);
            let expected = Named { base: base.map(str::to_owned), path: path.to_owned() };
            assert_eq!(named, expected);
        }
        assert_eq!(read("a:1/s/x", "http://a:1/s").expect("a stream").path, "x");
        assert_eq!(read("http://a/s/x", "http://a/s/").expect("a stream").path, "x");
    }

    #[test]
    fn a_url_of_no_stream_is_refused() {
        for name in [
            "",
            "/",
            "http://b",
            "http://b/x",
            "http://a:1/streams/x",
            "localhost:1/x",
            "http://a:1/v1/stream/",
            "http://a:1/v1/stream/x?offset=-1",
            "http://a:1/v1/stream/%ff",
            "http://a:2/observer/streams/x",
            "../x",
            "./x",
            "a/..",
            "__ds/x",
            "http://a:1/v1/stream/%2e%2e/x",
        ] {
            assert!(read(name, BASE).is_err(), "{name}");
        }
    }

    #[test]
    fn a_server_is_the_empty_prefix() {
        for (name, base, path) in [
            ("", None, ""),
            ("http://b:2", Some("http://b:2/v1/stream"), ""),
            ("b:2", Some("https://b:2/v1/stream"), ""),
            ("http://a:1/v1/stream/", None, ""),
            ("http://a:1/v1/stream/logs/", None, "logs/"),
            ("/logs/", None, "logs/"),
        ] {
            let named = read_prefix(name, BASE).expect(name);
            assert_eq!((named.base.as_deref(), named.path.as_str()), (base, path), "{name}");
        }
    }
}
