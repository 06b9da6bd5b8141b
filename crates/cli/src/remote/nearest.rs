//! Suggests the next step for a stream that does not exist: the nearest name, or another URL.

use std::time::Duration;

use streamkeeper_client::{Client, ListError, RetryPolicy};
use tokio::time::timeout;

use crate::terminal::exit::Failure;
use crate::terminal::notes::for_shell;

/// Maximum edit distance at which a name counts as misspelt.
const NEAR: usize = 3;

/// Time limit of the search, which must not delay the error.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Adds the nearest name to the failure of a request for a stream that does not exist, or the hint
/// that the URL may be wrong.
pub(crate) async fn or_nearest<T, E: Into<Failure>>(
    client: &Client,
    path: &str,
    result: Result<T, E>,
) -> Result<T, Failure> {
    let failure = match result.map_err(Into::into) {
        Err(failure) if failure.is_missing() => failure,
        result => return result,
    };
    Err(match timeout(TIMEOUT, search(client, path)).await {
        Ok(Ok(near)) => failure.suggest(near.map(|name| for_shell(&name).into_owned())),
        Ok(Err(ListError::NotOffered { .. })) => failure.suggest_other_url(client.url()),
        Ok(Err(_)) | Err(_) => failure,
    })
}

/// Adds the hint that the URL may be wrong to the failure of a request for something else that does
/// not exist.
pub(crate) async fn or_other_url<T, E: Into<Failure>>(
    client: &Client,
    result: Result<T, E>,
) -> Result<T, Failure> {
    let failure = match result.map_err(Into::into) {
        Err(failure) if failure.is_missing() => failure,
        result => return result,
    };
    match client.list("").page_size(1).page().await {
        Err(ListError::NotOffered { .. }) => Err(failure.suggest_other_url(client.url())),
        _ => Err(failure),
    }
}

/// The nearest of the first thousand names, and of the first thousand with the same beginning.
async fn search(client: &Client, path: &str) -> Result<Option<String>, ListError> {
    let client = client.with_retry(RetryPolicy::never()).unwrap_or_else(|_| client.clone());
    let begin: String = path.chars().take(path.chars().count().min(3)).collect();
    let mut names = Vec::new();
    for prefix in ["", begin.as_str()] {
        names.extend(client.list(prefix).page_size(1000).page().await?.streams);
    }
    Ok(nearest(path, names.into_iter().map(|stream| stream.name)))
}

fn nearest(path: &str, names: impl Iterator<Item = String>) -> Option<String> {
    let distance = |name: &str| {
        if name.eq_ignore_ascii_case(path) { 0 } else { strsim::damerau_levenshtein(path, name) }
    };
    let near = names.map(|name| (distance(&name), name)).min()?;
    // In a short name, three letters are most of it.
    let limit = NEAR.min(path.chars().count() / 2);
    (near.0 <= limit).then_some(near.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_similar_name_is_suggested() {
        let names = || ["orders", "logs/app", "a"].into_iter().map(str::to_owned);
        for (path, name) in [
            ("order", Some("orders")),
            ("ORDERS", Some("orders")),
            ("log/app", Some("logs/app")),
            ("b", None),
            ("invoices", None),
        ] {
            assert_eq!(nearest(path, names()).as_deref(), name, "{path}");
        }
    }
}
