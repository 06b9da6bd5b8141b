//! One node of the supervision tree, with the nodes below it.

use serde::{Serialize, Serializer};
use streamkeeper_supervisor::{ChildCounts, ChildState, ExitReason, Intensity, Strategy};
use tokio::time::Instant;

/// The maximum number of streams, of subscriptions and of compaction workers in a tree.
pub const MAX_TREE_CHILDREN: usize = 20;

/// A supervisor or one of its children, at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TreeNode {
    /// The id within its supervisor. For a stream or a compaction worker, the stream's name.
    pub id: String,
    /// The ids from below the top down to this node, joined by `/`, as
    /// [`kill_node`](crate::server::ServerExt::kill_node) takes them. Empty for the top supervisor.
    pub path: String,
    /// The kind of work that the node does.
    pub kind: NodeKind,
    /// Its current state.
    pub state: ChildState,
    /// The start of its current incarnation; `None` while it is down. Serialized as `uptime`, in
    /// seconds.
    #[serde(rename = "uptime", serialize_with = "uptime")]
    pub up_since: Option<Instant>,
    /// The number of restarts after its own exits. A restart together with a sibling only changes
    /// [`up_since`](Self::up_since).
    pub restarts: u64,
    /// The reason of its last exit of its own. A stream that has been dormant since has none.
    pub last_exit: Option<ExitReason>,
    /// The description of its restart policy; `None` if the limit of its supervisor applies.
    pub policy: Option<String>,
    /// The rules and numbers of a supervisor; `None` for other nodes.
    pub supervisor: Option<SupervisorInfo>,
    /// The children of a supervisor, in start order.
    ///
    /// Of streams, subscriptions and compaction workers, it contains at most
    /// [`MAX_TREE_CHILDREN`], sorted by id. It prefers those that are down or were restarted last.
    pub children: Vec<TreeNode>,
}

/// The kind of a [`TreeNode`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[non_exhaustive]
#[serde(rename_all = "snake_case")]
pub enum NodeKind {
    /// A supervisor.
    Supervisor,
    /// The actor of a stream.
    Stream,
    /// The actor of a subscription.
    Subscription,
    /// Background work, such as the retention scheduler or the compaction of one stream.
    Worker,
}

/// The rules of a supervisor, and the numbers of its children.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct SupervisorInfo {
    /// Selects the siblings that are restarted together with a child.
    pub strategy: Strategy,
    /// The restart limit of all children together, above which the supervisor escalates. `None` if
    /// each child has a policy of its own.
    #[serde(serialize_with = "limit")]
    pub limit: Option<Intensity>,
    /// All children by state, including those that [`TreeNode::children`] leaves out.
    pub counts: ChildCounts,
}

impl TreeNode {
    /// Returns this node and all nodes below it, each supervisor before its children.
    pub fn nodes(&self) -> Vec<&Self> {
        let below = self.children.iter().flat_map(Self::nodes);
        std::iter::once(self).chain(below).collect()
    }
}

fn uptime<S: Serializer>(up_since: &Option<Instant>, serializer: S) -> Result<S::Ok, S::Error> {
    up_since.map(|start| start.elapsed().as_secs_f64()).serialize(serializer)
}

fn limit<S: Serializer>(limit: &Option<Intensity>, serializer: S) -> Result<S::Ok, S::Error> {
    #[derive(Serialize)]
    struct Limit {
        restarts: u32,
        period: f64,
    }
    let limit = limit
        .map(|limit| Limit { restarts: limit.max_restarts, period: limit.period.as_secs_f64() });
    limit.serialize(serializer)
}
