//! [`SimEnv`], an in-memory disk that fails like a real one, controlled by a seed.
//!
//! Mutating calls are counted, so that a test can cut the power at each of them. A power loss
//! leaves:
//!
//! - Of a file: its synced content. Each 512-byte sector written since the sync independently has
//!   one of its states since then, so writes are kept, lost, torn and reordered. The length is one
//!   of those since the sync, or any on the way of an append. A truncation by `set_len` survives
//!   together with the length.
//! - Of a directory: its synced names, and a prefix of the changes since then. A rename is atomic.
//!   A removed file may reappear. Syncing a file does not make its name durable.
//!
//! The simulation never tears a sector, returns bytes of another file, loses synced data (except by
//! [`SimEnv::flip_bit`]), or loses a directory, because `create_dir_all` of [`RealEnv`] syncs the
//! parent.
//!
//! The same seed and the same calls in the same order produce the same bytes. The order of calls
//! from several threads is not controlled.
//!
//! [`RealEnv`]: crate::env::RealEnv

mod content;
#[cfg(test)]
mod contract;
mod disk;
mod extents;
mod fault;
mod file;
mod machine;
mod rng;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_crash;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use self::content::Content;
use self::fault::Fault;
pub use self::fault::Syscall;
use self::file::{SimFile, SimLock};
use self::machine::{Machine, OtherProcess, Process};
#[cfg(test)]
pub(crate) use self::rng::Rng;
use crate::env::{Directory, DiskSpace, Env, File, LockGuard};
use crate::files::crc32c;

/// A simulated disk. Clones share it.
#[derive(Debug, Clone)]
pub struct SimEnv {
    machine: Arc<Mutex<Machine>>,
    /// The process that uses this handle; `None` means the current one.
    process: Option<Process>,
}

impl SimEnv {
    /// Creates an empty disk with the directory `/` and the working directory.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { machine: Arc::new(Mutex::new(Machine::new(seed))), process: None }
    }

    /// A handle for the current process only. After [`SimEnv::crash`] or [`SimEnv::restart`], every
    /// call of [`Env`] on it fails. Use it for code that may leave threads behind.
    #[must_use]
    pub fn process(&self) -> Self {
        let process = Some(self.machine.lock().process);
        Self { machine: Arc::clone(&self.machine), process }
    }

    /// Cuts the power and restores it. Data that was not durable is kept, lost or torn, depending
    /// on the seed. Open files fail from now on, locks are released, and a pending crash point is
    /// cleared. Faults stay.
    pub fn crash(&self) {
        self.machine.lock().crash();
    }

    /// Ends only the process, like SIGKILL. Works like [`SimEnv::crash`], but all written data
    /// stays, durable or not.
    pub fn restart(&self) {
        self.machine.lock().restart();
    }

    /// Cuts the power in the `nth` mutating call from now: 1 is the next one, 0 disables it. That
    /// call is done partly, completely or not at all. It fails with "simulated power loss", as does
    /// every later call, until [`SimEnv::crash`], or [`SimEnv::restart`] to treat it as a SIGKILL
    /// instead.
    pub fn crash_at(&self, nth: u64) {
        self.machine.lock().crash_in = nth;
    }

    /// Whether the power is off after [`SimEnv::crash_at`].
    #[must_use]
    pub fn is_down(&self) -> bool {
        self.machine.lock().down
    }

    /// Number of mutating calls, including failed ones: create, write, sync, set_len, rename,
    /// remove and sync_dir; also create_dir_all and lock if they created something.
    #[must_use]
    pub fn syscalls(&self) -> u64 {
        self.machine.lock().syscalls
    }

    /// Number of bytes that were read from files.
    #[must_use]
    pub fn bytes_read(&self) -> u64 {
        self.machine.lock().bytes_read
    }

    /// Total duration of all calls of [`Env::pause`].
    #[must_use]
    pub fn paused(&self) -> Duration {
        self.machine.lock().paused
    }

    /// Limits the total size of all files in bytes; `None` removes the limit. A write beyond it
    /// writes the part that fits and fails with [`ErrorKind::StorageFull`]. Holes take no space, so
    /// `set_len` reserves none; neither does overwriting. The space of a removed file is released
    /// when its last handle is closed.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.machine.lock().disk.capacity = bytes;
    }

    /// Sets the size that the disk reports, in bytes. A smaller capacity then means that other
    /// programs have taken the rest.
    pub fn set_size(&self, bytes: u64) {
        self.machine.lock().size = Some(bytes);
    }

    /// Starts another process that takes space from the capacity as it becomes free, until it has
    /// `bytes`. It runs before one of `one_in` calls, at random. 0 bytes ends it.
    pub fn start_other_process(&self, bytes: u64, one_in: u64) {
        self.machine.lock().other = OtherProcess { wanted: bytes, one_in };
    }

    /// Total size of all files in bytes.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.machine.lock().disk.used()
    }

    /// The bytes of this process's memory that the contents of the files take.
    #[must_use]
    pub fn memory(&self) -> usize {
        self.machine.lock().disk.memory()
    }

    /// Makes the `nth` call of this kind fail with an I/O error of kind `Other`; 1 is the next one.
    ///
    /// A failed write is done partly. After a failed sync, data that was not durable may be
    /// dropped, although later syncs succeed, and reads may return the new or the old data. A
    /// failed sync_dir is done or not. All other failed calls do nothing.
    pub fn fail(&self, call: Syscall, nth: u64) {
        self.fail_on(call, "", nth, ErrorKind::Other);
    }

    /// Like [`SimEnv::fail`], but counts only calls on a path that contains `part`, and fails with
    /// an error of `kind`. Several faults can be pending.
    pub fn fail_on(&self, call: Syscall, part: &str, nth: u64, kind: ErrorKind) {
        self.machine.lock().faults.script(call, part, nth, Fault::Kind(kind));
    }

    /// Like [`SimEnv::fail_on`], with an operating system error that has no [`ErrorKind`].
    pub fn fail_with(&self, call: Syscall, part: &str, nth: u64, code: i32) {
        self.machine.lock().faults.script(call, part, nth, Fault::Code(code));
    }

    /// Makes one of `one_in` calls of this kind fail at random, like [`SimEnv::fail`]; 1 fails all
    /// of them, 0 none.
    pub fn set_rate(&self, call: Syscall, one_in: u64) {
        self.machine.lock().faults.set_rate(call, one_in);
    }

    /// Makes one of `one_in` writes short at random: at least one byte, but not all; 0 disables it.
    pub fn set_short_writes(&self, one_in: u64) {
        self.machine.lock().faults.set_short_writes(one_in);
    }

    /// Removes all pending and random faults. The capacity stays.
    pub fn clear_faults(&self) {
        self.machine.lock().faults.clear();
    }

    /// Simulates bit rot: flips a bit of the byte at an offset, on the disk and in the cache. Fails
    /// with `NotFound` if the file does not exist, and with `UnexpectedEof` if it is too short.
    pub fn flip_bit(&self, path: &Path, offset: u64) -> io::Result<()> {
        let mut machine = self.machine.lock();
        let bit = machine.rng.below(8) as u8;
        let id = machine.disk.find(path)?;
        let flipped = machine.disk.content_mut(id)?.flip(offset, bit);
        flipped.ok_or_else(|| ErrorKind::UnexpectedEof.into())
    }

    /// Calls [`SimEnv::flip_bit`] at a random offset, and returns the offset.
    pub fn rot(&self, path: &Path) -> io::Result<u64> {
        let offset = {
            let mut machine = self.machine.lock();
            let id = machine.disk.find(path)?;
            let length = machine.disk.content(id)?.cached().len();
            machine.rng.below(length as u64)
        };
        self.flip_bit(path, offset)?;
        Ok(offset)
    }

    /// The names of all files, sorted. Like the following functions, this returns the state that
    /// processes see, but meets no fault, is not counted, and works without power.
    #[must_use]
    pub fn paths(&self) -> Vec<PathBuf> {
        self.machine.lock().disk.files().map(|(path, _)| path.to_path_buf()).collect()
    }

    /// The content of all files by name.
    #[must_use]
    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let owned =
            |(path, content): (&Path, &Content)| (path.to_path_buf(), content.cached().to_vec());
        self.machine.lock().disk.files().map(owned).collect()
    }

    /// The content of a file.
    pub fn read_file(&self, path: &Path) -> io::Result<Vec<u8>> {
        let machine = self.machine.lock();
        let id = machine.disk.find(path)?;
        Ok(machine.disk.content(id)?.cached().to_vec())
    }

    /// Creates or replaces a file, together with its parent directories. The file and the names in
    /// its directory are durable.
    pub fn write_file(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        self.machine.lock().disk.put(path, bytes.to_vec())
    }

    /// Describes the disk and its latest calls, for the message of a failing test. Prints one line
    /// per file with its length, the CRC-32C of its bytes, and its durable part.
    #[must_use]
    pub fn dump(&self) -> String {
        let machine = self.machine.lock();
        let mut text = format!(
            "process {}, {} mutating calls, power {}\n",
            machine.process,
            machine.syscalls,
            if machine.down { "gone" } else { "on" }
        );
        for (path, content) in machine.disk.files() {
            let cached = content.cached();
            let synced = content.synced();
            // Writing to a string cannot fail.
            let _ = writeln!(
                text,
                "{}: {} bytes, crc32c {:08x}; durable {} bytes, crc32c {:08x}; {} changes pending",
                path.display(),
                cached.len(),
                crc32c::of(cached),
                synced.len(),
                crc32c::of(synced),
                content.pending()
            );
        }
        for (number, call, path) in &machine.recent {
            let _ = writeln!(text, "call {number}: {call:?} {path:?}");
        }
        text
    }
}

impl Env for SimEnv {
    fn create_dir_all(&self, path: &Path) -> io::Result<()> {
        let mut machine = self.machine.lock();
        if machine.disk.has_dir(path) {
            return machine.inspect(self.process, Syscall::CreateDir, path, |_| Ok(()));
        }
        machine.change(self.process, Syscall::CreateDir, path, |disk| disk.create_dir_all(path))
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut machine = self.machine.lock();
        let id = machine.change(self.process, Syscall::Create, path, |disk| disk.create(path))?;
        Ok(Arc::new(SimFile::open(&self.machine, &mut machine, id)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let mut machine = self.machine.lock();
        let id = machine.inspect(self.process, Syscall::Open, path, |disk| disk.find(path))?;
        Ok(Arc::new(SimFile::open(&self.machine, &mut machine, id)))
    }

    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        self.machine.lock().inspect(self.process, Syscall::List, path, |disk| disk.list(path))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let both = PathBuf::from(format!("{}\n{}", from.display(), to.display()));
        self.machine
            .lock()
            .change(self.process, Syscall::Rename, &both, |disk| disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.machine.lock().change(self.process, Syscall::Remove, path, |disk| disk.remove(path))
    }

    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        self.machine.lock().change(self.process, Syscall::SyncDir, path, |disk| disk.sync_dir(path))
    }

    fn open_dir(&self, path: &Path) -> io::Result<Arc<dyn Directory>> {
        Ok(Arc::new(SimDirectory { env: self.clone(), path: path.to_path_buf() }))
    }

    fn space(&self, _: &Path) -> Option<DiskSpace> {
        let machine = self.machine.lock();
        let capacity = machine.disk.capacity.or(machine.size)?;
        let free = capacity.saturating_sub(machine.disk.used());
        Some(DiskSpace { size: machine.size.unwrap_or(capacity), free })
    }

    /// Depends on the seed, so that a run can be repeated.
    fn draw(&self) -> u64 {
        self.machine.lock().rng.below(u64::MAX)
    }

    /// Returns immediately; see [`SimEnv::paused`].
    fn pause(&self, duration: Duration) {
        self.machine.lock().paused += duration;
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn LockGuard>> {
        let mut machine = self.machine.lock();
        let id = if machine.disk.has_file(path) || machine.disk.has_dir(path) {
            machine.inspect(self.process, Syscall::Lock, path, |disk| disk.find(path))?
        } else {
            machine.change(self.process, Syscall::Lock, path, |disk| disk.create(path))?
        };
        if !machine.disk.take_lock(id) {
            return Err(ErrorKind::WouldBlock.into());
        }
        Ok(Box::new(SimLock::new(SimFile::open(&self.machine, &mut machine, id))))
    }
}

/// An open directory of the simulated disk.
#[derive(Debug)]
struct SimDirectory {
    env: SimEnv,
    path: PathBuf,
}

impl Directory for SimDirectory {
    fn sync(&self) -> io::Result<()> {
        self.env.sync_dir(&self.path)
    }
}
