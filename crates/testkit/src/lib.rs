//! The test kit: it starts servers, and sends requests to them. It depends on no crate of the
//! product, so the tests of every crate can use it.
//!
//! | to | use |
//! |---|---|
//! | start the binary | [`Server`], or [`shared::Shared`] for one that tests share |
//! | start other programs | [`NatsServers`], [`proxy::Proxy`], [`Receiver`] for webhooks |
//! | send signals to an example | [`program`] |
//! | open an example in Chromium, or with an `EventSource` | [`browser`] |
//! | use a stream or a subscription | [`Stream`], [`EventReader`], [`LiveBatch`], [`Subscription`] |
//! | send any bytes | [`Request`] and [`Connection`] |
//! | send to a server that may end | [`Client`] |
//! | wait | [`within`], [`eventually`], [`until`] |
//! | read the log of code in the same process | [`Log`] |
//! | find tools, seeds and ports, or skip a test | [`rig`] |
//!
//! `streamkeeper-testkit-embedded` and `streamkeeper-testkit-http` add what runs in the test's own
//! process.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "in a test, a failed expectation panics with its reason"
)]

pub mod binary;
pub mod browser;
pub mod client;
pub mod connection;
pub mod events;
mod holder;
pub mod link;
mod live_batch;
mod log;
mod platform;
pub mod program;
pub mod proxy;
pub mod reader;
pub mod receiver;
pub mod request;
pub mod response;
pub mod rig;
pub mod server;
pub mod shared;
pub mod stream;
pub mod subscription;
pub mod task;
#[cfg(feature = "tls")]
pub mod tls;
pub mod token;
pub mod waiting;

pub use client::Client;
pub use connection::Connection;
pub use events::{Control, Event, EventReader};
pub use holder::Holder;
pub use live_batch::LiveBatch;
pub use log::Log;
pub use receiver::Receiver;
pub use request::Request;
pub use response::Response;
pub use rig::nats::NatsServers;
pub use rig::seed;
pub use server::Server;
pub use stream::Stream;
pub use subscription::Subscription;
pub use task::spawn;
pub use token::OffsetToken;
pub use waiting::{DEADLINE, eventually, until, within};
