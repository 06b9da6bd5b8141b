//! Reports the tails of this node's streams to other nodes, whose subscriptions follow them.
//!
//! ```text
//! Follow     changes the streams of a feed; the first one starts the feed
//! News       what has changed since the last time; waits for it
//! Page       where streams end now
//! Wake       an event for a wake stream
//! Erased     an erasure, for the subscriptions of this node
//! ```
//!
//! Each node has one feed here. If the feed or one of its responses is lost, that node starts
//! another feed and looks up all its streams again.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use streamkeeper::StreamName;
use streamkeeper::server::{TailFeed, TailPage, WantedStreams};
use tokio::time::timeout;

use crate::node::Node;
use crate::peers::wire::{FeedId, Follow, News, ShardReport, TailQuestion, answered, ask_again};

/// Maximum time that a request for news waits for changes.
const NEWS_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of streams in one response.
const MAX_CHANGES: usize = 4096;

impl Node {
    /// Answers a request of another node, or of this one.
    pub(crate) async fn answer_tails(&self, question: TailQuestion) -> Response {
        match question {
            TailQuestion::Follow(_) | TailQuestion::News(_) if self.leaving.is_cancelled() => {
                ask_again("the node is about to stop")
            }
            TailQuestion::Follow(follow) => answered(&self.follow(follow)),
            TailQuestion::News(id) => tokio::select! {
                news = self.news(&id) => answered(&news),
                () = self.leaving.cancelled() => ask_again("the node is about to stop"),
            },
            TailQuestion::Page { wanted, after } => match self.tail_page(&wanted, after).await {
                Ok(page) => answered(&page),
                Err(why) => ask_again(why),
            },
            TailQuestion::Wake(event) => answered(&self.keeper.subscriptions().write(&event).await),
            TailQuestion::Erased(erasure) => {
                let subscriptions = self.keeper.subscriptions();
                let ShardReport { terms, streams: told } =
                    self.with_terms(subscriptions.erased_here(&erasure)).await;
                told.map_or_else(ask_again, |streams| answered(&ShardReport { terms, streams }))
            }
        }
    }

    fn feed(&self, id: &FeedId) -> Option<Arc<TailFeed>> {
        let feeds = self.feeds.lock();
        let (feed, found) = feeds.get(&id.node)?;
        (*feed == id.feed && found.is_whole()).then(|| found.clone())
    }

    /// Returns `false` if there is no such feed.
    fn follow(&self, follow: Follow) -> bool {
        let Follow { feed: id, begins, forgotten, follower } = follow;
        if begins {
            let feed = Arc::new(self.keeper.subscriptions().feed(id.feed));
            self.feeds.lock().insert(id.node.clone(), (id.feed, feed));
        }
        let Some(feed) = self.feed(&id) else { return false };
        for (follower, stream) in forgotten {
            feed.forget(follower, stream.as_ref());
        }
        if let Some((follower, wanted)) = follower {
            feed.follow(follower, &wanted);
        }
        true
    }

    /// Returns `None` if there is no such feed.
    async fn news(&self, id: &FeedId) -> Option<ShardReport<News>> {
        let feed = self.feed(id)?;
        let news = timeout(NEWS_TIMEOUT, feed.next(MAX_CHANGES)).await;
        let (seen, trace) = news.unwrap_or_default();
        let news = News::new(seen, trace.as_deref());
        // The feed may have been replaced while this request waited, and changes with it.
        self.feed(id)?;
        // The changes are durable, even if the shard has another owner by now.
        let terms = self.state(|state, _| state.terms().clone());
        Some(ShardReport { terms, streams: news })
    }

    /// The tails of streams on the shards of this node.
    pub(crate) async fn tail_page(
        &self,
        wanted: &WantedStreams,
        after: Option<StreamName>,
    ) -> Result<ShardReport<TailPage>, streamkeeper::Unavailable> {
        let page = self.with_terms(async {
            let here = self.terms();
            let is_here = |name: &&StreamName| here.contains_key(&self.storage.shard_of(name));
            let streams = wanted.streams.iter().filter(is_here).cloned().collect();
            let wanted = WantedStreams { pattern: wanted.pattern.clone(), streams };
            self.keeper.subscriptions().tail_page(&wanted, after.as_ref()).await
        });
        let ShardReport { terms, streams } = page.await;
        Ok(ShardReport { terms, streams: streams? })
    }
}
