//! Tests of the command line through the real binary.

mod accidents;
mod config;
mod doctor;
mod extensions;
mod hints;
mod incomplete_backups;
mod kit;
mod leftovers;
mod lines;
mod live;
mod long_work;
mod matches;
mod mistakes;
mod newcomer;
mod operators;
mod ordinary;
mod producers;
mod reloads;
mod replaced;
mod servers;
mod service;
mod supervision;
mod terminal;
mod tools;
mod verbs;
mod working;
