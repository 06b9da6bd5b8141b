//! Changes from pages: sent by POST, with a token that proves the origin of the form.

use axum::body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Redirect, Response};
use http::request::Parts;
use http::{HeaderName, StatusCode};
use maud::html;
use streamkeeper::protocol::subscription::{SeekRequest, SubscriptionId};
use streamkeeper::{Offset, StreamName};

use super::{GRANT, Mounted, ObserverState, tree};
use crate::{Act, Wish, format, layout, sign_in};

/// The maximum size of a form in bytes: a percent-encoded name and id, and the other fields.
const MOST_BYTES: usize = 8192;

/// The path of this route below the observer, for links back.
const PATH: &str = "/act";

pub(super) struct Form {
    token: String,
    act: String,
    pub(super) name: String,
    /// For a retry or a skip, like the offsets.
    subscription: String,
    from: String,
    to: String,
}

/// Parses the form of a request for a change, if the change is allowed.
pub(super) async fn admit(state: &ObserverState, request: Request) -> Result<Form, Response> {
    let (request, body) = request.into_parts();
    let refuse = |status: StatusCode| layout::refusal(PATH, status.into_response());
    let admitted = async || {
        let admitted = state.gate.admit(&request, Wish::Act).await;
        admitted.map_err(|refused| sign_in::refusal(&*state.gate, &request, "/", refused, GRANT))
    };
    admitted().await?;
    let body = body::to_bytes(body, MOST_BYTES).await;
    // The credential may have ended while the body arrived.
    admitted().await?;
    let form = Form::parse(&body.map_err(|_| refuse(StatusCode::BAD_REQUEST))?);
    if !state.acts {
        return Err(refuse(StatusCode::FORBIDDEN));
    }
    if !is_ours(state, &request, &form) {
        let error = "Nothing was changed, because the form is from before a restart of the server, \
                     or from another site. Try again";
        return Err((StatusCode::FORBIDDEN, failed(error, &back(&form))).into_response());
    }
    Ok(form)
}

/// Renders the error page of a failed change. `back` is the page that shows the present state.
pub(super) fn failed(error: &str, back: &str) -> Response {
    let content = html! { p { (error) "." } p { a href=(back) { "Back" } } };
    let mut page = layout::message(PATH, "That did not work", content);
    *page.status_mut() = StatusCode::CONFLICT;
    page
}

pub(super) async fn act(State((state, _)): State<Mounted>, request: Request) -> Response {
    let form = match admit(&state, request).await {
        Ok(form) => form,
        Err(refused) => return refused,
    };
    let outcome = perform(&state, &form).await;
    match outcome {
        Ok(()) => Redirect::to(&back(&form)).into_response(),
        Err(error) => failed(&error, &back(&form)),
    }
}

impl Form {
    fn parse(body: &[u8]) -> Self {
        let field = |name: &str| {
            let mut pairs = form_urlencoded::parse(body);
            pairs.find(|(key, _)| key == name).map_or_default(|(_, value)| value.into_owned())
        };
        Self {
            token: field("token"),
            act: field("act"),
            name: field("name"),
            subscription: field("subscription"),
            from: field("from"),
            to: field("to"),
        }
    }

    fn seek(&self, stream: StreamName, to: &str) -> Result<Act, String> {
        let offset = |text: &str| text.parse::<Offset>().map_err(|error| error.to_string());
        let id = SubscriptionId::new(&self.subscription).map_err(|error| error.to_string())?;
        let from = offset(&self.from)?;
        let to = offset(to)?;
        Ok(Act::Seek(id, SeekRequest { stream, from, to, force: false, dry_run: false }))
    }
}

/// Whether the form comes from this observer: the token matches, and the browser reports no other
/// site.
fn is_ours(state: &ObserverState, request: &Parts, form: &Form) -> bool {
    let site = request.headers.get(HeaderName::from_static("sec-fetch-site"));
    let is_same = site.is_none_or(|site| site == "same-origin");
    // Compares every byte, so that the time reveals nothing about the token.
    let pairs = form.token.bytes().zip(state.token.bytes());
    let differs = pairs.fold(0, |differs, (given, own)| differs | (given ^ own));
    is_same && form.token.len() == state.token.len() && differs == 0
}

async fn perform(state: &ObserverState, form: &Form) -> Result<(), String> {
    let name = || StreamName::new(&form.name).map_err(|error| error.to_string());
    let act = match &*form.act {
        "check" => Act::CheckRetention,
        "kill" => Act::Kill(name()?),
        "kill-node" => Act::KillNode(form.name.clone()),
        "lift" | "release" => Act::LiftQuarantine(name()?),
        "compact" => Act::Compact(name()?),
        "delete" => Act::Delete(name()?),
        "retry" => form.seek(name()?, &form.from)?,
        "skip" => form.seek(name()?, &form.to)?,
        _ => return Err("there is no such act".to_owned()),
    };
    act.perform(&state.keeper, None).await.map_err(|error| error.to_string())
}

/// Returns the page to show after the change.
fn back(form: &Form) -> String {
    match (&*form.act, StreamName::new(&form.name)) {
        ("check", _) => "retention".to_owned(),
        ("kill-node", _) => tree::link(&form.name),
        ("retry" | "skip", _) => format!("subscriptions/{}", format::segment(&form.subscription)),
        // The form of the log names no act.
        ("", _) => "log".to_owned(),
        ("release", _) => "tree".to_owned(),
        ("lift", _) => "events".to_owned(),
        ("kill" | "compact", Ok(name)) => format!("streams/{}", format::path(&name)),
        _ => "streams".to_owned(),
    }
}
