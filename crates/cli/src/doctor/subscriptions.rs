//! Finds the subscriptions whose work has waited too long.

use std::cmp::Reverse;
use std::time::Duration;

use futures::TryStreamExt;
use streamkeeper_client::subscriptions::{Backlog, ListedSubscription};
use streamkeeper_client::{Client, ListError, RequestError, RetryPolicy};

use crate::backlog;
use crate::findings::{Findings, Severity};
use crate::terminal::exit::Failure;
use crate::terminal::notes::{counted, for_shell, plain_line};

/// Maximum number of subscriptions that are named.
const MOST_NAMED: usize = 20;

/// Reports on the subscriptions that the client may read.
pub(super) async fn check(findings: &mut Findings, client: &Client, max_wait: Duration) {
    match list(client).await {
        Ok(found) => {
            judge(&found, max_wait).iter().for_each(|(level, text)| findings.report(*level, text));
        }
        Err(failure) => not_checked(findings, &failure),
    }
}

/// A server is healthy even if this command lacks a token, or has only its admin address.
pub(super) fn not_checked(findings: &mut Findings, why: &Failure) {
    let why = plain_line(&why.to_string());
    findings.report(Severity::Skipped, &format!("subscriptions: not checked: {why}"));
}

async fn list(client: &Client) -> Result<Vec<ListedSubscription>, Failure> {
    let listing = client.with_retry(RetryPolicy::never())?.subscriptions("").page_size(1000);
    listing.all().try_collect().await.map_err(|error| match error {
        ListError::NotOffered { .. } | ListError::Request(RequestError::Network { .. }) => {
            let reason = format!("{} does not list them", client.url());
            Failure::general(reason)
                .then("Pass the URL at which clients reach the streams, and no key with a tenant")
                .then("Listing may also be disabled")
        }
        error => error.into(),
    })
}

fn judge(found: &[ListedSubscription], max_wait: Duration) -> Vec<(Severity, String)> {
    let is_fine = |backlog: Backlog| backlog.oldest <= max_wait;
    let mut late: Vec<_> = found.iter().filter(|it| !it.backlog.is_some_and(is_fine)).collect();
    let max_wait = humantime::format_duration(max_wait);
    if late.is_empty() {
        let count = found.len();
        // A listing does not show whether the server has omitted subscriptions.
        let text = format!(
            "subscriptions: {count}, and no work has waited more than {max_wait}. \
             Only those that your credentials may see were checked"
        );
        return vec![(Severity::Ok, text)];
    }
    late.sort_by_key(|found| Reverse(found.backlog.map(|backlog| backlog.oldest)));
    let mut texts: Vec<String> = late.iter().take(MOST_NAMED).copied().map(describe).collect();
    if late.len() > MOST_NAMED {
        let more = counted((late.len() - MOST_NAMED) as u64, "more subscription");
        texts.push(format!("and {more}, which `streamkeeper sub list` shows"));
    }
    texts.into_iter().map(|text| (Severity::Warning, text)).collect()
}

fn describe(found: &ListedSubscription) -> String {
    let id = &found.id;
    let Some(backlog) = &found.backlog else {
        return plain_line(&format!("subscription {id}: the server does not report its backlog"));
    };
    let summary = backlog::summary(backlog);
    let workers = counted(backlog.workers as u64, "worker");
    let next = format!("`streamkeeper sub show {}` shows the streams", for_shell(id));
    plain_line(&format!("subscription {id}: work waits too long: {summary}; {workers}. {next}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn waiting(seconds: u64) -> ListedSubscription {
        let backlog = json!({
            "streams": 1, "bytes": 1, "running": 0, "failing": 0, "workers": 0,
            "oldest_ms": seconds * 1000, "full": false,
        });
        let id = format!("s{seconds}");
        let listed = json!({ "id": id, "type": "webhook", "status": "active", "backlog": backlog });
        serde_json::from_value(listed).expect("a subscription")
    }

    #[test]
    fn only_the_longest_waits_are_named() {
        let found: Vec<_> = (0..=32).map(waiting).collect();
        let findings = judge(&found, Duration::from_secs(10));
        assert_eq!(findings.len(), MOST_NAMED + 1);
        assert!(findings[0].1.starts_with("subscription s32: "), "{findings:?}");
        assert!(findings[MOST_NAMED].1.starts_with("and 2 more subscriptions"), "{findings:?}");
    }

    #[test]
    fn an_unknown_backlog_is_not_reported_as_empty() {
        let mut found = waiting(0);
        found.backlog = None;
        assert_eq!(judge(&[found], Duration::MAX)[0].0, Severity::Warning);
    }
}
