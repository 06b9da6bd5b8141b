//! Keeps the manifest up to date: the files of the log, and the files already known to be missing.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;

use crate::engine::{CompactedSegment, CurrentSegment, Engine};
use crate::env::Env;
use crate::files::compacted::Cover;
use crate::files::manifest::{MANIFEST, Manifest, StoredManifest};

/// The content of the manifest.
pub(crate) struct Listing {
    written: Mutex<Option<Manifest>>,
    /// Files that were already missing when the log was opened. They stay listed, so that they are
    /// reported until a repair.
    missing: Manifest,
}

pub(crate) fn read(env: &dyn Env, dir: &Path) -> io::Result<StoredManifest> {
    Manifest::read(env, dir)
}

impl Listing {
    /// Creates the listing of a log that is being opened, from its manifest and the existing
    /// segments.
    pub(crate) fn new(
        listed: StoredManifest,
        journals: &[u64],
        compacted: &BTreeMap<Cover, CompactedSegment>,
    ) -> Self {
        let there = Manifest {
            journals: journals.iter().map(|number| (*number, None)).collect(),
            compacted: compacted.keys().copied().collect(),
        };
        let (missing, written) = match listed {
            StoredManifest::Intact(listed) => (listed.missing(&there), Some(listed)),
            StoredManifest::Missing | StoredManifest::Damaged => (Manifest::default(), None),
        };
        Self { written: Mutex::new(written), missing }
    }

    /// The entry of a journal segment at the time when the log was opened; it may include the
    /// length.
    pub(crate) fn journal(&self, number: u64) -> Option<Option<u64>> {
        self.written.lock().as_ref()?.journals.get(&number).copied()
    }

    /// The missing files, relative to the directory of the log.
    pub(crate) fn missing(&self) -> Vec<PathBuf> {
        self.missing.paths().collect()
    }
}

impl Engine {
    /// Whether a compacted segment that covers this range would hide that a file is missing.
    pub(crate) fn hides_missing_file(&self, first: u64, last: u64) -> bool {
        self.listing.missing.reaches_into(first, last)
    }

    /// Writes the manifest if the set of files has changed. `closing` means that the journal is
    /// complete.
    ///
    /// A failure is harmless: the manifest is then out of date, which is allowed.
    pub(crate) fn list_files(&self, closing: bool) {
        let mut written = self.listing.written.lock();
        let listed = match self.files(closing) {
            Ok(mut listed) => {
                listed.journals.extend(&self.listing.missing.journals);
                listed.compacted.extend(&self.listing.missing.compacted);
                listed
            }
            Err(error) => return tracing::warn!(%error, "cannot list the files of the log"),
        };
        if written.as_ref() == Some(&listed) {
            return;
        }
        match listed.write(&*self.env, &self.dir) {
            Ok(()) => *written = Some(listed),
            Err(error) => tracing::warn!(%error, "cannot write the manifest of the log"),
        }
    }

    /// Removes a file that no other one replaces. The manifest would report it as missing, and
    /// there may be no space for a new manifest, so the log has none until the next listing.
    pub(crate) fn without_manifest(
        &self,
        remove: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<()> {
        let mut written = self.listing.written.lock();
        *written = None;
        if self.env.list(&self.dir)?.iter().any(|name| name == MANIFEST) {
            self.env.remove(&self.dir.join(MANIFEST))?;
        }
        self.env.sync_dir(&self.dir)?;
        remove()
    }

    fn files(&self, closing: bool) -> io::Result<Manifest> {
        let (written, end) = match &*self.journal.lock() {
            CurrentSegment::Open(journal) => {
                (journal.segment.number, closing.then(|| journal.end()))
            }
            CurrentSegment::NotCreated(number) => (*number, None),
        };
        let segments = self.segments.read().clone();
        let length = |(number, segment): (u64, crate::files::journal::Segment)| {
            let length = if number < written { Some(segment.file.len()?) } else { end };
            Ok((number, length))
        };
        let journals = segments.into_iter().map(length).collect::<io::Result<_>>()?;
        Ok(Manifest { journals, compacted: self.compacted.read().keys().copied().collect() })
    }
}
