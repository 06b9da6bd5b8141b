//! A form for visitors without a credential. It stores an API key or a token in a cookie.

use axum::body;
use axum::extract::Request;
use axum::response::{IntoResponse, Redirect, Response};
use http::header::{COOKIE, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use maud::html;

use crate::Gate;
use crate::layout::{self, Page};

/// The maximum size of the form in bytes. A token is at most a few KiB long.
const MAX_BYTES: usize = 16 << 10;

/// The beginning of the parameters of a signed URL.
const SIGNATURE_PREFIX: &str = "ds-";

/// Renders the refusal of a gate. Visitors who may sign in get a form for that, which names the
/// grant that the page needs.
pub(crate) fn refusal(
    gate: &dyn Gate,
    request: &Parts,
    path: &str,
    refused: Response,
    grant: &str,
) -> Response {
    let is_unknown = refused.status() == StatusCode::UNAUTHORIZED;
    let Some(cookie) = gate.sign_in_cookie().filter(|_| is_unknown) else {
        return layout::refusal(path, refused);
    };
    let root = layout::root_of(path);
    let content = html! {
        section.narrow {
            h1 { "Sign in" }
            @if has_cookie(&request.headers, cookie) {
                p.notice.bad role="alert" { "The server has refused your key or token. It is wrong, expired or revoked." }
            }
            p {
                "This page needs an API key or a token with the grant " code { (grant) } ". "
                code { "streamkeeper key create" } " makes keys."
            }
            form id="sign-in" action={ (root) "sign-in" } method="post" {
                label for="credential" { "API key or token" }
                div.row {
                    input type="hidden" name="page" value=(way_back(request, path));
                    input type="password" id="credential" name="credential" required autocomplete="current-password";
                    button type="submit" { "Sign in" }
                }
            }
            p.hint { "The browser keeps it in a cookie until it is closed. With the cookie alone you can read, but not change anything." }
            p { a href={ (root) "./" } { "Home" } }
        }
    };
    let script = Some("sign-in.js");
    let page = Page { root: &root, title: "Sign in", script, navigation: html! {}, content };
    layout::with_page(refused, page.render())
}

fn has_cookie(headers: &HeaderMap, name: &str) -> bool {
    let lists = headers.get_all(COOKIE).iter().filter_map(|list| list.to_str().ok());
    let mut cookies = lists.flat_map(|list| list.split(';'));
    cookies.any(|cookie| cookie.split_once('=').is_some_and(|(found, _)| found.trim() == name))
}

/// Returns the address of a page, as seen from the form's target. It omits a signature, which would
/// be refused again.
fn way_back(request: &Parts, path: &str) -> String {
    let path = path.trim_start_matches('/');
    let pairs = form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes());
    let kept = pairs.filter(|(name, _)| !name.starts_with(SIGNATURE_PREFIX));
    // Encodes colons and slashes too, so that the result passes `is_relative`.
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).finish();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
}

/// `POST /sign-in`: stores the credential and returns to the page. The page itself checks it.
pub(crate) async fn sign_in(gate: &dyn Gate, request: Request) -> Response {
    let (request, body) = request.into_parts();
    let site = request.headers.get(HeaderName::from_static("sec-fetch-site"));
    let Some(cookie) = gate.sign_in_cookie() else {
        return layout::refusal("/sign-in", StatusCode::NOT_FOUND.into_response());
    };
    // Another site must not choose who the visitor is.
    if site.is_some_and(|site| site != "same-origin" && site != "none") {
        return layout::refusal("/sign-in", StatusCode::FORBIDDEN.into_response());
    }
    let body = body::to_bytes(body, MAX_BYTES).await.unwrap_or_default();
    let field = |name: &str| {
        let mut pairs = form_urlencoded::parse(&body);
        pairs.find(|(key, _)| key == name).map(|(_, value)| value.trim().to_owned())
    };
    let is_token = |value: &String| {
        !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';')
    };
    let Some(credential) = field("credential").filter(is_token) else {
        let text = html! { p { "This is no API key and no token." } };
        let mut page = layout::message("/sign-in", "Sign in", text);
        *page.status_mut() = StatusCode::BAD_REQUEST;
        return page;
    };
    let page = field("page").filter(|page| is_relative(page)).unwrap_or_default();
    let secure =
        if gate.is_https() || is_forwarded_from_https(&request.headers) { "; Secure" } else { "" };
    let value = format!("{cookie}={credential}; Path=/; HttpOnly; SameSite=Strict{secure}");
    let mut response = Redirect::to(&format!("./{page}")).into_response();
    layout::protect(response.headers_mut());
    if let Ok(value) = HeaderValue::try_from(value) {
        response.headers_mut().insert(SET_COOKIE, value);
    }
    response
}

/// Whether a proxy reports that the browser uses https. This needs no trust in the header, because
/// it only restricts the cookie of the client that sends it.
fn is_forwarded_from_https(headers: &HeaderMap) -> bool {
    let scheme = headers.get(HeaderName::from_static("x-forwarded-proto"));
    scheme.is_some_and(|scheme| scheme.as_bytes().eq_ignore_ascii_case(b"https"))
}

/// Whether a path leads to a page of this site.
fn is_relative(page: &str) -> bool {
    // A colon ends a scheme only in the first segment. Later, it is part of a stream's name.
    let has_scheme = page.split('/').next().is_some_and(|first| first.contains(':'));
    !has_scheme && !page.starts_with('/') && !page.contains('\\') && !page.contains("//")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_of_this_site_are_returned_to() {
        for page in ["", "streams/a/b", "streams/a:b", "tree"] {
            assert!(is_relative(page), "{page}");
        }
        for page in
            ["//example.com", "/\\example.com", "https://example.com", "a//b", "javascript:1"]
        {
            assert!(!is_relative(page), "{page}");
        }
    }
}
