//! Tests of the whole log, and the simulated disk and fixtures that other tests use.

pub(crate) mod fixture;
pub(crate) mod large_states;
mod random_damage;
pub(crate) mod sim;
mod simulation;
mod versions;

pub(crate) use self::sim::SimEnv;

/// The number in an environment variable.
pub(crate) fn from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// A test damages or interrupts every seventh of its places, unless `STREAMKEEPER_SIM_STRIDE` sets
/// another distance.
pub(crate) fn stride() -> usize {
    from_env("STREAMKEEPER_SIM_STRIDE").map_or(7, |stride| stride as usize)
}
