//! Finds a server's base path where a URL does not show it.
//!
//! `--base-path` may be longer than `/v1/stream`, or begin like the URL of a page. Behind a proxy,
//! the default path then belongs to another server, which would report success for streams that it
//! does not have.

use streamkeeper_client::{Client, UrlKind};

use super::name;
use crate::terminal::exit::Failure;

/// The server that stores the streams with a prefix, and the prefix that they have there.
pub(crate) async fn of_prefix(client: Client, prefix: String) -> Result<(Client, String), Failure> {
    let stream = client.stream(&prefix);
    Search { prober: client.clone(), client }.within(prefix, stream.url()).await
}

/// A search for a base path other than that of `client`.
pub(super) struct Search {
    pub(super) client: Client,
    /// The same client, which retries for as long as the command waits for its server.
    pub(super) prober: Client,
}

impl Search {
    /// Looks for a base path within `path`, which is the end of `url`. Returns the client and the
    /// rest of the path for the longest one, or else the first client and `path`.
    pub(super) async fn within(self, path: String, url: &str) -> Result<(Client, String), Failure> {
        if path.rsplit_once('/').is_some_and(|(folders, _)| name::has_dots(folders)) {
            return Ok((self.client, path));
        }
        let url = url.split(['?', '#']).next().unwrap_or_default();
        let folders = url.rmatch_indices('/').take(path.matches('/').count());
        for folder in folders.map(|(end, _)| &url[..end]) {
            if let Some(found) = self.at(folder).await? {
                return Ok((found, name::read_prefix(url, folder)?.path));
            }
        }
        Ok((self.client, path))
    }

    /// Returns a client for `url` if that is a base path.
    pub(super) async fn at(&self, url: &str) -> Result<Option<Client>, Failure> {
        let is_base_path = !url.contains(['?', '#']) && self.probe(url).await? == UrlKind::BasePath;
        Ok(is_base_path.then(|| self.client.at_url(url)))
    }

    /// A proxy may send the URL of a page to another application, which must not receive the token.
    async fn probe(&self, url: &str) -> Result<UrlKind, Failure> {
        if !url.starts_with(&format!("{}/", self.client.url())) {
            let anonymous = self.prober.anonymous();
            let kind = anonymous.at_url(url).probe().await?;
            // Only the token can find a server behind a login. But if the default base path is open,
            // or has another kind of login, this one is an application's.
            let may_hide_server = matches!(kind, UrlKind::Protected | UrlKind::Redirected)
                && [kind, UrlKind::Other].contains(&anonymous.probe().await?);
            if !may_hide_server {
                return Ok(kind);
            }
        }
        Ok(self.prober.at_url(url).probe().await?)
    }
}
