//! Compares the rules of streams with a naive model.

#![expect(clippy::unwrap_used, reason = "a test panics")]

mod command;
mod errors;
mod lineage;
mod naive;
mod random;
mod real;
mod retention;
mod subscription;
mod words;
