//! Shared by the storms and the simulation: a storage with fault injection, a restart policy with
//! a log, and the checkers.

mod book;
mod fates;
mod fault_injector;
mod lane;

pub(crate) use book::{Book, DOOMED_RESTARTS};
pub(crate) use fates::Fate;
pub(crate) use fault_injector::{FaultConfig, FaultInjector};
pub(crate) use lane::Journal;
pub(crate) use streamkeeper_testkit_embedded::history::{Call, CallResult, Durable, Seen, check};

use std::sync::Once;

use streamkeeper::StreamName;

/// The prefix of every injected panic, which distinguishes it from a real one.
pub(crate) const INJECTED: &str = "injected";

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
