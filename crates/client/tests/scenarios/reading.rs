//! Creates, appends, reads and closes, and checks the results of the handles.

use std::assert_matches;
use std::time::Duration;

use futures::StreamExt;
use serde::{Deserialize, Serialize};
use streamkeeper_client::{
    AppendError, CreateError, Live, ReadError, RetentionLimits, StreamError,
};
use streamkeeper_testkit_http::Setup;

use crate::kit::{Bench, Fault, quick};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Order {
    number: u64,
    note: String,
}

fn order(number: u64) -> Order {
    Order { number, note: "é €".to_owned() }
}

#[tokio::test]
async fn a_stream_is_created_described_and_deleted() {
    let bench = Bench::start().await;
    let stream = bench.client.stream("shop/orders 1");
    let created = stream.create().content_type("text/plain").ttl(Duration::from_secs(60));
    assert!(created.clone().await.unwrap().created && !created.await.unwrap().created);
    let error = stream.create().content_type("image/png").await.unwrap_err();
    assert_matches!(error, CreateError::Conflict { .. });
    // Another TTL is a conflict for `create`, but not for `ensure`.
    assert!(!stream.create().content_type("text/plain").ensure().await.unwrap().created);
    assert!(stream.create().content_type("image/png").ensure().await.is_err());
    let metadata = stream.head().await.unwrap();
    assert_eq!(metadata.content_type, "text/plain");
    assert_eq!(metadata.ttl, Some(Duration::from_secs(60)));
    assert!(!metadata.closed);
    stream.delete().await.unwrap();
    let error = stream.head().await.unwrap_err();
    assert_matches!(error, StreamError::NotFound { .. });
}

/// The client accepts compression, so the compressed page is smaller than its content.
#[tokio::test]
async fn a_compressed_page_that_breaks_off_is_read_again() {
    let bench = Bench::start().await;
    let stream = bench.stream("numbers", "text/plain").await;
    let numbers: String = (0..50_000).map(|number| format!("{number},")).collect();
    stream.append(numbers.clone()).await.unwrap();
    // Otherwise the client may find that the server is near enough for uncompressed pages.
    let stream = stream.with_header(http::header::ACCEPT_ENCODING, "gzip");
    bench.proxy.script("GET", &[Fault::Truncate(20_000), Fault::Corrupt, Fault::Pass]);
    let all = stream.read_all("-1").await.unwrap();
    assert!(all.text().unwrap() == numbers);
    assert!(bench.proxy.is_done());
}

#[tokio::test]
async fn json_items_are_items_whatever_the_pages() {
    let mut setup = Setup::default();
    setup.options.page_bytes = 64;
    let bench = Bench::with(setup, quick()).await;
    let stream = bench.stream("a", "application/json").await;
    assert_eq!(stream.read_json::<Order>("-1").await.unwrap().items, []);
    for number in 0..20 {
        stream.append_json(&order(number)).unwrap().await.unwrap();
    }
    let all = stream.read_json::<Order>("-1").await.unwrap();
    assert_eq!(all.items, (0..20).map(order).collect::<Vec<_>>());
    // An array is one item.
    let nested = bench.stream("b", "application/json").await;
    nested.append_json(&[[1, 2], [3, 4]]).unwrap().await.unwrap();
    assert_eq!(nested.read_json::<[[u8; 2]; 2]>("-1").await.unwrap().items, [[[1, 2], [3, 4]]]);
    let error = stream.read_json::<u64>("-1").await.unwrap_err();
    assert_matches!(error, ReadError::Items { .. });
    bench.proxy.script("GET", &[Fault::Corrupt]);
    assert_matches!(stream.read_json::<Order>("-1").await, Err(ReadError::Items { .. }));
}

#[tokio::test]
async fn refusals_say_why() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    stream.append("1").seq("b").await.unwrap();
    let error = stream.append("2").seq("a").await.unwrap_err();
    assert_matches!(error, AppendError::SeqRegression { .. });
    let error = stream.append("{}").content_type("application/json").await.unwrap_err();
    assert_matches!(error, AppendError::ContentTypeMismatch { .. });
    stream.append("2").producer("p", 1, 0).await.unwrap();
    let error = stream.append("3").producer("p", 0, 1).await.unwrap_err();
    assert_matches!(error, AppendError::StaleEpoch { current: 1, .. });
    let error = stream.append("3").producer("p", 1, 5).await.unwrap_err();
    let gap = matches!(error, AppendError::SequenceGap { expected: 1, received: 5, .. });
    assert!(gap, "{error}");
    let end = stream.append("4").close().await.unwrap();
    assert!(end.closed);
    let error = stream.append("5").await.unwrap_err();
    let AppendError::Closed { next_offset, .. } = error else { panic!("{error}") };
    assert_eq!(next_offset, end.next_offset);
    assert_eq!(bench.content("a").await, "124");
    let error = bench.client.stream("none").append("x").await.unwrap_err();
    assert_matches!(error, AppendError::NotFound { .. });
}

#[tokio::test]
async fn a_fork_begins_with_its_source() {
    let bench = Bench::start().await;
    let source = bench.stream("a", "text/plain").await;
    let first = source.append("one,").await.unwrap().next_offset.unwrap();
    source.append("two").await.unwrap();
    source.fork("b").fork_offset(first).await.unwrap();
    bench.client.stream("b").append("other").await.unwrap();
    assert_eq!(bench.content("b").await, "one,other");
    let error = bench.client.stream("none").fork("c").await.unwrap_err();
    assert_matches!(error, CreateError::SourceNotFound { .. });
}

#[tokio::test]
async fn reading_data_removed_by_retention_is_an_error_with_the_earliest_offset() {
    const REMOVED: Fault =
        Fault::Answer(410, "stream-earliest-offset: 0000000000000000_0000000000000000\r\n");
    let bench = Bench::start().await;
    let stream = bench.client.stream("a");
    let limits = RetentionLimits { max_messages: Some(1), ..RetentionLimits::default() };
    stream.create().content_type("text/plain").retention(limits).await.unwrap();
    assert_eq!(stream.head().await.unwrap().retention, limits);
    stream.append("one,two").await.unwrap();
    bench.proxy.script("GET", &[REMOVED, REMOVED]);
    let error = stream.read("-1").await.unwrap_err();
    let ReadError::Gone { earliest, .. } = &error else { panic!("{error}") };
    assert!(
        !stream
            .follow("-1", Live::CatchUp)
            .skip_ahead()
            .next()
            .await
            .unwrap()
            .unwrap()
            .data
            .is_empty()
    );
    assert!(!stream.read(earliest.clone()).await.unwrap().data.is_empty());
    bench.proxy.script("GET", &[REMOVED]);
    assert!(stream.follow("-1", Live::CatchUp).next().await.unwrap().is_err());
}
