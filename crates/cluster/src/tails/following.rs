//! Receives the tails of streams on other nodes, see [`feeds`](crate::tails::feeds).
//!
//! A feed starts when a subscription looks for streams on its node. This node then requests changes
//! in a loop. If a response is lost, it starts another feed, and the subscriptions look up all
//! their streams again.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use streamkeeper::StreamName;
use streamkeeper::server::WantedStreams;
use tokio::sync::Notify;
use tokio::time::sleep;

use crate::node::Node;
use crate::peers::wire::{FeedId, Follow, News, Question, ShardReport, TailQuestion, Unanswered};

/// Delay before a lost feed is restarted.
const PAUSE: Duration = Duration::from_millis(250);
/// Maximum number of followers or streams in one request.
const NAMES_AT_ONCE: usize = 1000;

/// The nodes that report their streams to this one, by name.
#[derive(Default)]
pub(crate) struct Following(Mutex<BTreeMap<String, Arc<Peer>>>);

/// A node with a feed to this one.
#[derive(Default)]
struct Peer {
    /// The id of its feed, if there is one. Locked during a change, so that changes arrive in
    /// order.
    feed: tokio::sync::Mutex<Option<u64>>,
    /// Notified when another feed has started.
    begun: Notify,
    /// Unsubscriptions that the node has not received yet: a follower and a stream, or `None` for
    /// all.
    forgotten: Mutex<Vec<(u64, Option<StreamName>)>>,
}

impl Following {
    pub(crate) fn forget(&self, follower: u64, stream: Option<&StreamName>) {
        for peer in self.0.lock().values() {
            peer.forgotten.lock().push((follower, stream.cloned()));
        }
    }

    /// Subscribes a follower to these streams on another node.
    pub(crate) async fn follow(
        self: &Arc<Self>,
        here: &Arc<Node>,
        node: &str,
        follower: u64,
        wanted: &WantedStreams,
    ) -> Result<(), Unanswered> {
        let peer = self.peer(here, node);
        for wanted in parts(wanted) {
            peer.change(here, node, Some((follower, wanted))).await?;
        }
        self.has(node, &peer).ok_or_else(|| Unanswered(format!("{node} has left")))
    }

    /// Finds the peer, or adds it and starts to request its changes.
    fn peer(self: &Arc<Self>, here: &Arc<Node>, node: &str) -> Arc<Peer> {
        let mut peers = self.0.lock();
        if let Some(peer) = peers.get(node) {
            return peer.clone();
        }
        let peer = Arc::<Peer>::default();
        peers.insert(node.to_owned(), peer.clone());
        drop(peers);
        let weak = Arc::downgrade(here);
        let name = node.to_owned();
        let asked = peer.clone();
        let ask = listen(weak.clone(), name.clone(), peer.clone());
        let following = self.clone();
        here.tasks.spawn_then("tail_feed", ask, move |_| {
            let Some(here) = weak.upgrade() else { return };
            if following.has(&name, &asked) {
                following.0.lock().remove(&name);
            }
            here.keeper.subscriptions().look_again();
        });
        peer
    }

    fn has(&self, node: &str, peer: &Arc<Peer>) -> bool {
        self.0.lock().get(node).is_some_and(|known| Arc::ptr_eq(known, peer))
    }
}

/// Requests changes from a node as long as it is live.
async fn listen(here: Weak<Node>, node: String, peer: Arc<Peer>) {
    let mut last = None;
    while let Some(here) = here.upgrade().filter(|here| here.url_of(&node).is_ok()) {
        let feed = match peer.change(&here, &node, None).await {
            Ok(feed) => feed,
            Err(_) => {
                sleep(PAUSE).await;
                continue;
            }
        };
        if last.replace(feed).is_some_and(|last| last != feed) {
            tracing::debug!(node, "stream changes may be lost, looking up all streams again");
            here.keeper.subscriptions().look_again();
        }
        tokio::select! {
            news = here.news_of(&node, feed) => match news {
                Ok(news) => here.apply(news),
                Err(Unanswered(reason)) => {
                    tracing::debug!(node, reason, "request for changes of a node's streams failed");
                    peer.lost(feed).await;
                    sleep(PAUSE).await;
                }
            },
            () = peer.begun.notified() => {}
            () = here.leaving.cancelled() => return,
        }
    }
}

impl Peer {
    /// Sends changed subscriptions to the node. Returns the id of the feed that covers them.
    async fn change(
        &self,
        here: &Node,
        node: &str,
        mut follower: Option<(u64, WantedStreams)>,
    ) -> Result<u64, Unanswered> {
        let mut feed = self.feed.lock().await;
        let mut begins = feed.is_none();
        if begins {
            self.forgotten.lock().clear();
        }
        if let Some(feed) = feed.filter(|_| follower.is_none() && self.forgotten.lock().is_empty())
        {
            return Ok(feed);
        }
        // Until every part is acknowledged, it is unknown what the feed covers.
        let id = feed.take().unwrap_or_else(rand::random);
        loop {
            let forgotten: Vec<_> = {
                let mut forgotten = self.forgotten.lock();
                let count = forgotten.len().min(NAMES_AT_ONCE);
                forgotten.drain(..count).collect()
            };
            let is_last = forgotten.len() < NAMES_AT_ONCE;
            let follower = follower.take_if(|_| is_last);
            let follow = Follow { feed: here.feed_id(id), begins, forgotten, follower };
            let follow = TailQuestion::Follow(follow);
            if !here.ask_about_tails::<bool>(node, follow).await? {
                return Err(Unanswered(format!("{node} has no such feed")));
            }
            if std::mem::take(&mut begins) {
                self.begun.notify_one();
            }
            if is_last {
                *feed = Some(id);
                return Ok(id);
            }
        }
    }

    async fn lost(&self, lost: u64) {
        let mut feed = self.feed.lock().await;
        if *feed == Some(lost) {
            *feed = None;
        }
    }
}

impl Node {
    fn feed_id(&self, feed: u64) -> FeedId {
        FeedId { node: self.name.clone(), feed }
    }

    async fn news_of(&self, node: &str, feed: u64) -> Result<ShardReport<News>, Unanswered> {
        let question = TailQuestion::News(self.feed_id(feed));
        let news = self.ask_about_tails::<Option<ShardReport<News>>>(node, question).await?;
        news.ok_or_else(|| Unanswered(format!("{node} has no such feed")))
    }

    /// Sends one request to another live node.
    pub(crate) async fn ask_about_tails<A: serde::de::DeserializeOwned>(
        &self,
        node: &str,
        question: TailQuestion,
    ) -> Result<A, Unanswered> {
        self.ask(node, None, &Question::Tails(question)).await
    }

    /// Passes a report of another node to the subscriptions of this one.
    fn apply(&self, report: ShardReport<News>) {
        let subscriptions = self.keeper.subscriptions();
        let trace = report.streams.trace();
        for (stream, seen) in report.streams.seen {
            let shard = self.storage.shard_of(&stream);
            let owner = self.state(|state, now| state.roster.owner(shard, now));
            // If the shard has a newer owner, the subscriptions ask that one for everything.
            let is_latest = |term: &u64| owner.as_ref().is_none_or(|owner| owner.term <= *term);
            if report.terms.get(&shard).is_some_and(is_latest) {
                subscriptions.tell(&stream, seen, trace.as_ref());
            }
        }
    }
}

/// Splits the wanted streams into requests of limited size; returns at least one.
pub(crate) fn parts(wanted: &WantedStreams) -> Vec<WantedStreams> {
    let names: Vec<&StreamName> = wanted.streams.iter().collect();
    let mut parts: Vec<WantedStreams> = names
        .chunks(NAMES_AT_ONCE)
        .map(|names| WantedStreams {
            pattern: None,
            streams: names.iter().copied().cloned().collect(),
        })
        .collect();
    if parts.is_empty() {
        parts.push(WantedStreams::default());
    }
    parts[0].pattern.clone_from(&wanted.pattern);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_has_so_many_names_and_all_are_asked_for_once() {
        let pattern = streamkeeper::protocol::subscription::Pattern::parse("a/*").ok();
        for count in [0, 1, NAMES_AT_ONCE, NAMES_AT_ONCE + 1, 3 * NAMES_AT_ONCE] {
            let names = (0..count).map(|number| format!("s{number}").parse().unwrap());
            let wanted = WantedStreams { pattern: pattern.clone(), streams: names.collect() };
            let parts = parts(&wanted);
            assert_eq!(parts.len(), count.div_ceil(NAMES_AT_ONCE).max(1));
            assert!(parts.iter().all(|part| part.streams.len() <= NAMES_AT_ONCE));
            let patterns = parts.iter().filter(|part| part.pattern == pattern);
            assert_eq!(patterns.count(), 1);
            let asked = parts.into_iter().flat_map(|part| part.streams).collect::<Vec<_>>();
            assert_eq!(asked, Vec::from_iter(wanted.streams));
        }
    }
}
