//! Offset tokens with the comparison that tests need.

use std::cmp::Ordering;
use std::fmt;
use std::ops::Deref;

/// An offset from a server, or one that a test [expects](crate::stream::offset). The latter has no
/// epoch, because only the server knows a stream's epoch; it equals the same position in any epoch.
#[derive(Clone)]
pub struct OffsetToken(String);

/// Returns the position in bytes that an offset token names.
pub fn position(token: &str) -> Option<u64> {
    token.split_once('_')?.1.parse().ok()
}

/// Returns the token of another position in the epoch of a token.
pub fn moved(token: &str, position: u64) -> String {
    format!("{}{position:016}", &token[..17])
}

impl From<&str> for OffsetToken {
    fn from(token: &str) -> Self {
        Self(token.to_owned())
    }
}

impl Deref for OffsetToken {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl AsRef<[u8]> for OffsetToken {
    fn as_ref(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl fmt::Display for OffsetToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for OffsetToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl PartialEq for OffsetToken {
    fn eq(&self, other: &Self) -> bool {
        let any = "0".repeat(16);
        let halves = |token: &Self| {
            token.split_once('_').map(|(epoch, at)| (epoch.to_owned(), at.to_owned()))
        };
        match (halves(self), halves(other)) {
            (Some((one, at)), Some((other, there))) => {
                at == there && (one == other || one == any || other == any)
            }
            _ => self.0 == other.0,
        }
    }
}

impl PartialOrd for OffsetToken {
    /// Compares like clients.
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        if self == other { Some(Ordering::Equal) } else { Some(self.0.cmp(&other.0)) }
    }
}
