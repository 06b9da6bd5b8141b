//! The choice of a system's storage, without which a builder cannot start.

#[cfg(feature = "log")]
use std::path::{Path, PathBuf};
use std::sync::Arc;
#[cfg(feature = "log")]
use std::time::Duration;

use streamkeeper_storage::Storage;
use streamkeeper_storage_memory::MemoryStorage;

use super::Builder;
#[cfg(feature = "log")]
use crate::StartError;
use crate::tree::StorageSource;

/// The state of a [`Builder`] whose storage is not chosen yet.
#[derive(Debug)]
pub struct NoStorage;

/// The state of a [`Builder`] that can start.
pub struct ChosenStorage(pub(super) StorageSource);

/// The condition for a start. It is a trait so that the compiler can name the missing call.
#[diagnostic::on_unimplemented(
    message = "a system needs a storage",
    label = "call `.log(dir)`, `.storage(..)` or `.memory()` before this",
    note = "`.log(dir)` keeps the streams on disk, and `.memory()` loses them when the program ends"
)]
pub trait HasStorage: Into<ChosenStorage> {}

impl HasStorage for ChosenStorage {}

impl<S> Builder<S> {
    /// Keeps the streams in memory, so they are lost when the program ends.
    pub fn memory(self) -> Builder {
        self.storage(MemoryStorage::new())
    }

    /// Sets the storage backend.
    ///
    /// The system [closes](Storage::close) and drops it at its end.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{MemoryStorage, Streamkeeper};
    ///
    /// let keeper =
    ///     Streamkeeper::builder().storage(MemoryStorage::with_limit(1 << 20)).start().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn storage(self, storage: impl Storage) -> Builder {
        self.shared_storage(Arc::new(storage))
    }

    /// Sets a storage backend that is shared with others.
    ///
    /// At its end, the system drops its reference. It [closes](Storage::close) the storage only if
    /// that was the last one.
    pub fn shared_storage(self, storage: Arc<dyn Storage>) -> Builder {
        self.with_storage(StorageSource::Given(storage))
    }

    /// Stores the streams durably, in a log in this directory. The directory is created if it does
    /// not exist. Only one process at a time can open it. A relative path refers to the working
    /// directory at the time of this call.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use std::time::Duration;
    /// use streamkeeper::prelude::*;
    ///
    /// # let dir = tempfile::tempdir()?;
    /// # let data = dir.path();
    /// let keeper = Streamkeeper::builder().log(data).start().await?;
    /// keeper.create("chat/1", CreateRequest::text().body("hello")).await?;
    /// keeper.shutdown(Duration::from_secs(5)).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The directory is locked until the system ends: see [`shutdown`](crate::Streamkeeper::shutdown).
    /// If it is in use, the start waits for it for 2 s. The log reserves 96 MiB of disk space, even
    /// without streams. To change that or other options, pass a
    /// [`LogStorage`](crate::storage_log::LogStorage) to [`storage`](Self::storage).
    #[cfg(feature = "log")]
    pub fn log(self, dir: impl AsRef<Path>) -> Builder {
        let dir = dir.as_ref();
        // A restart must find the same directory. If this fails, opening the log reports why.
        let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
        let open = StorageSource::Reopened(Box::new(move || Box::pin(open_log(dir.clone()))));
        self.with_storage(open)
    }

    fn with_storage(self, source: StorageSource) -> Builder {
        Builder { storage: ChosenStorage(source), settings: self.settings }
    }
}

/// Number of times that a directory in use is tried again, and the pause before each. A system that
/// was dropped or killed releases its directory in the background.
#[cfg(feature = "log")]
const LOCK_RETRIES: (u32, Duration) = (100, Duration::from_millis(20));

/// Opens a log in a thread for blocking work: reading a large one takes seconds.
#[cfg(feature = "log")]
async fn open_log(dir: PathBuf) -> Result<Arc<dyn Storage>, StartError> {
    use streamkeeper_storage_log::{LogOptions, LogStorage, OpenError};
    let place = dir.clone();
    let (mut retries, pause) = LOCK_RETRIES;
    let opening = move || loop {
        match LogStorage::open(&place, LogOptions::default()) {
            Err(OpenError::InUse) if retries > 0 => std::thread::sleep(pause),
            opened => return opened,
        }
        retries -= 1;
    };
    let opened = match tokio::task::spawn_blocking(opening).await {
        Ok(opened) => opened,
        Err(_) => Err(OpenError::Io(std::io::Error::other("the thread that opened it has ended"))),
    };
    match opened {
        Ok((log, report)) => {
            tracing::info!(dir = %dir.display(), ?report, "opened the log");
            Ok(Arc::new(log))
        }
        Err(error) => Err(StartError::Log { dir, error }),
    }
}
