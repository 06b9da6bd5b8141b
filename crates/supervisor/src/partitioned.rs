//! A partitioned dynamic supervisor: starts and exits use more than one thread.
#![allow(deprecated, reason = "it is kept for the programs that use it")]

use std::fmt;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use parking_lot::RwLock;
use ractor::ActorCell;

use crate::supervisor::ShutdownOrder;
use crate::{
    ChildCounts, ChildInfo, ChildRef, ChildSpec, ChildStartError, DynamicSupervisor, ExitReason,
    ForgetError, Intensity, Key, LiftError, NoObserver, Observer, Shutdown, ShutdownReport,
    StandardPolicy, Strategy, Supervisor, SupervisorFlags, TerminateError,
};

/// The configuration of a [`PartitionedSupervisor`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartitionFlags {
    /// The number of dynamic supervisors that share the children. One per thread is a good value.
    pub partitions: NonZeroUsize,
    /// The restart limit for partitions. Above it the whole supervisor fails.
    pub intensity: Intensity,
    /// The shutdown method of a partition. The time limit applies to all its children together.
    pub shutdown: Shutdown,
    /// Determines the jitter of backoffs. Default: 0. Set a random value if the replicas of your
    /// program should not restart their children at the same moments.
    pub seed: u64,
}

impl Default for PartitionFlags {
    /// Four partitions.
    fn default() -> Self {
        Self {
            partitions: const { NonZeroUsize::new(4).expect("four is not zero") },
            intensity: Intensity::default(),
            shutdown: Shutdown::default(),
            seed: 0,
        }
    }
}

/// Elixir's PartitionSupervisor for [`DynamicSupervisor`]s: the hash of a child's key selects the
/// partition. The API is that of one dynamic supervisor.
///
/// If a partition ends, it is restarted on its own, and only its children end with it. As with any
/// restarted dynamic supervisor, its children must be started again by their callers. Generations
/// of [`ChildEvent`](crate::ChildEvent) are comparable for one key as long as its partition lives.
///
/// This is a handle: cheap to clone, and dropping it stops nothing.
#[deprecated(since = "0.1.2", note = "use `DynamicSupervisor`")]
pub struct PartitionedSupervisor<K: Key> {
    top: Supervisor,
    partitions: Arc<[Partition<K>]>,
}

/// The current supervisor of a partition; empty before its first start.
type Partition<K> = RwLock<Option<DynamicSupervisor<K>>>;

impl<K: Key> Clone for PartitionedSupervisor<K> {
    fn clone(&self) -> Self {
        Self { top: self.top.clone(), partitions: self.partitions.clone() }
    }
}

impl<K: Key> fmt::Debug for PartitionedSupervisor<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PartitionedSupervisor")
            .field("partitions", &self.partitions.len())
            .finish_non_exhaustive()
    }
}

impl<K: Key> PartitionedSupervisor<K> {
    /// Starts the partitions, without children, linked to `parent` if there is one. Each partition
    /// calls `observer` on its own: keys of different partitions may be reported concurrently.
    pub async fn start(
        flags: PartitionFlags,
        observer: Arc<dyn Observer<K>>,
        parent: Option<ActorCell>,
    ) -> Result<Self, ChildStartError> {
        let partitions: Arc<[Partition<K>]> =
            (0..flags.partitions.get()).map(|_| RwLock::new(None)).collect();
        let specs = (0..partitions.len())
            .map(|index| partition_spec(index, flags, partitions.clone(), observer.clone()))
            .collect();
        let top = SupervisorFlags {
            strategy: Strategy::OneForOne,
            intensity: flags.intensity,
            seed: flags.seed,
        };
        let order = ShutdownOrder::Concurrent;
        let observer = Arc::new(NoObserver);
        let top = Supervisor::start_with(top, order, specs, observer, parent).await?;
        Ok(Self { top, partitions })
    }

    /// Returns the supervisor's actor, for the start function of a [`ChildSpec`].
    pub fn cell(&self) -> ActorCell {
        self.top.cell()
    }

    /// See [`DynamicSupervisor::start_child`].
    pub async fn start_child(&self, key: K, spec: ChildSpec) -> Result<ChildRef, ChildStartError> {
        match self.partition(&key) {
            Some(partition) => partition.start_child(key, spec).await,
            None => Err(ChildStartError::ShuttingDown),
        }
    }

    /// See [`DynamicSupervisor::terminate_child`].
    pub async fn terminate_child(&self, key: &K) -> Result<(), TerminateError> {
        match self.partition(key) {
            Some(partition) => partition.terminate_child(key).await,
            None => Err(TerminateError::NotFound),
        }
    }

    /// See [`DynamicSupervisor::lift_quarantine`].
    pub async fn lift_quarantine(&self, key: &K) -> Result<ChildRef, LiftError> {
        match self.partition(key) {
            Some(partition) => partition.lift_quarantine(key).await,
            None => Err(LiftError::NotFound),
        }
    }

    /// See [`DynamicSupervisor::forget`].
    pub async fn forget(&self, key: &K) -> Result<(), ForgetError> {
        match self.partition(key) {
            Some(partition) => partition.forget(key).await,
            None => Err(ForgetError::NotFound),
        }
    }

    /// Returns the number of children by state. The partitions are not counted at the same instant.
    pub async fn count_children(&self) -> ChildCounts {
        let partitions = self.all();
        let counts = join_all(partitions.iter().map(DynamicSupervisor::count_children)).await;
        counts.into_iter().fold(ChildCounts::default(), ChildCounts::plus)
    }

    /// Returns all children, in no particular order.
    pub async fn which_children(&self) -> Vec<ChildInfo<K>> {
        let partitions = self.all();
        join_all(partitions.iter().map(DynamicSupervisor::which_children)).await.concat()
    }

    /// See [`DynamicSupervisor::shutdown`]. All partitions shut down concurrently.
    pub async fn shutdown(&self, deadline: Duration) -> ShutdownReport {
        let partitions = self.all();
        let reports = join_all(partitions.iter().map(|one| one.shutdown(deadline))).await;
        // The partitions are empty by now; supervised ones stay until their parent stops them.
        self.top.shutdown(deadline).await;
        let mut all = ShutdownReport::default();
        reports.into_iter().for_each(|report| all.merge(report));
        all
    }

    /// See [`Supervisor::stopped`].
    pub async fn stopped(&self) -> ExitReason {
        self.top.stopped().await
    }

    fn partition(&self, key: &K) -> Option<DynamicSupervisor<K>> {
        // Hashed without a random seed, so that a key is in the same partition in each run.
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(key);
        let index = hash % self.partitions.len() as u64;
        self.partitions[index as usize].read().clone()
    }

    fn all(&self) -> Vec<DynamicSupervisor<K>> {
        self.partitions.iter().filter_map(|partition| partition.read().clone()).collect()
    }
}

fn partition_spec<K: Key>(
    index: usize,
    flags: PartitionFlags,
    partitions: Arc<[Partition<K>]>,
    observer: Arc<dyn Observer<K>>,
) -> ChildSpec {
    let id = format!("partition_{index}");
    let spec = ChildSpec::new(id, StandardPolicy::permanent(), move |parent| {
        let partitions = partitions.clone();
        let observer = observer.clone();
        async move {
            let seed = flags.seed.wrapping_add(index as u64);
            let started = DynamicSupervisor::start(observer, seed, Some(parent)).await?;
            let cell = started.cell();
            *partitions[index].write() = Some(started);
            Ok(cell)
        }
    });
    spec.shutdown(flags.shutdown)
}
