//! The supervision tree, live: every level, with the rules of each supervisor and recent restarts.

use std::time::Duration;

use axum::extract::{Request, State};
use axum::response::Response;
use maud::{Html, html};
use streamkeeper::supervisor::{ChildCounts, ChildState};
use streamkeeper::{NodeKind, StreamActivity, SupervisorInfo, TreeNode};

use super::{Buttons, Mounted, ObserverState, crashes};
use crate::format;

/// The maximum number of children of one supervisor on the page, so that it shows the whole tree on
/// one screen.
const SHOWN: usize = 8;

/// The time for which a restart is highlighted. Longer than the default interval of refreshes.
const HIGHLIGHT: Duration = Duration::from_millis(2500);

/// The job of each permanent node, by its path.
const JOBS: [(&str, &str); 9] = [
    ("", "the top supervisor"),
    ("stream_supervisor", "one actor for each active stream"),
    ("subscription_supervisor", "one actor for each subscription"),
    ("retention_supervisor", "removes old messages"),
    ("retention_supervisor/compaction_workers", "one retention task for each stream that is due"),
    ("retention_supervisor/scheduler", "finds the streams that are due"),
    ("startup_scan", "finds stored streams that expire or have a retention policy"),
    ("passivation", "stops the actors of idle streams"),
    ("expiry_queue", "deletes dormant streams when they expire"),
];

pub(super) async fn show(State((state, base)): State<Mounted>, request: Request) -> Response {
    let (request, _) = request.into_parts();
    let content = async { Ok(content(&state, &Buttons::of(&state, &request)).await) };
    state.show(&request, &base, "Supervision tree", content).await
}

async fn content(state: &ObserverState, buttons: &Buttons<'_>) -> Html {
    let root = state.keeper.tree_root().await;
    let page = TreePage { buttons, root: &root };
    html! {
        h1 { "Supervision tree" }
        p.hint {
            "A supervisor restarts a child that crashes. With " code { "one_for_one" } " it restarts only that child, and with "
            code { "rest_for_one" } " also the children below it in the list. "
            (buttons.hint())
        }
        ul.tree { (page.node(&root)) }
    }
}

/// Returns the link to the row of a node.
pub(super) fn link(path: &str) -> String {
    format!("tree#{}", anchor(path))
}

fn anchor(path: &str) -> String {
    format!("node-{}", format::path_of(path))
}

struct TreePage<'a> {
    buttons: &'a Buttons<'a>,
    root: &'a TreeNode,
}

impl TreePage<'_> {
    fn node(&self, node: &TreeNode) -> Html {
        let shown = self.shown_children(node);
        let counts = node.supervisor.as_ref().map_or_default(|supervisor| supervisor.counts);
        let hidden = counts.total.saturating_sub(shown.len());
        html! {
            li {
                (self.row(node))
                @if !shown.is_empty() {
                    ul {
                        @for child in &shown { (self.node(child)) }
                        @if hidden > 0 { li { div.node.others { div.about { (others(shown[0].kind, hidden)) (troubles(counts)) } } } }
                    }
                }
            }
        }
    }

    /// Selects the children that are down or have just restarted, and then the first others. They
    /// keep their order, so that rows do not move under the pointer.
    fn shown_children<'a>(&self, node: &'a TreeNode) -> Vec<&'a TreeNode> {
        let mut children: Vec<_> = node.children.iter().enumerate().collect();
        children.sort_by_key(|(_, child)| {
            (child.state == ChildState::Running, !self.has_just_restarted(child))
        });
        children.truncate(SHOWN);
        children.sort_by_key(|(position, _)| *position);
        children.into_iter().map(|(_, child)| child).collect()
    }

    fn has_just_restarted(&self, node: &TreeNode) -> bool {
        let Some(up_since) = node.up_since else { return false };
        // A permanent node that was restarted with a sibling has no exit of its own, but it is
        // clearly younger than the system.
        let is_younger = self.root.up_since.is_some_and(|began| up_since > began + HIGHLIGHT);
        let was_restarted = node.last_exit.is_some() || (node.policy.is_none() && is_younger);
        was_restarted && up_since.elapsed() < HIGHLIGHT
    }

    fn row(&self, node: &TreeNode) -> Html {
        let (class, state) = describe(&node.state);
        let has_restarted = self.has_just_restarted(node);
        let job = JOBS.iter().find(|(path, _)| *path == node.path).map(|(_, job)| *job);
        html! {
            div.node.supervisor[node.supervisor.is_some()].restarted[has_restarted] id=(anchor(&node.path)) data-state=(class) {
                div.about {
                    (name(node))
                    @if let Some(supervisor) = &node.supervisor { (rules(supervisor)) }
                    @if let Some(text) = job.or(node.policy.as_deref()) { span.job { (text) } }
                }
                span.restarts { (restarts(node)) }
                // All that changes has a column of its own, so that a restart moves no row.
                span.state {
                    @match node.up_since.filter(|_| node.state == ChildState::Running) {
                        Some(_) if has_restarted => span.badge.warn { "restarted" },
                        Some(up_since) => { "up " (format::duration(up_since.elapsed())) },
                        None => span class={ "badge " (class) } { (state) },
                    }
                }
                (self.button(node))
            }
        }
    }

    fn button(&self, node: &TreeNode) -> Html {
        match node.state {
            _ if node.path.is_empty() => html! {},
            ChildState::Running => {
                self.buttons.render("", "kill-node", &node.path, "Kill", &consequence(node))
            }
            ChildState::Quarantined(_) => {
                let question = format!("End the quarantine of {} and restart it now?", node.id);
                self.buttons.render("", "release", &node.id, "Release", &question)
            }
            _ => html! {},
        }
    }
}

fn name(node: &TreeNode) -> Html {
    let link = match node.kind {
        NodeKind::Stream => Some(format!("streams/{}", format::path_of(&node.id))),
        NodeKind::Subscription => Some(format!("subscriptions/{}", format::segment(&node.id))),
        _ => None,
    };
    html! {
        @match link {
            Some(link) => a.name href=(link) { (node.id) },
            None => span.name { (node.id) },
        }
    }
}

fn rules(supervisor: &SupervisorInfo) -> Html {
    html! {
        span.rules {
            code { (supervisor.strategy) } ", "
            @match supervisor.limit {
                Some(limit) => (limit),
                None => "limit per child",
            }
        }
    }
}

/// Renders the numbers of children that are down. The page may not have a row for each.
fn troubles(counts: ChildCounts) -> Html {
    html! {
        @if counts.quarantined > 0 { a.badge.bad href="events" { (format::count(counts.quarantined as u64)) " in quarantine" } }
        @if counts.restarting > 0 { span.badge.warn { (format::count(counts.restarting as u64)) " restarting" } }
    }
}

/// Renders the number of restarts. That of a stream is a link to its crash reports.
fn restarts(node: &TreeNode) -> Html {
    let text = match node.restarts {
        0 if node.last_exit.is_none() => return html! {},
        0 => "crashed".to_owned(),
        1 => "1 restart".to_owned(),
        count => format!("{} restarts", format::count(count)),
    };
    let title = node.last_exit.as_ref().map(|exit| format!("Last crash: {exit}"));
    html! {
        @if node.kind == NodeKind::Stream { a href=(crashes::link("", &node.id)) title=[title] { (text) } }
        @else { span title=[title] { (text) } }
    }
}

/// Renders the number of children without a row, with a link to their list.
fn others(kind: NodeKind, count: usize) -> Html {
    let page = match kind {
        NodeKind::Stream => "streams",
        NodeKind::Subscription => "subscriptions",
        _ => "retention",
    };
    html! { a href=(page) { "and " (format::count(count as u64)) " more" } }
}

/// Explains a kill before it is confirmed.
fn consequence(node: &TreeNode) -> String {
    let follows = match node.kind {
        NodeKind::Stream => "This counts as a crash, and its restart policy decides what follows.",
        NodeKind::Subscription => "It is restarted, and continues where it was.",
        NodeKind::Supervisor => {
            "Its children end with it. It is restarted, together with the siblings below it."
        }
        _ if node.policy.is_some() => "The next retention check repeats its work.",
        _ => "It is restarted, together with the siblings below it.",
    };
    format!("Kill {}? {follows}", node.id)
}

/// Returns the class and the name of a state.
fn describe(state: &ChildState) -> (&'static str, &'static str) {
    match state {
        ChildState::Running => ("good", "running"),
        ChildState::Starting => ("warn", "starting"),
        ChildState::Restarting => ("warn", "restarting"),
        ChildState::Stopping => ("warn", "stopping"),
        ChildState::Quarantined(_) => ("bad", "quarantined"),
        _ => ("warn", "in another state"),
    }
}

/// Renders the state of a stream.
pub(super) fn badge(state: &StreamActivity) -> Html {
    let (class, text) = match state {
        StreamActivity::Running => ("good", "running"),
        StreamActivity::Starting => ("warn", "starting"),
        StreamActivity::Stopping => ("warn", "stopping"),
        StreamActivity::Restarting => ("warn", "restarting"),
        StreamActivity::Quarantined { .. } => ("bad", "quarantined"),
        _ => ("warn", "in another state"),
    };
    html! { span class={ "badge " (class) } { (text) } }
}
