//! The credentials in a request.

use http::Method;
use http::header::{AUTHORIZATION, COOKIE};
use http::request::Parts;
use streamkeeper_auth::Rejected;
use streamkeeper_auth::signed_url::SignedUrl;

/// The cookie that can contain a token. Only valid for reads, so that pages of other sites cannot
/// change data with it.
pub(crate) const COOKIE_NAME: &str = "streamkeeper_token";

/// The cookie of the observer's sign-in. Browsers share cookies between the ports of a host, so with
/// one name each listener's sign-in would replace the other's. Each listener accepts only its own
/// cookie, so that signing out ends the access.
pub(crate) const OPERATOR_COOKIE_NAME: &str = "streamkeeper_operator";

/// The prefix of a token in the `Authorization` header.
const SCHEME: &[u8] = b"Bearer ";

/// A credential of a request.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Credential<'a> {
    /// A bearer token.
    Token(&'a str),
    /// The signature in the URL of the request.
    Url(SignedUrl<'a>),
}

impl<'a> Credential<'a> {
    /// Extracts the credential: from the `Authorization` header, or else the signature in the URL,
    /// or else the listener's cookie.
    pub(super) fn of(request: &'a Parts, cookie_name: &str) -> Result<Option<Self>, Rejected> {
        let mut headers = request.headers.get_all(AUTHORIZATION).iter();
        if let Some(header) = headers.next() {
            let text = header.to_str().map_err(|_| Rejected::Malformed)?;
            let (scheme, token) = text.split_once(' ').ok_or(Rejected::Malformed)?;
            let is_bearer = scheme.eq_ignore_ascii_case("bearer") && headers.next().is_none();
            return if is_bearer {
                Ok(Some(Self::Token(token.trim())))
            } else {
                Err(Rejected::Malformed)
            };
        }
        if let Some(url) = SignedUrl::find(request.uri.query().unwrap_or_default())? {
            return Ok(Some(Self::Url(url)));
        }
        let reads = matches!(request.method, Method::GET | Method::HEAD);
        Ok(cookie(request, cookie_name).filter(|_| reads).map(Self::Token))
    }
}

/// Whether the credential of a page is one that its browser cannot use for changes: a cookie, or the
/// signature of the page's address.
pub(super) fn only_reads(page: &Parts, cookie_name: &str) -> bool {
    !page.headers.contains_key(AUTHORIZATION) && Credential::of(page, cookie_name) != Ok(None)
}

/// Fast path: extracts a bearer token in its usual spelling.
pub(super) fn plain_token(request: &Parts) -> Option<&[u8]> {
    let headers = &request.headers;
    // If any header is repeated, it may be this one.
    let is_single = headers.len() == headers.keys_len();
    let value = headers.get(AUTHORIZATION).filter(|_| is_single)?;
    value.as_bytes().strip_prefix(SCHEME)
}

fn cookie<'a>(request: &'a Parts, wanted: &str) -> Option<&'a str> {
    let lines = request.headers.get_all(COOKIE).iter().filter_map(|line| line.to_str().ok());
    let pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.split_once('='));
    let mut values = pairs.filter(|(name, _)| name.trim() == wanted);
    values.next().map(|(_, value)| value.trim().trim_matches('"')).filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(
        method: &str,
        uri: &str,
        headers: &[(&str, &str)],
    ) -> Result<Option<String>, Rejected> {
        let request = http::Request::builder().method(method).uri(uri);
        let request = headers
            .iter()
            .fold(request, |request, (name, value)| request.header(*name, value.as_bytes()));
        let parts = request.body(()).expect("a request").into_parts().0;
        Ok(Credential::of(&parts, COOKIE_NAME)?.map(|credential| match credential {
            Credential::Token(token) => token.to_owned(),
            Credential::Url(url) => format!("signed by {}", url.key),
        }))
    }

    #[test]
    fn the_header_comes_before_the_url_and_the_url_before_the_cookie() {
        let cookie = ("cookie", "a=b; streamkeeper_token=c");
        let header = ("authorization", "bearer  h");
        let url = "/a?ds-key=k&ds-expires=1&ds-signature=s";
        let token = |token: &str| Ok(Some(token.to_owned()));
        assert_eq!(found("GET", url, &[cookie, header]), token("h"));
        assert_eq!(found("GET", url, &[cookie]), token("signed by k"));
        assert_eq!(found("GET", "/a", &[cookie]), token("c"));
        assert_eq!(found("HEAD", "/a", &[cookie]), token("c"));
        assert_eq!(found("GET", "/a", &[]), Ok(None));
        assert_eq!(found("GET", "/a", &[("cookie", "streamkeeper_token=")]), Ok(None));
    }

    #[test]
    fn a_cookie_changes_nothing() {
        for method in ["PUT", "POST", "DELETE", "PATCH"] {
            assert_eq!(found(method, "/a", &[("cookie", "streamkeeper_token=c")]), Ok(None));
        }
    }

    #[test]
    fn a_malformed_credential_differs_from_a_missing_one() {
        for header in ["Basic YTpi", "Bearer", "token", "Bearer\u{e9} x"] {
            let found = found("GET", "/a", &[("authorization", header)]);
            assert_eq!(found, Err(Rejected::Malformed), "{header}");
        }
        let twice = [("authorization", "Bearer a"), ("authorization", "Bearer b")];
        assert_eq!(found("GET", "/a", &twice), Err(Rejected::Malformed));
        assert_eq!(found("GET", "/a?ds-key=k", &[]), Err(Rejected::Malformed));
    }
}
