//! The machine, as all tests use it: tools, settings, ports and signals.

mod ports;
mod settings;
mod signals;
mod tools;

pub use self::ports::{address, port};
pub use self::settings::{is_long, seed, seeds, setting};
pub use self::signals::{Signal, signal};
pub use self::tools::{Tool, require, skip};
