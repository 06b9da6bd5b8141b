//! The file `USED-MILLIS`: the time up to which streams were used while commits failed.
//!
//! The file is empty, and the time is in its name, so it needs no block of a full disk.

use std::io;
use std::path::Path;

use streamkeeper_protocol::Timestamp;

use crate::env::Env;

const PREFIX: &str = "USED-";

/// Returns the time of a directory, if it has one.
pub(crate) fn read(env: &dyn Env, dir: &Path) -> io::Result<Option<Timestamp>> {
    Ok(env.list(dir)?.iter().filter_map(|name| time_of(name)).max())
}

/// Replaces or removes the time of a directory, durably.
pub(crate) fn write(env: &dyn Env, dir: &Path, time: Option<Timestamp>) -> io::Result<()> {
    let mut outdated = env.list(dir)?;
    outdated.retain(|name| time_of(name).is_some());
    if let Some(time) = time {
        let name = format!("{PREFIX}{}", time.as_millis());
        match outdated.pop() {
            Some(old) if old == name => {}
            Some(old) => env.rename(&dir.join(old), &dir.join(&name))?,
            None => drop(env.create(&dir.join(&name))?),
        }
        outdated.retain(|old| *old != name);
    }
    for name in outdated {
        env.remove(&dir.join(name))?;
    }
    env.sync_dir(dir)
}

fn time_of(name: &str) -> Option<Timestamp> {
    name.strip_prefix(PREFIX)?.parse().ok().map(Timestamp::from_millis)
}
