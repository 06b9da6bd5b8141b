//! Damage to the files in which a NATS server stores a stream.

use std::path::PathBuf;
use std::{fs, io, thread};

use super::{NatsServers, POLL, START_TIMEOUT};

/// A kind of damage to one file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    /// It loses its end.
    Truncated,
    /// It is removed.
    Missing,
    /// One of its bits changes.
    FlippedBit,
}

impl Damage {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Truncated, Self::Missing, Self::FlippedBit];
}

impl NatsServers {
    /// Damages a file of a stream on a server that does not run. The number `chance` selects the
    /// file and the place. Returns a description.
    ///
    /// # Errors
    ///
    /// The server has no data of the stream, or the file cannot be changed.
    pub fn damage(&self, at: usize, stream: &str, kind: Damage, chance: u64) -> io::Result<String> {
        let dir = self.store_dir(at).join(format!("jetstream/$G/streams/{stream}/msgs"));
        let has_messages = |file: &PathBuf| {
            file.extension().is_some_and(|extension| extension == "blk")
                && file.metadata().is_ok_and(|metadata| metadata.len() > 0)
        };
        let files = fs::read_dir(&dir)?.flatten().map(|entry| entry.path());
        let mut files: Vec<PathBuf> = files.filter(has_messages).collect();
        files.sort_unstable();
        let file = chance.checked_rem(files.len() as u64).map(|at| &files[at as usize]);
        let file = file.ok_or_else(|| io::Error::other(format!("{} is empty", dir.display())))?;
        let mut bytes = fs::read(file)?;
        let length = bytes.len();
        let place = (chance >> 16) as usize % length;
        match kind {
            Damage::Truncated => fs::write(file, &bytes[..place])?,
            Damage::Missing => fs::remove_file(file)?,
            Damage::FlippedBit => {
                bytes[place] ^= 1 << ((chance >> 8) % 8);
                fs::write(file, bytes)?;
            }
        }
        Ok(format!("{kind:?} at byte {place} of {length} in {}", file.display()))
    }

    /// Stops a server, removes its data, and waits until it has copied that of the others.
    ///
    /// # Errors
    ///
    /// It is not healthy again after 30 s.
    pub fn empty(&mut self, at: usize) -> io::Result<()> {
        self.stop(at)?;
        fs::remove_dir_all(self.store_dir(at))?;
        self.restart(at)?;
        self.wait(at)
    }

    /// Makes a server the leader of a stream, whatever the state of its files.
    ///
    /// # Errors
    ///
    /// It does not lead after 30 s.
    pub fn make_leader(&self, stream: &str, at: usize) -> io::Result<()> {
        let pause = 4 * POLL;
        for _ in 0..START_TIMEOUT.as_millis() / pause.as_millis() {
            if self.leader(stream) == Some(at) {
                return Ok(());
            }
            let placement = format!(r#"{{"placement":{{"preferred":"n{at}"}}}}"#);
            // This fails while there is no leader, or the server is not current.
            let _ =
                self.request(at, &format!("$JS.API.STREAM.LEADER.STEPDOWN.{stream}"), &placement);
            thread::sleep(pause);
        }
        Err(io::Error::other(format!("n{at} does not lead {stream}")))
    }
}
