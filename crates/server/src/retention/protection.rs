//! Keeps an accident of the configuration from deleting data.
//!
//! A retention rule may keep data: it suspends the streams' own limits, or exempts them from a rule
//! with a shorter prefix. If such a rule is missing, the data is removed within seconds. So the
//! server remembers its rules. A rule that vanishes becomes a *protection*, which keeps its data
//! until the server has run for another day.
//!
//! ```text
//! memory   the remembered rules, and the decision which of them are lost. Pure
//! guard    applies that decision at a start and a reload, stores it, and ends protections
//! outlook  reports what the end of each protection will remove
//! ```
//!
//! # Invariants
//!
//! * A protection only keeps data. It removes nothing that the configured rules would keep.
//! * While the remembered rules cannot be read, any of them may be lost, so nothing is removed.
//! * No change of the rules waits for the storage, so a rule can free a full disk. The server
//!   warns until the change is stored.

mod guard;
mod memory;
mod outlook;

pub use self::guard::RuleGuard;
pub use self::memory::Lost;
pub(crate) use self::outlook::Protections;
pub use crate::config::sources::RuleOrigin;
