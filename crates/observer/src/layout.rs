//! Common parts of all pages: the document, its security headers, and error pages.

use axum::response::{IntoResponse, Response};
use http::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_SECURITY_POLICY, HeaderMap, HeaderName, HeaderValue,
    REFERRER_POLICY, VARY, X_CONTENT_TYPE_OPTIONS,
};
use maud::{DOCTYPE, Html, html};

/// Restricts pages to files, streams and forms of their own origin.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// A page without the surrounding document.
pub(crate) struct Page<'a> {
    /// The relative path from the page to the root of the site: `../` for each folder.
    pub(crate) root: &'a str,
    pub(crate) title: &'a str,
    /// The script to load, if any.
    pub(crate) script: Option<&'static str>,
    /// Shown beside the name in the header.
    pub(crate) navigation: Html,
    pub(crate) content: Html,
}

/// Returns the relative path to the root of the site. It is relative so that pages work below any
/// path of a proxy.
pub(crate) fn root_of(path: &str) -> String {
    "../".repeat(path.matches('/').count().saturating_sub(1))
}

impl Page<'_> {
    pub(crate) fn render(self) -> Response {
        let Self { root, title, script, navigation, content } = self;
        let home = if root.is_empty() { "./" } else { root };
        let document = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (title) }
                    link rel="icon" href={ (root) "assets/icon.svg" } type="image/svg+xml";
                    link rel="stylesheet" href={ (root) "assets/style.css" };
                    @if let Some(script) = script {
                        script src={ (root) "assets/" (script) } type="module" {}
                    }
                }
                body {
                    a.skip href="#main" { "Skip to content" }
                    header.top {
                        a.brand href=(home) {
                            img src={ (root) "assets/icon.svg" } alt="" width="24" height="24";
                            "Streamkeeper"
                        }
                        (navigation)
                    }
                    main id="main" { (content) }
                }
            }
        };
        let mut response = axum::response::Html(document.into_string()).into_response();
        protect(response.headers_mut());
        response
    }
}

/// Replaces the body of a refusal by a page for people; its status and its other headers stay.
pub(crate) fn refusal(path: &str, refusal: Response) -> Response {
    let status = refusal.status();
    let reason = status.canonical_reason().unwrap_or("Refused");
    let advice = match status.as_u16() {
        401 => {
            "This page shows what you may read, and the server does not know who you are. Open it with a signed link, or sign in first."
        }
        403 => "You may not see this page with the credentials that you have.",
        404 | 410 => "There is no such stream, or you may not know of it.",
        421 => {
            "The server is not addressed by this name. Use localhost, its IP address, or a name that --allow-host allows."
        }
        _ => "The server cannot show this page now. Try again in a moment.",
    };
    with_page(refusal, message(path, reason, html! { p { (advice) } }))
}

/// Replaces the body of a response by a page; its status and its other headers stay.
pub(crate) fn with_page(response: Response, page: Response) -> Response {
    let (mut parts, _) = response.into_parts();
    parts.headers.remove(CONTENT_LENGTH);
    let (shown, body) = page.into_parts();
    parts.headers.extend(shown.headers);
    Response::from_parts(parts, body)
}

/// Renders a page with a short message.
pub(crate) fn message(path: &str, title: &str, content: Html) -> Response {
    let root = root_of(path);
    let content = html! { section.narrow { h1 { (title) } (content) p { a href={ (root) "./" } { "Home" } } } };
    Page { root: &root, title, script: None, navigation: html! {}, content }.render()
}

/// Renders a number of messages. The messages of a fork that inherits some are not counted.
pub(crate) fn message_count(count: Option<u64>) -> Html {
    html! {
        @match count {
            Some(count) => (crate::format::count(count)),
            None => span.muted title="The messages of a fork are not counted" { "fork" },
        }
    }
}

/// Renders a content type for a table, whose columns would otherwise break it inside a word.
pub(crate) fn content_type(kind: &impl std::fmt::Display) -> Html {
    html! { span.type { (kind.to_string()) } }
}

/// Renders the headings of the columns of messages.
pub(crate) fn legend() -> Html {
    html! {
        div.legend aria-hidden="true" {
            span title="The byte at which the message begins. The button copies its whole offset" { "Begins at" }
            span { "Message" }
        }
    }
}

/// Adds the security headers that all responses to browsers need.
pub(crate) fn protect(headers: &mut HeaderMap) {
    let protections = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        // A URL may contain a signature.
        (REFERRER_POLICY, "no-referrer"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
        (CACHE_CONTROL, "no-store"),
        (VARY, "accept"),
    ];
    for (name, value) in protections {
        headers.insert(name, HeaderValue::from_static(value));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_is_as_far_as_there_are_folders() {
        for (path, root) in [("/", ""), ("/streams/a", "../"), ("/streams/a/b", "../../")] {
            assert_eq!(root_of(path), root);
        }
    }
}
