//! The rule for prefixes that remove data, grant access or select a setting.

use std::fmt;
use std::str::FromStr;

/// The beginning of stream names, written so that it cannot reach a neighbour by accident.
///
/// `users/1/` matches the names below it. `users/1*` matches all names that begin with `users/1`,
/// such as `users/12`, and `*` matches every name. `users/1` is refused, because it could mean
/// either.
///
/// ```
/// use streamkeeper_protocol::Prefix;
///
/// assert_eq!(Prefix::new("users/1/")?.as_str(), "users/1/");
/// assert_eq!(Prefix::new("users/1*")?.as_str(), "users/1");
/// assert!(Prefix::new("users/1").is_err());
/// # Ok::<(), streamkeeper_protocol::InvalidPrefix>(())
/// ```
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Prefix(String);

/// The reason why a text is not a [`Prefix`]. Each variant contains that text.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidPrefix {
    /// The text ends with neither `/` nor `*`.
    #[error("{}", boundary_advice(.0))]
    NoBoundary(String),
    /// The text has a `*` before its end, where it would match only itself.
    #[error("the prefix `{}` has a `*` before its end, which is no wildcard", .0.escape_debug())]
    Wildcard(String),
    /// The text of a [folder](Prefix::folder) does not end with `/`.
    #[error("the prefix `{}` must end with `/`, or it also matches longer names", .0.escape_debug())]
    NoFolder(String),
}

fn boundary_advice(written: &str) -> String {
    if written.is_empty() {
        return "the prefix is empty: write `*` for all names".to_owned();
    }
    let text = written.escape_debug();
    format!(
        "the prefix `{text}` must end with `/` or `*`: write `{text}/` for the names below it, or \
         `{text}*` for all names that begin with this text"
    )
}

impl Prefix {
    /// Checks a prefix as a user has written it.
    ///
    /// # Errors
    ///
    /// The text ends with neither `/` nor `*`, or has a `*` before its end.
    pub fn new(written: &str) -> Result<Self, InvalidPrefix> {
        let plain = written.trim_suffix('*');
        if plain.contains('*') {
            Err(InvalidPrefix::Wildcard(written.to_owned()))
        } else if written.ends_with(['/', '*']) {
            Ok(Self(plain.to_owned()))
        } else {
            Err(InvalidPrefix::NoBoundary(written.to_owned()))
        }
    }

    /// Checks a prefix that contains an id, such as that of a user. A `*` is an ordinary character
    /// here, so that no id can widen the prefix.
    ///
    /// # Errors
    ///
    /// The text does not end with `/`.
    pub fn folder(written: &str) -> Result<Self, InvalidPrefix> {
        if written.ends_with('/') {
            Ok(Self(written.to_owned()))
        } else {
            Err(InvalidPrefix::NoFolder(written.to_owned()))
        }
    }

    /// Restores a prefix from its [plain text](Self::as_str), without a check.
    pub fn from_plain(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text that the matching names begin with; empty for all names.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Like [`as_str`](Self::as_str), as an owned value.
    pub fn into_string(self) -> String {
        self.0
    }
}

impl FromStr for Prefix {
    type Err = InvalidPrefix;

    fn from_str(written: &str) -> Result<Self, InvalidPrefix> {
        Self::new(written)
    }
}

impl fmt::Display for Prefix {
    /// Writes the prefix as a user would: with its `/` or `*`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let star = if self.0.ends_with('/') { "" } else { "*" };
        write!(f, "{}{star}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_ends_with_a_slash_or_a_star() {
        for (written, plain, shown) in
            [("a/", "a/", "a/"), ("a/*", "a/", "a/"), ("a*", "a", "a*"), ("*", "", "*")]
        {
            let prefix = Prefix::new(written).unwrap();
            assert_eq!((prefix.as_str(), prefix.to_string().as_str()), (plain, shown));
        }
    }

    #[test]
    fn a_refusal_says_what_to_write() {
        for (written, advice) in [
            ("users/1", "write `users/1/` for the names below it, or `users/1*` for all names"),
            ("", "write `*` for all names"),
            ("users/*/cart/", "no wildcard"),
            ("users/**", "no wildcard"),
            ("a\nb", "`a\\nb`"),
        ] {
            let message = Prefix::new(written).unwrap_err().to_string();
            assert!(message.contains(advice), "{message}");
        }
    }

    #[test]
    fn a_star_in_an_id_does_not_widen_its_folder() {
        assert_eq!(Prefix::folder("1*/").unwrap().as_str(), "1*/");
        for written in ["1*", "*", "1", ""] {
            assert_eq!(Prefix::folder(written), Err(InvalidPrefix::NoFolder(written.to_owned())));
        }
    }
}
