//! Scenarios: the kinds of load under which servers are measured.

mod answers;
mod append;
mod attack;
mod bursts;
mod connections;
mod create;
mod entries;
mod fan_out;
mod full;
mod get;
mod history;
mod idle_memory;
mod kind;
mod list;
mod memory;
mod mixed;
mod reload;
mod replay;
mod retention;
pub(crate) mod round_trip;
mod seek;
mod settings;
pub(crate) mod setup;
mod subscriptions;
mod table;
mod tokens;
mod writers;

pub(crate) use self::kind::Scenario;
pub(crate) use self::list::ALL;
pub(crate) use self::settings::Settings;

/// Returns the names of all scenarios.
pub(crate) fn names() -> Vec<&'static str> {
    ALL.iter().map(|scenario| scenario.name).collect()
}
