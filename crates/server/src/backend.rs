//! The backend of the server: the stream system, its storage, and its place in a cluster.

pub(crate) mod archive;
pub(crate) mod storage;
pub(crate) mod webhooks;

use std::sync::Arc;

use streamkeeper::Streamkeeper;
use streamkeeper_storage::Storage;

use self::archive::Archive;
use crate::cluster::{ClusterNode, SharedStorage};
use crate::retention::protection::Protections;

/// The stream system with everything below it. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Backend {
    pub(crate) keeper: Streamkeeper,
    pub(crate) storage: Arc<dyn Storage>,
    /// The retention rules that were lost, and still keep their data.
    pub(crate) protections: Arc<Protections>,
    /// The archive of the log, if it has one.
    pub(crate) archive: Option<Arc<Archive>>,
    /// The same storage, if other servers can share it.
    pub(crate) shared: Option<Arc<dyn SharedStorage>>,
    /// This server as a node of a cluster, if it is one.
    pub(crate) node: Option<Arc<dyn ClusterNode>>,
}
