//! Lists the streams of a server page by page. An extension of the protocol.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use http::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::error::BufferedResponse;
use crate::request::Call;
use crate::{Client, RequestContext, RequestError};

/// A listing of streams, sorted bytewise by name. Requests are only sent when pages are polled.
///
/// The server must support the extension `listing`, as Streamkeeper does.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
///
/// for name in ["chat/1", "chat/2", "orders"] {
///     client.stream(name).create().await?;
/// }
/// let streams = client.list("chat/").streams();
/// let names: Vec<String> = streams.map_ok(|stream| stream.name).try_collect().await?;
/// assert_eq!(names, ["chat/1", "chat/2"]);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "a listing sends nothing before a page is asked for"]
pub struct List {
    pub(crate) client: Client,
    prefix: String,
    after: Option<String>,
    page_size: Option<usize>,
}

/// A stream in a listing.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
/// use streamkeeper_client::ListedStream;
///
/// client.stream("chat/1").create().await?;
/// let all: Vec<ListedStream> = client.list("").streams().try_collect().await?;
/// let chat = client.stream(&all[0].name);
/// assert!(!chat.head().await?.closed);
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ListedStream {
    /// The path below the base URL, in the form that [`Client::stream`] takes.
    pub name: String,
}

/// A page of a listing.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// for name in ["a", "b"] {
///     client.stream(name).create().await?;
/// }
/// let page = client.list("").page_size(1).page().await?;
/// assert_eq!((page.streams.len(), page.next.as_deref()), (1, Some("a")));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[non_exhaustive]
pub struct ListedPage {
    /// The streams. May be empty.
    pub streams: Vec<ListedStream>,
    /// The last name on this page if there are more streams. Pass it to [`after`](List::after) for
    /// the next page.
    pub next: Option<String>,
}

#[derive(Deserialize)]
struct SentPage {
    /// The list of a folder repeats the requested prefix.
    prefix: Option<String>,
    #[serde(flatten)]
    page: ListedPage,
}

/// The reason why streams could not be listed.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use streamkeeper_client::{Client, ListError};
///
/// // No server of streams is there.
/// let elsewhere = Client::new(format!("{}/a", client.url()))?;
/// assert!(matches!(elsewhere.list("").page().await, Err(ListError::NotOffered { .. })));
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ListError {
    /// The server does not support the listing.
    #[error("{context}: the server does not offer this listing: {detail}")]
    NotOffered {
        /// The failed request.
        context: RequestContext,
        /// The explanation from the server.
        detail: String,
    },
    /// Any other error.
    #[error(transparent)]
    Request(#[from] RequestError),
}

impl ListError {
    /// Whether the same listing may succeed later.
    pub fn is_retryable(&self) -> bool {
        matches!(self, Self::Request(error) if error.is_retryable())
    }

    fn from_response(context: RequestContext, response: &BufferedResponse) -> Self {
        match response.status {
            StatusCode::NOT_FOUND
            | StatusCode::METHOD_NOT_ALLOWED
            | StatusCode::NOT_IMPLEMENTED => {
                Self::NotOffered { context, detail: response.detail() }
            }
            _ => RequestError::from_response(context, response).into(),
        }
    }
}

impl Client {
    /// Lists the streams whose names start with `prefix`. An empty prefix selects all streams.
    pub fn list(&self, prefix: impl Into<String>) -> List {
        List { client: self.clone(), prefix: prefix.into(), after: None, page_size: None }
    }
}

impl List {
    /// Starts after this name in the sort order. The name need not exist.
    pub fn after(mut self, name: impl Into<String>) -> Self {
        self.after = Some(name.into());
        self
    }

    /// Maximum number of streams per page. Default: the server's, which is 100. Streamkeeper
    /// accepts 1 to 1000.
    pub fn page_size(mut self, streams: usize) -> Self {
        self.page_size = Some(streams);
        self
    }

    /// Requests one page.
    ///
    /// # Errors
    ///
    /// The server does not support listing, the response has names that were not requested, or the
    /// request failed.
    pub async fn page(&self) -> Result<ListedPage, ListError> {
        let call = self.client.call_for_names();
        let context = call.context();
        let SentPage { prefix, page } = self.request(call, "streams").await?;
        // Without the query, the URL of a folder is that of a stream.
        if self.client.0.is_folder && prefix.as_ref() != Some(&self.prefix) {
            let detail = "the response is not the list of the folder".to_owned();
            return Err(ListError::NotOffered { context, detail });
        }
        self.check_names(context, page.streams.iter().map(|stream| &*stream.name))?;
        Ok(page)
    }

    /// Fails if a page has names that were not requested. The caller might delete them.
    pub(crate) fn check_names<'a>(
        &self,
        context: RequestContext,
        mut names: impl Iterator<Item = &'a str>,
    ) -> Result<(), RequestError> {
        let is_requested = |name: &str| {
            name.starts_with(&self.prefix) && self.after.as_deref().is_none_or(|after| name > after)
        };
        let Some(name) = names.find(|name| !is_requested(name)) else { return Ok(()) };
        Err(RequestError::Protocol { context, reason: not_requested(name) })
    }

    /// Adds the selection to a request for a page, and sends it. `member` contains the names.
    pub(crate) async fn request<T: DeserializeOwned>(
        &self,
        mut call: Call,
        member: &'static str,
    ) -> Result<T, ListError> {
        call.expected.member = Some(member);
        if !self.prefix.is_empty() {
            call.parameters.push(("prefix", self.prefix.clone()));
        }
        if let Some(after) = &self.after {
            call.parameters.push(("after", after.clone()));
        }
        if let Some(limit) = self.page_size {
            call.parameters.push(("limit", limit.to_string()));
        }
        let response = self.client.execute(&call).await?;
        if !response.status.is_success() {
            return Err(ListError::from_response(call.context(), &response));
        }
        serde_json::from_slice(&response.body).map_err(|error| ListError::NotOffered {
            context: call.context(),
            detail: format!("the response is not a stream listing ({error})"),
        })
    }

    /// Returns all remaining pages. Sends one request per page, and ends after an error.
    pub fn pages(self) -> Pages {
        let pages = stream::try_unfold(Some(self), |list| async {
            let Some(list) = list else { return Ok(None) };
            let page = list.page().await?;
            // A server that repeats a page would cause an endless loop.
            let next = page.next.clone().filter(|next| Some(next) > list.after.as_ref());
            let rest = next.map(|next| Self { after: Some(next), ..list });
            Ok(Some((page, rest)))
        });
        Pages(pages.boxed())
    }

    /// Returns all remaining streams. Requests the next page when it is needed.
    pub fn streams(self) -> impl futures::Stream<Item = Result<ListedStream, ListError>> + Send {
        self.pages().map_ok(|page| stream::iter(page.streams).map(Ok)).try_flatten()
    }
}

/// The reason for refusing a response with a name outside of the request's selection.
pub(crate) fn not_requested(name: &str) -> String {
    format!("it contains {name:?}, which was not requested. A proxy may have dropped the query")
}

/// The pages of a listing. See [`List::pages`].
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let server = streamkeeper_testkit_http::Setup::default().start().await;
/// # let client =
/// #     streamkeeper_client::Client::new(format!("http://{}/v1/stream", server.address))?;
/// use futures::TryStreamExt;
///
/// for name in ["a", "b", "c"] {
///     client.stream(name).create().await?;
/// }
/// let mut pages = client.list("").page_size(2).pages();
/// while let Some(page) = pages.try_next().await? {
///     println!("{:?}", page.streams);
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "a stream does nothing unless it is polled"]
pub struct Pages(BoxStream<'static, Result<ListedPage, ListError>>);

impl futures::Stream for Pages {
    type Item = Result<ListedPage, ListError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(cx)
    }
}

impl std::fmt::Debug for Pages {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Pages").finish_non_exhaustive()
    }
}
