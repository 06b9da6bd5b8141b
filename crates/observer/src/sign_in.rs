//! Signing in and out. The form stores an API key or a token in a cookie.

use axum::body::{self, Bytes};
use axum::extract::Request;
use axum::response::{IntoResponse, Redirect, Response};
use http::header::{AUTHORIZATION, COOKIE, SET_COOKIE};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use maud::{Html, html};

use crate::Gate;
use crate::layout::{self, Page};

/// The maximum size of the form in bytes. A token is at most a few KiB long.
const MAX_BYTES: usize = 16 << 10;

/// The beginning of the parameters of a signed URL.
const SIGNATURE_PREFIX: &str = "ds-";

/// Renders the refusal of a gate. If another credential may help, the visitor gets the form, which
/// names the grant that the page needs.
pub(crate) fn refusal(
    gate: &dyn Gate,
    request: &Parts,
    path: &str,
    refused: Response,
    grant: &str,
) -> Response {
    let Some(cookie) = gate.sign_in_cookie() else { return layout::refusal(path, refused) };
    let has_sent =
        has_cookie(&request.headers, cookie) || request.headers.contains_key(AUTHORIZATION);
    let is_link = !request.headers.contains_key(AUTHORIZATION)
        && parameters(request).any(|(name, _)| name.starts_with(SIGNATURE_PREFIX));
    let problem = match refused.status() {
        StatusCode::UNAUTHORIZED if is_link => Some(
            "This link has expired, was revoked, or is incomplete. Ask for a new one, or sign in.",
        ),
        StatusCode::UNAUTHORIZED if has_sent && request.method.is_safe() => {
            Some("The server has refused your key or token. It is wrong, expired or revoked.")
        }
        StatusCode::UNAUTHORIZED => None,
        StatusCode::FORBIDDEN => Some("Your key, token or link lacks the grant for this page."),
        // The server conceals what a credential may not read.
        StatusCode::NOT_FOUND => Some("There is no such stream, or you may not know of it."),
        _ => return layout::refusal(path, refused),
    };
    let navigation = sign_out_button(gate, request, path);
    let form = SignInForm { page: &way_back(request, path), grant, problem };
    layout::with_page(refused, form.render(&layout::root_of(path), navigation))
}

struct SignInForm<'a> {
    /// The page to return to.
    page: &'a str,
    /// The grant that the page needs.
    grant: &'a str,
    /// The reason why the last credential was refused.
    problem: Option<&'a str>,
}

impl SignInForm<'_> {
    fn render(&self, root: &str, navigation: Html) -> Response {
        let content = html! {
            section.narrow {
                h1 { "Sign in" }
                @if let Some(problem) = self.problem { p.notice.bad role="alert" { (problem) } }
                p {
                    "This page needs an API key or a token with the grant " code { (self.grant) } ". "
                    code { "streamkeeper key create" } " makes keys."
                }
                form id="sign-in" action={ (root) "sign-in" } method="post" {
                    label for="credential" { "API key or token" }
                    div.row {
                        input type="hidden" name="page" value=(self.page);
                        input type="hidden" name="grant" value=(self.grant);
                        input type="password" id="credential" name="credential" required autocomplete="current-password";
                        button type="submit" { "Sign in" }
                    }
                }
                p.hint { "The browser keeps it in a cookie until you sign out or close the browser. With the cookie alone you can read, but not change anything." }
                p { a href={ (root) "./" } { "Home" } }
            }
        };
        Page { root, title: "Sign in", script: Some("sign-in.js"), navigation, content }.render()
    }
}

/// Renders the button for the header of a page; nothing if the visitor has not signed in.
pub(crate) fn sign_out_button(gate: &dyn Gate, request: &Parts, path: &str) -> Html {
    html! {
        @if gate.sign_in_cookie().is_some_and(|cookie| has_cookie(&request.headers, cookie)) {
            @let root = layout::root_of(path);
            form.sign-out action={ (root) "sign-out" } method="post" {
                script src={ (root) "assets/sign-out.js" } type="module" {}
                input type="hidden" name="page" value=(way_back(request, path));
                button title="Your sign-in can read, but not change anything" { "Sign out" }
            }
        }
    }
}

fn has_cookie(headers: &HeaderMap, name: &str) -> bool {
    let lists = headers.get_all(COOKIE).iter().filter_map(|list| list.to_str().ok());
    let mut cookies = lists.flat_map(|list| list.split(';'));
    cookies.any(|cookie| cookie.split_once('=').is_some_and(|(found, _)| found.trim() == name))
}

fn parameters(request: &Parts) -> form_urlencoded::Parse<'_> {
    form_urlencoded::parse(request.uri.query().unwrap_or_default().as_bytes())
}

/// Returns the address of a page, as seen from the form's target. It omits a signature, which would
/// be refused again.
fn way_back(request: &Parts, path: &str) -> String {
    let path = path.trim_start_matches('/');
    let kept = parameters(request).filter(|(name, _)| !name.starts_with(SIGNATURE_PREFIX));
    // Encodes colons and slashes too, so that the result passes `is_relative`.
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(kept).finish();
    if query.is_empty() { path.to_owned() } else { format!("{path}?{query}") }
}

/// `POST /sign-in`: stores the credential and returns to the page. The page itself checks it.
pub(crate) async fn sign_in(gate: &dyn Gate, request: Request) -> Result<Response, Response> {
    let form = Submission::receive(gate, request).await?;
    if let Some(token) = token_in(&form.field("credential")) {
        return Ok(form.set_cookie(token));
    }
    let problem = Some("This is no API key and no token.");
    let again = SignInForm { page: &form.field("page"), grant: &form.field("grant"), problem };
    Err((StatusCode::BAD_REQUEST, again.render("", html! {})).into_response())
}

/// `POST /sign-out`: removes the cookie and returns to the page.
pub(crate) async fn sign_out(gate: &dyn Gate, request: Request) -> Result<Response, Response> {
    Ok(Submission::receive(gate, request).await?.set_cookie("; Max-Age=0"))
}

/// Returns the credential in a pasted text, which may be the value of a header `Authorization`.
fn token_in(text: &str) -> Option<&str> {
    let token = match text.trim().split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
        _ => text.trim(),
    };
    let fits_cookie = token.bytes().all(|byte| byte.is_ascii_graphic() && byte != b';');
    (fits_cookie && !token.is_empty()).then_some(token)
}

/// A form that was sent to sign in or out.
struct Submission {
    cookie: &'static str,
    is_https: bool,
    body: Bytes,
}

impl Submission {
    async fn receive(gate: &dyn Gate, request: Request) -> Result<Self, Response> {
        let (request, body) = request.into_parts();
        let refuse = |status: StatusCode| layout::refusal("/", status.into_response());
        let cookie = gate.sign_in_cookie().ok_or_else(|| refuse(StatusCode::NOT_FOUND))?;
        // Another site must not choose who the visitor is.
        let site = request.headers.get(HeaderName::from_static("sec-fetch-site"));
        if site.is_some_and(|site| site != "same-origin" && site != "none") {
            return Err(refuse(StatusCode::FORBIDDEN));
        }
        let is_https = gate.is_https() || is_forwarded_from_https(&request.headers);
        let body = body::to_bytes(body, MAX_BYTES).await.unwrap_or_default();
        Ok(Self { cookie, is_https, body })
    }

    fn field(&self, name: &str) -> String {
        let mut pairs = form_urlencoded::parse(&self.body);
        pairs.find(|(key, _)| key == name).map_or_default(|(_, value)| value.into_owned())
    }

    /// Returns to the form's page with a new cookie. `value` may end with attributes.
    fn set_cookie(&self, value: &str) -> Response {
        let page = Some(self.field("page")).filter(|page| is_relative(page)).unwrap_or_default();
        let secure = if self.is_https { "; Secure" } else { "" };
        let cookie = format!("{}={value}; Path=/; HttpOnly; SameSite=Strict{secure}", self.cookie);
        let mut response = Redirect::to(&format!("./{page}")).into_response();
        layout::protect(response.headers_mut());
        if let Ok(cookie) = HeaderValue::try_from(cookie) {
            response.headers_mut().insert(SET_COOKIE, cookie);
        }
        response
    }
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
