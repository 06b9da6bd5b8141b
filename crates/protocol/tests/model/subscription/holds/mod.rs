//! Holds: single rules, and a fleet of workers behind an unreliable network.

mod backlog;
mod deferrals;
mod erasures;
mod fairness;
mod fleet;
mod rules;
mod server;
mod skips;
mod stored;
