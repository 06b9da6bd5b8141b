//! Appends: their encoding, their order, and their producers.

mod batch_equivalence;
mod batches;
mod claims;
mod content_encoding;
mod idempotency_keys;
mod json_fidelity;
mod live_appends;
mod live_batches;
mod lone_halves;
mod producers;
mod request_order;
mod size_limit;
