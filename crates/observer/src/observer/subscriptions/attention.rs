//! The subscriptions that the front page names, because they fail or lack a worker.

use std::time::Duration;

use futures::{StreamExt, stream};
use maud::{Html, html};
use streamkeeper::Streamkeeper;
use streamkeeper::protocol::subscription::{Backlog, Description, LinkPage, SubscriptionId};
use tokio::time::sleep;

use super::backlog;
use crate::format;

/// The maximum number of subscriptions that are named.
const SHOWN: usize = 5;

/// The number of subscriptions that are asked at once.
const CONCURRENCY: usize = 32;

/// The time for all answers. The page must also appear while the storage hangs.
const PATIENCE: Duration = Duration::from_secs(3);

/// The subscriptions that need attention.
pub(in crate::observer) struct Attention {
    /// The longest wait is first.
    troubled: Vec<(Description, Backlog)>,
    /// The number of subscriptions that have not answered in time.
    silent: usize,
}

impl Attention {
    /// Asks the subscriptions of this system.
    pub(in crate::observer) async fn find(keeper: &Streamkeeper) -> Self {
        let ids = keeper.subscriptions().running();
        let asked = ids.len();
        let answers = stream::iter(ids).map(|id| trouble(keeper, id)).buffer_unordered(CONCURRENCY);
        let answers: Vec<_> = answers.take_until(sleep(PATIENCE)).collect().await;
        let silent = asked - answers.len();
        let mut troubled: Vec<_> = answers.into_iter().flatten().collect();
        troubled
            .sort_by(|(a, of_a), (b, of_b)| of_b.oldest.cmp(&of_a.oldest).then(a.id.cmp(&b.id)));
        Self { troubled, silent }
    }

    pub(in crate::observer) fn is_needed(&self) -> bool {
        !self.troubled.is_empty() || self.silent > 0
    }

    /// Renders items for the list of findings.
    pub(in crate::observer) fn items(&self) -> Html {
        let count = |count: usize| format::count(count as u64);
        html! {
            @for (found, backlog) in self.troubled.iter().take(SHOWN) { (item(found, *backlog)) }
            @if self.troubled.len() > SHOWN {
                li.warn { a href="subscriptions" { (count(self.troubled.len())) " subscriptions need attention" } }
            }
            @if self.silent > 0 {
                li.warn { a href="subscriptions" { "Subscriptions that have not answered in time: " (count(self.silent)) } }
            }
        }
    }
}

/// Returns a subscription if it needs attention. A failure of the storage has a finding of its own.
async fn trouble(keeper: &Streamkeeper, id: SubscriptionId) -> Option<(Description, Backlog)> {
    let subscriptions = keeper.subscriptions();
    let backlog = subscriptions.backlog(&id).await.ok().filter(|backlog| !backlog.is_empty())?;
    let found = subscriptions.get_page(&id, LinkPage { after: None, limit: 1 }).await.ok()?;
    let is_troubled =
        backlog::is_failing(&found, backlog) || backlog::lacks_worker(&found, backlog);
    is_troubled.then_some((found, backlog))
}

fn item(found: &Description, backlog: Backlog) -> Html {
    let trouble = match (backlog::is_failing(found, backlog), backlog::lacks_worker(found, backlog))
    {
        (true, true) => "is failing, and has no worker",
        (true, false) => "is failing",
        (false, _) => "has no worker",
    };
    html! {
        li.warn {
            "The subscription " a href={ "subscriptions/" (format::segment(found.id.as_str())) } { (found.id) }
            " " (trouble) ". Pending: " (backlog::amount(backlog)) ". Longest wait: " (format::duration(backlog.oldest))
        }
    }
}
