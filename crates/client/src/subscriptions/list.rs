//! Lists the subscriptions of a server page by page. An extension of the protocol.

use futures::{TryStreamExt, stream};
use http::Method;
use serde::Deserialize;

use super::Backlog;
use crate::{Client, List, ListError};

/// A listing of subscriptions, sorted bytewise by id. Requests are only sent when pages are polled.
///
/// The server must support this listing, as Streamkeeper does. It contains the subscriptions that
/// the client may read.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
/// use streamkeeper_client::SubscriptionSpec;
///
/// client.stream("wakes").create().content_type("application/json").await?;
/// for id in ["mail", "resize-large", "resize-small"] {
///     let spec = SubscriptionSpec::pull_wake("wakes").pattern("images/*");
///     client.subscription(id).create(&spec).await?;
/// }
/// let found = client.subscriptions("resize-").all();
/// let ids: Vec<String> = found.map_ok(|found| found.id).try_collect().await?;
/// assert_eq!(ids, ["resize-large", "resize-small"]);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a listing sends nothing before a page is asked for"]
pub struct ListSubscriptions(List);

/// A subscription in a listing.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
/// use streamkeeper_client::SubscriptionSpec;
/// use streamkeeper_client::subscriptions::ListedSubscription;
///
/// client.stream("wakes").create().content_type("application/json").await?;
/// let spec = SubscriptionSpec::pull_wake("wakes").pattern("images/*");
/// client.subscription("resize").create(&spec).await?;
/// let all: Vec<ListedSubscription> = client.subscriptions("").all().try_collect().await?;
/// assert_eq!((all[0].kind.as_str(), all[0].status.as_str()), ("pull-wake", "active"));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ListedSubscription {
    /// The id, in the form that [`Client::subscription`] takes.
    pub id: String,
    /// `webhook` or `pull-wake`.
    #[serde(rename = "type")]
    pub kind: String,
    /// `active`, or `failed` while a delivery is retried.
    pub status: String,
    /// The pattern that selects streams. `None` if all streams are named.
    pub pattern: Option<String>,
    /// A summary of the pending work. `None` if the server does not report it, or cannot at the
    /// moment.
    pub backlog: Option<Backlog>,
}

/// A page of a listing of subscriptions.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// let page = client.subscriptions("").page().await?;
/// assert!(page.subscriptions.is_empty() && page.next.is_none());
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ListedSubscriptionPage {
    /// The subscriptions. May be empty.
    pub subscriptions: Vec<ListedSubscription>,
    /// The last id on this page if there are more subscriptions. Pass it to
    /// [`after`](ListSubscriptions::after) for the next page.
    pub next: Option<String>,
}

impl Client {
    /// Lists the subscriptions whose ids start with `prefix`. An empty prefix selects all.
    pub fn subscriptions(&self, prefix: impl Into<String>) -> ListSubscriptions {
        ListSubscriptions(self.list(prefix))
    }
}

impl ListSubscriptions {
    /// Starts after this id in the sort order. The subscription need not exist.
    pub fn after(self, id: impl Into<String>) -> Self {
        Self(self.0.after(id))
    }

    /// Maximum number of subscriptions per page. Default: the server's, which is 100. Streamkeeper
    /// accepts 1 to 1000.
    pub fn page_size(self, subscriptions: usize) -> Self {
        Self(self.0.page_size(subscriptions))
    }

    /// Requests one page.
    ///
    /// # Errors
    ///
    /// The server does not support this listing, or the request failed.
    pub async fn page(&self) -> Result<ListedSubscriptionPage, ListError> {
        let client = &self.0.client;
        let call = client.call(Method::GET, format!("{}/__ds/subscriptions", client.url()));
        let context = call.context();
        let page: ListedSubscriptionPage = self.0.request(call, "subscriptions").await?;
        self.0.check_names(context, page.subscriptions.iter().map(|listed| &*listed.id))?;
        Ok(page)
    }

    /// Returns all remaining subscriptions. Requests the next page when it is needed, and ends
    /// after an error.
    pub fn all(
        self,
    ) -> impl futures::Stream<Item = Result<ListedSubscription, ListError>> + Send + Unpin {
        let pages = stream::try_unfold(Some((self, String::new())), |rest| async {
            let Some((list, after)) = rest else { return Ok(None) };
            let page = list.page().await?;
            // A server that repeats a page would cause an endless loop.
            let next = page.next.filter(|next| *next > after);
            let rest = next.map(|next| (list.after(&next), next));
            Ok::<_, ListError>(Some((stream::iter(page.subscriptions.into_iter().map(Ok)), rest)))
        });
        Box::pin(pages.try_flatten())
    }
}
