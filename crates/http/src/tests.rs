//! Tests the service in other programs, and under load that a real server rarely has.

mod backlog;
mod embedding;
mod erase;
mod login;
mod order;
mod outcomes;
mod pipes;
mod turns;
