//! One grant as text: `append,close:orders/`.

use std::borrow::Cow;
use std::fmt;
use std::str::FromStr;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::{Permission, Permissions};

/// Characters that are escaped in names: separators of grants, and `*`, which marks a prefix.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'*').add(b',');

/// Permissions that are allowed on one name, or on all names with a prefix.
///
/// As text: actions with commas between them, or `*` for all but `admin`; a colon; the scope. A
/// scope that ends in `/` or `*` is a prefix, `*` alone is every name, and anything else is one
/// name. Percent-encoding is decoded, so `a%2A` is the name `a*`.
///
/// ```
/// use streamkeeper_auth::{Permission, AccessGrant};
///
/// let grant: AccessGrant = "read,append:orders/".parse()?;
/// assert!(grant.allows(Permission::Append, "orders/7"));
/// assert!(!grant.allows(Permission::Append, "orders"));
/// assert!(!grant.allows(Permission::Delete, "orders/7"));
/// # Ok::<(), streamkeeper_auth::InvalidGrant>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct AccessGrant {
    /// The allowed actions.
    pub actions: Permissions,
    /// The streams on which they are allowed.
    pub scope: Scope,
}

/// The streams of a grant.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Scope {
    /// The stream with exactly this name.
    Name(String),
    /// Every stream whose name starts with this prefix.
    Prefix(String),
}

/// Reason why a text is not a valid grant.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidGrant {
    /// The colon is missing, or one side of it is empty.
    #[error("`{}`: a grant is ACTIONS:NAME, such as read:chat/room1, append,close:orders/ or *:*", .0.escape_debug())]
    Form(String),
    /// Unknown action.
    #[error(
        "`{}` is no action: they are read, append, create, close, delete, fork, list, subscribe, admin, and * for all \
         but admin",
        .0.escape_debug()
    )]
    Permission(String),
    /// The percent-encoding of a name is not UTF-8.
    #[error("`{}`: the percent-encoded name is not UTF-8", .0.escape_debug())]
    Encoding(String),
}

impl AccessGrant {
    /// Whether the grant allows an action on a stream.
    pub fn allows(&self, action: Permission, name: &str) -> bool {
        self.actions.contain(action) && self.scope.contains(name)
    }

    /// Replaces `{sub}` in the name by the subject of a token. Its characters have no special
    /// meaning.
    ///
    /// Returns `None` if the grant would include streams of another subject: if `subject` is empty
    /// or has a slash, or if the grant is a prefix without a slash after `{sub}`.
    pub fn for_subject(&self, subject: &str) -> Option<Self> {
        self.fill(&[("sub", subject)])
    }

    /// Replaces each placeholder, such as `{org_id}`, by the text that `claim` returns for its name.
    ///
    /// Returns `None` if a claim is missing, in the cases of [`Self::for_subject`], and if two
    /// different placeholders have no slash between them.
    pub fn for_claims(&self, claim: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let (Scope::Name(text) | Scope::Prefix(text)) = &self.scope;
        let mut values = Vec::new();
        for (name, _) in text.split('{').skip(1).filter_map(|rest| rest.split_once('}')) {
            values.push((name, claim(name)?));
        }
        self.fill(&values)
    }

    /// Replaces the placeholders of these claims in one pass, so that a value is never searched for
    /// further placeholders. Different values never lead to grants with a common stream.
    fn fill(&self, values: &[(&str, impl AsRef<str>)]) -> Option<Self> {
        let (Scope::Name(text) | Scope::Prefix(text)) = &self.scope;
        let mut filled = String::new();
        let mut claim_of_segment = None;
        let mut rest = text.as_str();
        while let Some(character) = rest.chars().next() {
            let Some((claim, value, after)) = leading_placeholder(rest, values) else {
                if character == '/' {
                    claim_of_segment = None;
                }
                filled.push(character);
                rest = &rest[character.len_utf8()..];
                continue;
            };
            // With `{org}-{sub}`, the user `b-c` of `a` would be the user `c` of `a-b`.
            let shares_segment = claim_of_segment.is_some_and(|other| other != claim);
            if value.is_empty() || value.contains('/') || shares_segment {
                return None;
            }
            claim_of_segment = Some(claim);
            filled.push_str(value);
            rest = after;
        }
        let scope = match self.scope {
            Scope::Prefix(_) if claim_of_segment.is_some() => return None,
            Scope::Prefix(_) => Scope::Prefix(filled),
            Scope::Name(_) => Scope::Name(filled),
        };
        Some(Self { actions: self.actions, scope })
    }
}

/// If `text` begins with the placeholder of one of these claims, returns the claim's name, its value,
/// and the rest of the text.
fn leading_placeholder<'a>(
    text: &'a str,
    values: &'a [(&str, impl AsRef<str>)],
) -> Option<(&'a str, &'a str, &'a str)> {
    let (name, rest) = text.strip_prefix('{')?.split_once('}')?;
    let (_, value) = values.iter().find(|(claim, _)| *claim == name)?;
    Some((name, value.as_ref(), rest))
}

impl Scope {
    /// Whether the scope contains the stream with this name.
    pub fn contains(&self, name: &str) -> bool {
        match self {
            Self::Name(one) => one == name,
            Self::Prefix(prefix) => name.starts_with(prefix.as_str()),
        }
    }

    /// Whether the scope contains every name that starts with `prefix`.
    pub fn covers(&self, prefix: &str) -> bool {
        matches!(self, Self::Prefix(own) if prefix.starts_with(own.as_str()))
    }

    /// Whether the scope contains at least one possible name that starts with `prefix`.
    pub fn meets(&self, prefix: &str) -> bool {
        match self {
            Self::Name(name) => name.starts_with(prefix),
            Self::Prefix(own) => own.starts_with(prefix) || prefix.starts_with(own.as_str()),
        }
    }
}

impl FromStr for Scope {
    type Err = InvalidGrant;

    fn from_str(text: &str) -> Result<Self, InvalidGrant> {
        let decode = |text: &str| {
            let decoded = percent_decode_str(text).decode_utf8().map(Cow::into_owned);
            decoded.map_err(|_| InvalidGrant::Encoding(text.to_owned()))
        };
        if let Some(prefix) = text.strip_suffix('*') {
            return decode(prefix).map(Self::Prefix);
        }
        if text.ends_with('/') {
            decode(text).map(Self::Prefix)
        } else {
            decode(text).map(Self::Name)
        }
    }
}

impl FromStr for AccessGrant {
    type Err = InvalidGrant;

    fn from_str(text: &str) -> Result<Self, InvalidGrant> {
        let form = || InvalidGrant::Form(text.to_owned());
        let (actions, scope) = text.split_once(':').ok_or_else(form)?;
        if actions.is_empty() || scope.is_empty() || text.contains(char::is_whitespace) {
            return Err(form());
        }
        Ok(Self { actions: actions.parse()?, scope: scope.parse()? })
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Name(text) | Self::Prefix(text)) = self;
        let is_prefix = matches!(self, Self::Prefix(_));
        match (text.strip_suffix('/'), is_prefix) {
            (Some(_), true) => write!(formatter, "{}", utf8_percent_encode(text, ESCAPED)),
            (None, true) => write!(formatter, "{}*", utf8_percent_encode(text, ESCAPED)),
            // A name that ends in a slash would be parsed as a prefix.
            (Some(rest), false) => write!(formatter, "{}%2F", utf8_percent_encode(rest, ESCAPED)),
            (None, false) => write!(formatter, "{}", utf8_percent_encode(text, ESCAPED)),
        }
    }
}

impl fmt::Display for AccessGrant {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.actions, self.scope)
    }
}
