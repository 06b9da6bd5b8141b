//! Static files of the pages, built into the program.

use axum::body::Body;
use axum::extract::Path;
use axum::response::{IntoResponse, Response};
use http::header::{CACHE_CONTROL, CONTENT_TYPE, ETAG, IF_NONE_MATCH};
use http::{HeaderMap, HeaderValue, StatusCode};

use crate::layout;

macro_rules! files {
    ($($kind:literal: $($name:literal)+;)+) => {
        &[$($(($name, $kind, include_str!(concat!("../assets/", $name))),)+)+]
    };
}

/// Name, content type and content of each file.
const FILES: &[(&str, &str, &str)] = files! {
    "image/svg+xml": "icon.svg";
    "text/css; charset=utf-8": "style.css";
    "text/javascript; charset=utf-8": "answer.js" "append.js" "chart.js" "colours.js"
        "conversation.js" "draft.js" "events.js" "facts.js" "hex.js" "home.js" "json.js" "line.js"
        "missing.js" "observer.js" "offsets.js" "replace.js" "screen.js" "share.js" "sign-in.js"
        "sign-out.js" "stream.js" "streams.js" "terminal.js" "text.js" "visible.js" "waiting.js";
};

/// `GET /assets/{file}`.
pub(crate) async fn serve(Path(file): Path<String>, request: HeaderMap) -> Response {
    let Some((_, kind, content)) = FILES.iter().find(|(name, ..)| *name == file) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let tag = tag(content);
    let known = request.get(IF_NONE_MATCH).is_some_and(|tags| tags == tag);
    let mut response = if known {
        StatusCode::NOT_MODIFIED.into_response()
    } else {
        Response::new(Body::from(*content))
    };
    let headers = response.headers_mut();
    layout::protect(headers);
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(ETAG, tag);
    // Revalidated by each page and answered with 304, so that no page runs the script of another
    // version.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

/// Returns the entity tag of a file: its FNV-1a hash.
fn tag(content: &str) -> HeaderValue {
    let hash = content.bytes().fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    HeaderValue::try_from(format!("\"{hash:016x}\"")).expect("digits are visible")
}
