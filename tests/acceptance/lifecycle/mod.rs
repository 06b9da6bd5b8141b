//! The life cycle of a stream: forks, expiry, deletion, and the removal of old data.

mod clock_steps;
mod deleting;
mod expiry;
mod folded_tables;
mod fork_lifecycle;
mod fork_space;
mod forks;
mod incarnations;
mod retention;
mod trim;
