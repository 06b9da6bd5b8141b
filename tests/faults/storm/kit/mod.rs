//! Shared by the storms and the simulation: a script of storage faults, and a restart policy with
//! a log.

mod book;
mod fates;
mod fault_script;

pub(crate) use book::Book;
pub(crate) use fates::Fate;
pub(crate) use fault_script::{FaultConfig, FaultScript};
pub(crate) use streamkeeper_testkit_embedded::faulty::INJECTED;

use std::sync::Once;

use streamkeeper::StreamName;

/// Parses a name that is known to be valid.
pub(crate) fn name(text: &str) -> StreamName {
    StreamName::new(text).expect("a test's name is valid")
}

/// Prepares the process so that injected panics are not printed.
pub(crate) fn prepare() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let injected = info.to_string().contains(INJECTED);
            if !injected {
                print(info);
            }
        }));
    });
}
