//! Claims of producers.

use streamkeeper::protocol::stream::AppendRejection;
use streamkeeper::protocol::{ProducerId, ProducerNote};
use streamkeeper::{AppendError, AppendRequest, CreateRequest, Streamkeeper};

fn note(text: &str) -> ProducerNote {
    ProducerNote::parse(text.as_bytes()).unwrap()
}

/// The clock stands still, so concurrent claims receive the same offer.
#[tokio::test(start_paused = true)]
async fn of_concurrent_claims_one_can_write_and_the_next_receives_its_note() {
    let clock = streamkeeper_testkit_embedded::TestClock::following_tokio(1_800_000_000_000);
    let keeper = Streamkeeper::builder().memory().clock(clock).start().await.unwrap();
    let created = keeper.create("log", CreateRequest::text()).await.unwrap();
    let job = ProducerId::parse(b"job").unwrap();
    let claim = || keeper.claim_producer("log", &job, note("0"));
    let claims = futures::future::join_all((0..5).map(|_| claim())).await;
    let mut written = 0;
    for producer in claims.into_iter().flatten().filter_map(|claim| claim.producer) {
        let line = AppendRequest::text("x").producer(producer).note(note("1"));
        match keeper.append("log", line).await {
            Ok(appended) => written += appended.next_offset.position(),
            Err(AppendError::Rejected(AppendRejection::StaleEpoch { .. })) => {}
            Err(other) => panic!("{other}"),
        }
    }
    assert_eq!(written, 1);

    keeper.close("log").await.unwrap();
    let last = claim().await.unwrap();
    assert_eq!((last.id, last.producer, last.note), (created.id, None, Some(note("1"))));
}
