//! Epochs that the caller has chosen.

use streamkeeper_client::{AppendError, WriterError};

use crate::kit::{Bench, Fault};

#[tokio::test]
async fn a_lost_response_does_not_hide_a_used_epoch() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    for (epoch, item, is_stored) in [(3, "one,", true), (3, "lost", false), (4, "two", true)] {
        bench.proxy.script("POST", &[Fault::DropAnswer]);
        let writer = stream.writer("till").epoch(epoch).start().unwrap();
        writer.append(item).await.unwrap();
        match writer.detach().await {
            Err(WriterError::Failed { error: AppendError::StaleEpoch { .. }, outcome_unknown }) => {
                assert!(!is_stored && !outcome_unknown, "{item}");
            }
            other => assert!(is_stored && other.is_ok(), "{item}: {other:?}"),
        }
    }
    assert_eq!(bench.content("a").await, "one,two");
}
