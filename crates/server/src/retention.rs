//! The server's part of retention. The stream system removes data; these modules keep a mistake of
//! the operator from removing too much, and report what the rules do.
//!
//! | module | job |
//! |---|---|
//! | `protection` | keeps the data of a rule that was lost by accident |
//! | `clock` | notices steps of the machine's clock while the server is down |
//! | `queries` | answers the questions of operators about rules |
//! | `setting_checks` | warns of rules, quotas and restart policies that do not fit the streams |

pub(crate) mod clock;
pub mod protection;
pub(crate) mod queries;
pub(crate) mod setting_checks;
