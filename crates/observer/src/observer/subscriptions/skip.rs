//! The page that shows a stream's next message, and asks whether a subscription should skip it.

use axum::response::Response;
use maud::{Html, html};
use streamkeeper::protocol::subscription::{BacklogQuery, SeekRequest, SubscriptionId};
use streamkeeper::{Offset, ReadError, ReadFrom, StreamName, Streamkeeper};

use super::refusal;
use crate::format;
use crate::observer::{Buttons, ObserverState};

/// The maximum number of bytes shown of the message.
const SHOWN_BYTES: usize = 20 << 10;

/// The message at an offset, as an operator sees it before skipping it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NextMessage {
    /// Its first 20 KiB, with escapes if they are no text, and then the size of the rest. `None` if
    /// it is no longer stored.
    pub text: Option<String>,
    /// The offset after it, or after all messages that retention has removed with it.
    pub end: Offset,
}

impl NextMessage {
    /// Reads the message from a stream of this system.
    ///
    /// # Errors
    ///
    /// The stream cannot be read at this offset.
    pub async fn read(
        keeper: &Streamkeeper,
        name: &StreamName,
        from: Offset,
    ) -> Result<Self, ReadError> {
        match keeper.read_messages(name, ReadFrom::At(from), 1).await {
            Ok(page) => {
                let text = page.messages.first().map(|message| text_of(&message.data));
                Ok(Self { text, end: page.next_offset })
            }
            Err(ReadError::Trimmed(trimmed)) => Ok(Self { text: None, end: trimmed.earliest }),
            Err(error) => Err(error),
        }
    }
}

fn text_of(data: &[u8]) -> String {
    let text = std::str::from_utf8(data).ok();
    let end = text.map_or(data.len().min(SHOWN_BYTES), |it| it.floor_char_boundary(SHOWN_BYTES));
    let shown = match text {
        Some(text) => text[..end].to_owned(),
        None => data[..end].escape_ascii().to_string(),
    };
    match data.len() - end {
        0 => shown,
        omitted => format!("{shown} … {} more", format::bytes(omitted as u64)),
    }
}

/// Returns the link to this page from that of the subscription.
pub(super) fn link(name: &StreamName, from: Offset) -> String {
    format!("?skip={}&from={from}", format::segment(name.as_str()))
}

pub(super) async fn content(
    state: &ObserverState,
    buttons: &Buttons<'_>,
    id: &SubscriptionId,
    name: &StreamName,
    from: Offset,
) -> Result<Html, Response> {
    let query = BacklogQuery { stream: Some(name.clone()), ..BacklogQuery::default() };
    let page = state.keeper.subscriptions().backlog_page(id, query).await.map_err(refusal)?;
    let pending = page.streams.first().filter(|it| it.acked_offset.position() == from.position());
    let message = match pending {
        Some(_) => read(state, name, from).await,
        None => Err("the subscription has moved past it meanwhile".to_owned()),
    };
    let checked = match &message {
        Ok(message) => check(state, id, name, from, message.end).await,
        Err(reason) => Err(reason.clone()),
    };
    Ok(html! {
        // Its visitor decides about this very message, and each read would renew a TTL.
        section data-still {
            h1 { "Skip a message of " (name) "?" }
            @match &checked {
                Ok(()) => p {
                    "The subscription " strong { (id) } " will not deliver it again, and continues with the next one. "
                    "The stream keeps the message, and other subscriptions still receive it."
                },
                Err(reason) => p.notice { "The message cannot be skipped: " (reason) "." },
            }
            @if let Ok(message) = &message {
                @match &message.text {
                    Some(text) => pre.quoted { (text) },
                    None => p.notice { "The message is no longer stored. The subscription continues with the next one that is." },
                }
                @if let Some(error) = pending.and_then(|pending| pending.error.as_ref()) {
                    p { "Last error: " samp.bad { (error) } }
                }
            }
            @match (&message, &checked) {
                (Ok(message), Ok(())) => (form(buttons, id, name, from, message.end)),
                _ => p { a href="?" { "Back to " (id) } },
            }
        }
    })
}

/// Returns the reason why the subscription would refuse the skip now.
async fn check(
    state: &ObserverState,
    id: &SubscriptionId,
    name: &StreamName,
    from: Offset,
    to: Offset,
) -> Result<(), String> {
    let request = SeekRequest { stream: name.clone(), from, to, force: false, dry_run: true };
    state.keeper.subscriptions().seek(id, request).await.map_err(|error| error.to_string())
}

/// Reads a message, on whichever node has the stream. Otherwise returns the reason.
async fn read(
    state: &ObserverState,
    name: &StreamName,
    from: Offset,
) -> Result<NextMessage, String> {
    let message = match state.source.next_message(name, from) {
        Some(message) => message.await?,
        None => NextMessage::read(&state.keeper, name, from).await.map_err(|it| it.to_string())?,
    };
    if message.end.position() <= from.position() {
        return Err("the stream has no message at this offset".to_owned());
    }
    Ok(message)
}

fn form(
    buttons: &Buttons<'_>,
    id: &SubscriptionId,
    name: &StreamName,
    from: Offset,
    to: Offset,
) -> Html {
    let from = from.to_string();
    let to = to.to_string();
    let fields =
        [("name", name.as_str()), ("subscription", id.as_str()), ("from", &from), ("to", &to)];
    let controls = html! {
        div.row {
            button.danger type="submit" { "Skip this message" }
            a.button href="?" { "Cancel" }
        }
    };
    html! { (buttons.form("../", "skip", &fields, controls)) p.hint { (buttons.hint()) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_cut_between_characters_and_other_bytes_are_escaped() {
        assert_eq!(text_of(b"a\xff"), "a\\xff");
        let long = format!("x{}", "é".repeat(SHOWN_BYTES));
        let shown = &long[..SHOWN_BYTES - 1];
        assert_eq!(text_of(long.as_bytes()), format!("{shown} … 20.0 KiB more"));
    }
}
