//! A scenario: a tree of supervisors and workers, and what happens to it.

use std::fmt::{self, Debug, Display};

use streamkeeper_supervisor::{Restart, Strategy};

/// It is displayed as the Erlang term that `otp.escript` reads.
#[derive(Debug, Clone, Default)]
pub(crate) struct Scenario {
    /// Parents precede their children, and siblings are in the order of their starts.
    pub(crate) nodes: Vec<Node>,
    pub(crate) steps: Vec<Step>,
}

#[derive(Debug, Clone)]
pub(crate) struct Node {
    /// The path of the parent and one more letter. The root is `r`.
    pub(crate) path: String,
    pub(crate) restart: Restart,
    pub(crate) kind: Kind,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Kind {
    Supervisor { strategy: Strategy, limit: u32 },
    Pool { limit: u32 },
    Worker { stop: Stop, is_delayed: bool },
}

/// How a worker stops.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Stop {
    Quick,
    /// Within its timeout.
    Slow,
    /// Less than a second after its timeout.
    Late,
    /// More than a second after its timeout.
    Stuck,
    Brutal,
}

#[derive(Debug, Clone)]
pub(crate) struct Step {
    pub(crate) action: Action,
    /// The outcomes of a worker's next starts within this step. All other starts succeed.
    pub(crate) starts: Vec<(String, Outcome)>,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Outcome {
    Ok,
    Fail,
    Ignore,
    Hold,
}

#[derive(Debug, Clone)]
pub(crate) enum Action {
    Start,
    Shutdown,
    /// `start_child` of a pool.
    Add(String),
    /// `terminate_child` of a pool.
    Remove(String),
    Terminate(String),
    Restart(String),
    /// Siblings end, before their supervisor can react to the first.
    Exits(Vec<Exit>),
    /// A worker ends. If a start is then held, its siblings end before that start continues.
    ExitsDuringStart(Exit, Vec<Exit>),
    /// A worker ends, and the tree is shut down while a start may be held.
    ShutdownDuringStart(Exit),
    /// The period of the restart limits passes.
    PassPeriod,
    /// The delay of the delayed worker passes.
    PassDelay,
}

#[derive(Debug, Clone)]
pub(crate) struct Exit {
    pub(crate) path: String,
    pub(crate) cause: Cause,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Cause {
    Crash,
    Kill,
    Normal,
    Shutdown,
}

pub(crate) fn parent(path: &str) -> &str {
    &path[..path.len() - 1]
}

impl Scenario {
    pub(crate) fn node(&self, path: &str) -> &Node {
        self.nodes.iter().find(|node| node.path == path).expect("the path exists")
    }

    pub(crate) fn children(&self, path: &str) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(move |node| parent(&node.path) == path)
    }

    pub(crate) fn is_pool(&self, path: &str) -> bool {
        matches!(self.node(path).kind, Kind::Pool { .. })
    }
}

fn atom(value: impl Debug) -> String {
    format!("{value:?}").to_lowercase()
}

fn list(items: impl IntoIterator<Item = impl Display>) -> String {
    let items: Vec<String> = items.into_iter().map(|item| item.to_string()).collect();
    format!("[{}]", items.join(", "))
}

impl Display for Scenario {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{},\n {}}}", list(&self.nodes), list(&self.steps))
    }
}

impl Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            Kind::Supervisor { strategy, limit } => format!("supervisor, {strategy}, {limit}"),
            Kind::Pool { limit } => format!("supervisor, simple_one_for_one, {limit}"),
            Kind::Worker { stop, is_delayed } => format!("worker, {}, {is_delayed}", atom(stop)),
        };
        write!(f, "{{{:?}, {}, {{{kind}}}}}", self.path, atom(self.restart))
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = match &self.action {
            Action::Start => "start".to_owned(),
            Action::Shutdown => "shutdown".to_owned(),
            Action::Add(path) => format!("{{add, {path:?}}}"),
            Action::Remove(path) => format!("{{remove, {path:?}}}"),
            Action::Terminate(path) => format!("{{terminate_child, {path:?}}}"),
            Action::Restart(path) => format!("{{restart_child, {path:?}}}"),
            Action::Exits(exits) => format!("{{exits, {}}}", list(exits)),
            Action::ExitsDuringStart(first, others) => {
                format!("{{exits_during_start, {first}, {}}}", list(others))
            }
            Action::ShutdownDuringStart(exit) => format!("{{shutdown_during_start, {exit}}}"),
            Action::PassPeriod => "pass_period".to_owned(),
            Action::PassDelay => "pass_delay".to_owned(),
        };
        let starts = self.starts.iter().map(|(path, how)| format!("{{{path:?}, {}}}", atom(how)));
        write!(f, "{{{action}, {}}}", list(starts))
    }
}

impl Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{{:?}, {}}}", self.path, atom(self.cause))
    }
}
