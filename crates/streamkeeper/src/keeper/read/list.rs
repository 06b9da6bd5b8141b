//! Listing the names of readable streams.

use futures::{StreamExt, TryStreamExt, stream};
use serde::Serialize;
use streamkeeper_protocol::{RESERVED_SEGMENT, StreamName};
use streamkeeper_storage::NamePages;

use crate::{ListError, Streamkeeper, Unavailable};

/// The number of streams that a listing checks concurrently.
const LOOKS: usize = 16;

/// A page of stream names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Listing {
    /// The names, sorted by their bytes.
    pub names: Vec<StreamName>,
    /// The `after` of the next page; `None` if there are no more. The next page may be empty.
    pub next: Option<StreamName>,
}

impl Streamkeeper {
    /// Returns the names that begin with `prefix` and come after `after`, at most `limit` of them
    /// (at least one). Start with `None` and continue with [`Listing::next`].
    ///
    /// Lists readable streams only: none that was deleted or has expired, and none of the
    /// protocol's own (below `__ds`). A stream with damaged data is listed. Starts no actor and
    /// renews no TTL. A stream that is created or deleted meanwhile may or may not be on the page.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use streamkeeper::{CreateRequest, StreamName, Streamkeeper};
    ///
    /// let keeper = Streamkeeper::builder().memory().start().await?;
    /// for name in ["chat/1", "chat/2", "orders"] {
    ///     keeper.create(StreamName::new(name)?, CreateRequest::text()).await?;
    /// }
    /// let first = keeper.list("chat/", None, 1).await?;
    /// assert_eq!(first.names[0].as_str(), "chat/1");
    /// let second = keeper.list("chat/", first.next.as_ref(), 10).await?;
    /// assert_eq!(second.names[0].as_str(), "chat/2");
    /// assert_eq!(second.next, None);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn list(
        &self,
        prefix: &str,
        after: Option<&StreamName>,
        limit: usize,
    ) -> Result<Listing, ListError> {
        self.system.runtime.check_running()?;
        let limit = limit.max(1);
        let mut names = Vec::new();
        let mut pages = NamePages::below(&*self.system.runtime.storage, prefix, after);
        loop {
            let wanted = (limit - names.len()).max(LOOKS);
            let found = pages.next(wanted).await.map_err(Unavailable::from)?;
            let Some(found) = found else { return Ok(Listing { names, next: None }) };
            let mut readable = stream::iter(found)
                .map(|name| {
                    let registry = self.system.registry.clone();
                    async move {
                        let shown = !is_reserved(&name) && registry.is_readable(&name).await?;
                        Ok::<_, Unavailable>((name, shown))
                    }
                })
                .buffered(LOOKS);
            while let Some((name, shown)) = readable.try_next().await? {
                if shown {
                    names.push(name);
                }
                if names.len() == limit {
                    let next = names.last().cloned();
                    return Ok(Listing { names, next });
                }
            }
        }
    }
}

fn is_reserved(name: &StreamName) -> bool {
    name.as_str().split('/').next() == Some(RESERVED_SEGMENT)
}
