//! Collects the nodes of the supervision tree from its supervisors, and kills a node by its path.

use streamkeeper_protocol::StreamName;
use streamkeeper_protocol::subscription::SubscriptionId;
use streamkeeper_supervisor::{
    ChildCounts, ChildInfo, ChildState, DynamicSupervisor, Intensity, Key, RestartPolicy, Strategy,
};

use super::node::{MAX_TREE_CHILDREN, NodeKind, SupervisorInfo, TreeNode};
use crate::Streamkeeper;
use crate::retention::{self, COMPACTION_WORKERS};
use crate::subscription;
use crate::tree::{self, RETENTION_SUPERVISOR, STREAM_SUPERVISOR, SUBSCRIPTION_SUPERVISOR};

/// The id of the top supervisor.
const TOP: &str = "stream_system";

impl Streamkeeper {
    /// Returns the top supervisor with all levels below it: the `root` of [`tree`](Self::tree).
    /// Unlike that method, its cost does not grow with the number of streams.
    pub async fn tree_root(&self) -> TreeNode {
        self.collect_nodes().await
    }

    /// See [`ServerExt::kill_node`](crate::server::ServerExt::kill_node).
    pub(crate) async fn kill_node(&self, path: &str) -> bool {
        match path.split_once('/') {
            None => match self.system.life_cycle.top() {
                Some(top) => top.kill_child(path).await,
                None => false,
            },
            Some((STREAM_SUPERVISOR, name)) => self.kill(name),
            Some((SUBSCRIPTION_SUPERVISOR, id)) => self.kill_subscription(id).await,
            Some((RETENTION_SUPERVISOR, below)) => self.kill_in_retention(below).await,
            Some(_) => false,
        }
    }

    async fn kill_subscription(&self, id: &str) -> bool {
        let Ok(id) = SubscriptionId::stored(id) else { return false };
        self.system.subscriptions.kill(&id).await
    }

    async fn kill_in_retention(&self, path: &str) -> bool {
        let retention = &self.system.retention;
        match path.split_once('/') {
            None => {
                let Some(supervisor) = retention.supervisor() else { return false };
                supervisor.kill_child(path).await
            }
            Some((COMPACTION_WORKERS, name)) => {
                let Some(workers) = retention.workers() else { return false };
                let Ok(name) = StreamName::new(name) else { return false };
                workers.kill_child(&name).await
            }
            Some(_) => false,
        }
    }

    async fn collect_nodes(&self) -> TreeNode {
        let children = self.top_children().await;
        let mut top = TreeNode::top(self, !children.is_empty());
        top.adopt_list(children, tree::STRATEGY, self.system.intensity);
        for child in &mut top.children {
            match child.id.as_str() {
                STREAM_SUPERVISOR => self.add_streams(child).await,
                SUBSCRIPTION_SUPERVISOR => self.add_subscriptions(child).await,
                RETENTION_SUPERVISOR => self.add_retention(child).await,
                _ => {}
            }
        }
        top
    }

    async fn top_children(&self) -> Vec<ChildInfo<String>> {
        match self.system.life_cycle.top() {
            Some(top) => top.which_children().await,
            None => Vec::new(),
        }
    }

    async fn add_streams(&self, node: &mut TreeNode) {
        let registry = &self.system.registry;
        let supervisor = registry.supervisor().ok();
        node.adopt_sample(supervisor, NodeKind::Stream, |key| registry.describe_policy(&key.name))
            .await;
        // The supervisor forgets the restarts of a stream that becomes dormant.
        for stream in &mut node.children {
            let process = StreamName::new(&stream.id).ok().and_then(|name| self.process(&name));
            stream.restarts = process.map_or(stream.restarts, |process| process.restarts);
        }
    }

    async fn add_subscriptions(&self, node: &mut TreeNode) {
        let supervisor = self.system.subscriptions.supervisor().ok();
        node.adopt_sample(supervisor, NodeKind::Subscription, |_| {
            subscription::policy().describe()
        })
        .await;
    }

    async fn add_retention(&self, node: &mut TreeNode) {
        let retention = &self.system.retention;
        let children = match retention.supervisor() {
            Some(supervisor) => supervisor.which_children().await,
            None => Vec::new(),
        };
        node.adopt_list(children, retention::STRATEGY, retention::INTENSITY);
        let workers = node.children.iter_mut().find(|child| child.id == COMPACTION_WORKERS);
        if let Some(workers) = workers {
            let policy = |_: &StreamName| retention::worker_policy().describe();
            workers.adopt_sample(retention.workers(), NodeKind::Worker, policy).await;
        }
    }
}

impl TreeNode {
    fn top(keeper: &Streamkeeper, is_running: bool) -> Self {
        Self {
            id: TOP.to_owned(),
            path: String::new(),
            kind: NodeKind::Supervisor,
            state: if is_running { ChildState::Running } else { ChildState::Stopping },
            up_since: keeper.system.life_cycle.began().filter(|_| is_running),
            restarts: 0,
            last_exit: None,
            policy: None,
            supervisor: None,
            children: Vec::new(),
        }
    }

    /// Creates a node below this one.
    fn child<K: Key>(&self, child: ChildInfo<K>, kind: NodeKind, policy: Option<String>) -> Self {
        let ChildInfo { key, state, restarts, last_exit, up_since, .. } = child;
        let id = key.to_string();
        let path = if self.path.is_empty() { id.clone() } else { format!("{}/{id}", self.path) };
        let children = Vec::new();
        Self {
            id,
            path,
            kind,
            state,
            up_since,
            restarts,
            last_exit,
            policy,
            supervisor: None,
            children,
        }
    }

    /// Makes this node a static supervisor with these children.
    fn adopt_list(
        &mut self,
        children: Vec<ChildInfo<String>>,
        strategy: Strategy,
        limit: Intensity,
    ) {
        let in_state = |state| children.iter().filter(|child| child.state == state).count();
        let mut counts = ChildCounts::default();
        counts.total = children.len();
        counts.running = in_state(ChildState::Running);
        counts.restarting = in_state(ChildState::Restarting);
        self.kind = NodeKind::Supervisor;
        self.supervisor = Some(SupervisorInfo { strategy, limit: Some(limit), counts });
        self.children =
            children.into_iter().map(|child| self.child(child, NodeKind::Worker, None)).collect();
    }

    /// Makes this node a dynamic supervisor with a sample of its children.
    async fn adopt_sample<K: Key>(
        &mut self,
        supervisor: Option<DynamicSupervisor<K>>,
        kind: NodeKind,
        policy: impl Fn(&K) -> String,
    ) {
        let sample = match supervisor {
            Some(supervisor) => supervisor.sample_children(MAX_TREE_CHILDREN).await,
            None => Default::default(),
        };
        let counts = sample.counts;
        self.kind = NodeKind::Supervisor;
        self.supervisor =
            Some(SupervisorInfo { strategy: Strategy::OneForOne, limit: None, counts });
        for child in sample.children {
            let policy = policy(&child.key);
            self.children.push(self.child(child, kind, Some(policy)));
        }
        self.children.sort_by(|a, b| a.id.cmp(&b.id));
    }
}
