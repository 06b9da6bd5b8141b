//! Tests of the command line through the real binary.

mod config;
mod doctor;
#[path = "../kit/mod.rs"]
mod kit;
mod live;
mod mistakes;
mod newcomer;
mod operators;
mod ordinary;
mod servers;
mod tools;
mod verbs;
