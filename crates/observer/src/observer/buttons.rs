//! The buttons of a page, which it offers only to a visitor who can use them.

use http::request::Parts;
use maud::{Html, html};

use super::ObserverState;

/// The hint for an operator whose credential is a cookie or a signed URL.
const SIGN_IN_ONLY_READS: &str = "Your sign-in can only read. To make changes, use the command \
    line, or a proxy that adds the header Authorization.";

/// The changes that the visitor of a page can make.
pub(super) enum Buttons<'a> {
    /// All of them. Each form carries the token.
    Offered { token: &'a str },
    /// None. The hint says how to get them, and may be empty.
    Withheld { hint: String },
}

impl<'a> Buttons<'a> {
    pub(super) fn of(state: &'a ObserverState, page: &Parts) -> Self {
        if !state.acts {
            Self::Withheld { hint: state.source.read_only_hint().unwrap_or_default() }
        } else if state.gate.admits_forms(page) {
            Self::Offered { token: &state.token }
        } else {
            Self::Withheld { hint: SIGN_IN_ONLY_READS.to_owned() }
        }
    }

    /// Explains why the page has no buttons; empty if it has them.
    pub(super) fn hint(&self) -> &str {
        match self {
            Self::Offered { .. } => "",
            Self::Withheld { hint } => hint,
        }
    }

    /// Renders a button for a change, with a confirmation; nothing if buttons are withheld.
    pub(super) fn render(
        &self,
        root: &str,
        act: &str,
        name: &str,
        label: &str,
        question: &str,
    ) -> Html {
        self.with_fields(root, act, &[("name", name)], label, question)
    }

    /// Like [`render`](Self::render), for a change with several fields.
    pub(super) fn with_fields(
        &self,
        root: &str,
        act: &str,
        fields: &[(&str, &str)],
        label: &str,
        question: &str,
    ) -> Html {
        let controls = html! {
            p { (question) }
            button.danger type="submit" { (label) }
            " " button.cancel type="button" { "Cancel" }
        };
        html! {
            @if let Self::Offered { .. } = self {
                // A refresh keeps a confirmation open only while it means the same change.
                details.confirm id={ "act-" (act) @for (_, value) in fields { "-" (value) } } {
                    summary.danger[act == "delete"] { (label) }
                    (self.form(root, act, fields, controls))
                }
            }
        }
    }

    /// Renders the form that sends a change; nothing if buttons are withheld.
    pub(super) fn form(
        &self,
        root: &str,
        act: &str,
        fields: &[(&str, &str)],
        controls: Html,
    ) -> Html {
        html! {
            @if let Self::Offered { token } = self {
                form action={ (root) "act" } method="post" {
                    input type="hidden" name="token" value=(token);
                    input type="hidden" name="act" value=(act);
                    @for (name, value) in fields { input type="hidden" name=(name) value=(value); }
                    (controls)
                }
            }
        }
    }
}
