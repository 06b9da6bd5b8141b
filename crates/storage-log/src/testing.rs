//! Tests of the whole log, and the simulated disk and fixtures that other tests use. The feature
//! `simulation` gives the disk to the simulation of the whole server.

#[cfg(test)]
pub(crate) mod fixture;
#[cfg(test)]
pub(crate) mod large_states;
#[cfg(test)]
mod random_damage;
pub(crate) mod sim;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod versions;

#[cfg(test)]
pub(crate) use self::sim::SimEnv;

/// A test damages or interrupts every seventh of its places, unless `STREAMKEEPER_SIM_STRIDE` sets
/// another distance.
#[cfg(test)]
pub(crate) fn stride() -> usize {
    streamkeeper_testkit::rig::setting("STREAMKEEPER_SIM_STRIDE").unwrap_or(7)
}
