//! The storages of a system across its activations: those that stay open, and a log that each
//! activation opens.

use std::sync::{Arc, Weak};

use futures::future::BoxFuture;
use streamkeeper_storage::Storage;

use crate::error::StartError;
use crate::runtime::{AttachedStorage, CombinedStorage, PrefixStorages, Runtime, StorageLayout};

/// Maximum number of hidden streams that a failed start names.
const MAX_NAMED: usize = 20;

type Opening = BoxFuture<'static, Result<Arc<dyn Storage>, StartError>>;
type OpenStorage = dyn Fn() -> Opening + Send + Sync;

/// The origin of a system's default storage.
pub(crate) enum StorageSource {
    /// A storage that remains open until the system ends.
    Given(Arc<dyn Storage>),
    /// A storage that each activation opens and closes.
    #[cfg_attr(not(feature = "log"), expect(dead_code, reason = "only a log is opened again"))]
    Reopened(Box<OpenStorage>),
}

/// The part of the life cycle that concerns the storages.
pub(super) struct Storages {
    /// The place of the default storage: in the runtime, or in the combination.
    default: Arc<AttachedStorage>,
    open: Option<Box<OpenStorage>>,
    /// The combination, until a start has checked it. A strong reference would keep it open.
    unchecked: Weak<CombinedStorage>,
}

impl Storages {
    /// Attaches the storages that stay open to the runtime.
    pub(super) fn attach(
        runtime: &Runtime,
        default: StorageSource,
        others: PrefixStorages,
    ) -> Self {
        let (given, open) = match default {
            StorageSource::Given(storage) => (Some(storage), None),
            StorageSource::Reopened(open) => (None, Some(open)),
        };
        if others.is_empty() {
            given.into_iter().for_each(|storage| runtime.attached.attach(storage));
            return Self { default: runtime.attached.clone(), open, unchecked: Weak::new() };
        }
        let combined = Arc::new(CombinedStorage::new(given, others));
        runtime.attached.attach(combined.clone());
        Self { default: combined.default_slot(), open, unchecked: Arc::downgrade(&combined) }
    }

    /// Returns the layout if there are several storages. Call it before the first start.
    pub(super) fn layout(&self) -> Option<StorageLayout> {
        self.unchecked.upgrade().map(|combined| combined.layout())
    }

    /// Prepares the storages for an activation.
    pub(super) async fn open(&mut self) -> Result<(), StartError> {
        if let Some(open) = &self.open {
            self.default.attach(open().await?);
        }
        let Some(combined) = self.unchecked.upgrade() else { return Ok(()) };
        let mut streams =
            combined.hidden_streams(MAX_NAMED + 1).await.map_err(StartError::Storage)?;
        if !streams.is_empty() {
            let has_more = streams.len() > MAX_NAMED;
            streams.truncate(MAX_NAMED);
            return Err(StartError::HiddenStreams { streams, has_more });
        }
        self.unchecked = Weak::new();
        Ok(())
    }

    /// Closes the storage that the next activation opens again, if there is one.
    pub(super) async fn close_for_restart(&self) {
        if self.open.is_some() {
            self.default.close_for_restart().await;
        }
    }
}
