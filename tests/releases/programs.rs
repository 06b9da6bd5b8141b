//! The example programs of the releases, without their tests: they compile, and those that end by
//! themselves run.
//!
//! ccd8d3b9 added `client`, `consumer`, `quarantine`, `resume` and `serve`. Its other programs make
//! the same calls as those of 749bce9. 5781d377 added `authorizer` and `supervised`, and 420b0f1f
//! added `answers`. 5c7900de added `actor`, `backups` and `own_login`. f53fb4e5 added `ledger`, and
//! 27d23579 added `broadcast`.
//!
//! `through_failures` contains programs for 5c7900de that depend on what happens after an error.
#![allow(dead_code, reason = "programs that serve until they are stopped are only compiled")]
#![allow(clippy::match_bool, reason = "the programs stay as they were released")]

mod actor;
mod answers;
mod authorizer;
mod backups;
mod broadcast;
mod client;
mod consumer;
mod custom_restart_policy;
mod custom_storage;
mod embed;
mod embed_in_axum;
mod embed_in_cluster;
mod job_progress;
mod ledger;
mod live_page;
mod own_login;
mod pipeline;
mod quarantine;
mod resume;
mod serve;
mod simple_demo;
mod supervised;
mod through_failures;
mod worker;

#[test]
fn programs_of_the_release_run() {
    actor::main().expect("actor");
    backups::main().expect("backups");
    custom_restart_policy::main().expect("custom_restart_policy");
    custom_storage::main().expect("custom_storage");
    embed::main().expect("embed");
    embed_in_axum::main().expect("embed_in_axum");
    quarantine::main().expect("quarantine");
    resume::main().expect("resume");
    simple_demo::main().expect("simple_demo");
}
