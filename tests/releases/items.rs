//! Public Rust items of the release 749bce9, in functions that are compiled and never run: the
//! compiler reports removed items.
//!
//! Literals end with `..Default::default()` where they can, so that structs may get new fields.
//! Enums that callers can match completely are matched completely, so they get no new variants.
//! Futures stay `Send`, so that programs can spawn them.

/// Checks that a type implements traits.
macro_rules! implements {
    ($type:ty: $($traits:tt)+) => {{
        #[allow(unused_imports, reason = "not every type has all of them")]
        use std::{error::Error, fmt::{Debug, Display}, future::Future, hash::Hash};
        fn check<T: $($traits)+>() {}
        check::<$type>();
    }};
}
use implements;

/// A value of any type, for code that never runs.
fn any<T>() -> T {
    unreachable!("this code is only compiled")
}

#[rustfmt::skip]
mod auth;
#[rustfmt::skip]
mod client;
#[rustfmt::skip]
mod cluster;
#[rustfmt::skip]
mod http;
#[rustfmt::skip]
mod protocol;
#[rustfmt::skip]
mod server;
#[rustfmt::skip]
mod storage;
#[rustfmt::skip]
mod storage_jetstream;
#[rustfmt::skip]
mod storage_log;
#[rustfmt::skip]
mod storage_memory;
#[rustfmt::skip]
mod streamkeeper;
#[rustfmt::skip]
mod supervisor;
#[rustfmt::skip]
mod webhook;
