//! Addresses of servers and streams as people type and paste them. Pure.

use streamkeeper_client::transport::is_local;

use crate::terminal::exit::{Failure, MOUNT};

/// Path of the pages for people, one for each stream.
const PAGES: &str = "/streams/";

/// Path of the pages for operators.
const OBSERVER: &str = "/observer";

/// Adds a scheme to an address that has none: `http://` for this machine, and otherwise `https://`,
/// so that no token crosses a network unencrypted.
pub(crate) fn with_scheme(text: &str) -> String {
    let plain = format!("http://{text}");
    match text {
        _ if text.contains("://") => text.to_owned(),
        _ if text.starts_with(':') => format!("http://localhost{text}"),
        _ if is_local(&plain) => plain,
        _ => format!("https://{text}"),
    }
}

/// Whether a text without a scheme is a host with a port, or a path below one.
pub(crate) fn has_port(text: &str) -> bool {
    let host = text.split('/').next().unwrap_or_default();
    let Some((host, port)) = host.rsplit_once(':') else { return false };
    let is_name = |letter: char| letter.is_ascii_alphanumeric() || "-._[]:".contains(letter);
    host.chars().all(is_name) && port.parse::<u16>().is_ok()
}

/// The base URL of the streams of a server. Without a path it gets the default one.
pub(crate) fn base(text: &str) -> Result<String, Failure> {
    let url = with_scheme(text);
    let (origin, path) = split(&url);
    if observer(path).is_some() {
        return Err(of_observer(text));
    }
    if path.trim_matches('/').is_empty() { Ok(format!("{origin}{MOUNT}")) } else { Ok(url) }
}

/// Whether a URL is that of a whole server.
pub(crate) fn is_bare(url: &str) -> bool {
    split(url).1.trim_matches('/').is_empty()
}

/// The base URL for operators: the server of an observer page, without the path of the page.
pub(crate) fn admin_base(text: &str) -> String {
    let url = with_scheme(text);
    let (origin, path) = split(&url);
    let path = observer(path).unwrap_or(path);
    format!("{origin}{}", path.trim_end_matches('/'))
}

/// The URL of a stream as its base URL and the rest, which is percent-encoded.
pub(crate) fn of_stream(url: &str) -> Result<Option<(String, &str)>, Failure> {
    let (origin, path) = split(url);
    if observer(path).is_some() {
        return Err(of_observer(url));
    }
    if let Some((before, name)) = path.split_once(&format!("{MOUNT}/")) {
        return Ok(Some((format!("{origin}{before}{MOUNT}"), name)));
    }
    Ok(path.ends_with(MOUNT).then(|| (url.to_owned(), "")))
}

/// The URL that a stream has by default, for a URL that lacks [`MOUNT`], such as that of its page.
pub(crate) fn likely_stream(url: &str) -> String {
    let (origin, path) = split(url);
    // A page keeps the position of its reader in the query.
    let path = path.split(['?', '#']).next().unwrap_or_default();
    let name = path.strip_prefix(PAGES).unwrap_or(path.trim_start_matches('/'));
    format!("{origin}{MOUNT}/{name}")
}

/// Splits a URL before its path.
fn split(url: &str) -> (&str, &str) {
    let host = url.find("://").map_or(0, |scheme| scheme + 3);
    let path = url[host..].find('/').map_or(url.len(), |path| host + path);
    url.split_at(path)
}

/// The path before that of the observer, for the path of one of its pages.
fn observer(path: &str) -> Option<&str> {
    let (before, rest) = path.split_once(OBSERVER)?;
    let is_whole = rest.is_empty() || rest.starts_with(['/', '?', '#']);
    (is_whole && !before.contains(MOUNT)).then_some(before)
}

fn of_observer(text: &str) -> Failure {
    Failure::usage(format!(
        "{text} is a page for operators. For streams, use the address that the server prints after \
         `streamkeeper listening on`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_may_be_written_in_many_ways() {
        for (text, url) in [
            ("localhost:4437", "http://localhost:4437/v1/stream"),
            (":4437", "http://localhost:4437/v1/stream"),
            ("streams.example", "https://streams.example/v1/stream"),
            ("10.0.0.1:4437", "https://10.0.0.1:4437/v1/stream"),
            ("localhost.example:443", "https://localhost.example:443/v1/stream"),
            ("127.0.0.1:4437", "http://127.0.0.1:4437/v1/stream"),
            ("[::1]:4437", "http://[::1]:4437/v1/stream"),
            ("http://a", "http://a/v1/stream"),
            ("http://a:1/", "http://a:1/v1/stream"),
            ("http://a/v1/stream", "http://a/v1/stream"),
            ("http://a/streams/eu", "http://a/streams/eu"),
            ("https://a/streams/", "https://a/streams/"),
            ("https://a/observers", "https://a/observers"),
        ] {
            assert_eq!(base(text).expect(text), url);
        }
        assert!(base("http://127.0.0.1:4438/observer/").is_err());
    }

    #[test]
    fn an_observer_page_names_the_server_of_its_operators() {
        for text in ["http://a:1/", "http://a:1/observer", "http://a:1/observer/streams/x?y=z"] {
            assert_eq!(admin_base(text), "http://a:1");
        }
        assert_eq!(admin_base("a:1"), "https://a:1");
        assert_eq!(admin_base("https://a/deep/observer/"), "https://a/deep");
    }

    #[test]
    fn a_host_with_a_port_is_no_name() {
        for text in ["localhost:4437", "a.b-c:1/v1/stream/x", "[::1]:4437", ":80"] {
            assert!(has_port(text), "{text}");
        }
        for text in ["room", "user:smith", "orders/1:2", "a b:1", "a:123456"] {
            assert!(!has_port(text), "{text}");
        }
    }
}
