//! Server-Sent Events: reads the events of a connection, and makes batches of them. The parser and
//! the batches are pure.

mod batches;
mod events;
mod parser;

pub(crate) use batches::Batches;
pub use events::Events;
pub(crate) use events::Silence;
pub(crate) use parser::Event;
