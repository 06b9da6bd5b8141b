//! Replaces a filed segment by a stub, after the follower has copied it to object storage.

use std::io::{self, ErrorKind};
use std::mem;
use std::path::Path;

use super::{FiledFile, JournalFollower};
use crate::files::filed::Cover;

impl JournalFollower {
    /// Renames a durable [stub](crate::env::STUB_MAGIC) over a filed segment, and makes reads use
    /// it. Reads that have begun keep the previous file. If the log no longer has the segment, the
    /// stub is removed. Blocks on the disk.
    ///
    /// The rename need not be durable: the log is complete with either file.
    ///
    /// # Errors
    ///
    /// The disk fails, or the [`Env`](crate::env::Env) of the log does not open stubs. Reads still
    /// use the previous file then.
    pub fn replace_by_stub(&self, filed: &FiledFile, stub: &Path) -> io::Result<()> {
        let engine = &self.engine;
        let cover = Cover { first: filed.first, last: filed.last, generation: filed.generation };
        let path = cover.path(&engine.filed_dir);
        engine.env.rename(stub, &path)?;
        let replace = || {
            let file = engine.env.open(&path)?;
            if file.offloaded().is_none() {
                return Err(io::Error::other("the log was opened without access to its archive"));
            }
            let mut all = engine.filed.write();
            let previous = all.get_mut(&cover).map(|of| mem::replace(&mut of.reader.file, file));
            // Closing the previous file frees its blocks, which takes time.
            drop(all);
            match previous {
                Some(_) => Ok(()),
                // After a crash, the next opening removes it.
                None => engine.env.remove(&path),
            }
        };
        match replace() {
            // A merge has removed it.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            replaced => replaced,
        }
    }
}
