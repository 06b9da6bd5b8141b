//! Finds a server's base path where a URL does not show it.
//!
//! `--base-path` may be longer than `/v1/stream`, or begin like the URL of a page. Behind a proxy,
//! the default path then belongs to another server, which would report success for streams that it
//! does not have.

use streamkeeper_client::Client;

use super::name;
use crate::terminal::exit::Failure;

/// The server that stores the streams with a prefix, and the prefix that they have there.
pub(crate) async fn of_prefix(client: Client, prefix: String) -> Result<(Client, String), Failure> {
    let stream = client.stream(&prefix);
    within(client, prefix, stream.url()).await
}

/// Looks for a base path within `path`, which is the end of `url`. Returns the client and the rest of
/// the path for the longest one, or else `client` and `path`.
pub(super) async fn within(
    client: Client,
    path: String,
    url: &str,
) -> Result<(Client, String), Failure> {
    let url = url.split(['?', '#']).next().unwrap_or_default();
    let folders = url.rmatch_indices('/').take(path.matches('/').count());
    for folder in folders.map(|(end, _)| &url[..end]) {
        if let Some(found) = client.at_base_url(folder).await? {
            return Ok((found, name::read_prefix(url, folder)?.path));
        }
    }
    Ok((client, path))
}
