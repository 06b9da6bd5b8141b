//! The retention of the stream in which `StreamOffsets` stores its offsets.

use streamkeeper_client::RetentionLimits;
use streamkeeper_client::consumer::{OffsetStore, StreamOffsets};
use tokio::time::sleep;

use crate::supervised_readers::{MINUTE, system};

#[tokio::test(start_paused = true)]
async fn a_new_stream_retains_only_the_latest_offsets() {
    let (_keeper, client) = system().await;
    for loads_first in [false, true] {
        let stream = client.stream(&format!("offsets/{loads_first}"));
        let offsets = StreamOffsets::new(stream.clone());
        if loads_first {
            assert_eq!(offsets.load().await.unwrap(), None);
        }
        for offset in 0..100 {
            offsets.save(offset.to_string().into()).await.unwrap();
        }
        offsets.save_start("100".into()).await.unwrap();
        sleep(5 * MINUTE).await;
        assert_eq!(stream.head().await.unwrap().message_count, Some(10));
        assert_eq!(offsets.load().await.unwrap(), Some("100".into()));
        assert!(offsets.is_at_start().await.unwrap());
    }
}

#[tokio::test(start_paused = true)]
async fn an_existing_stream_is_accepted_and_its_trimmed_offset_is_no_first_start() {
    let (_keeper, client) = system().await;
    let stream = client.stream("offsets");
    let limits = RetentionLimits { max_age: Some(MINUTE), ..RetentionLimits::default() };
    stream.create().content_type("text/plain").retention(limits).await.unwrap();
    let offsets = StreamOffsets::new(stream.clone());
    assert_eq!(offsets.load().await.unwrap(), None);
    offsets.save("7".into()).await.unwrap();
    assert_eq!(offsets.load().await.unwrap(), Some("7".into()));

    sleep(5 * MINUTE).await;
    let error = offsets.load().await.unwrap_err().to_string();
    assert!(error.contains("/offsets were trimmed"), "{error}");
    stream.delete().await.unwrap();
    assert_eq!(offsets.load().await.unwrap(), None);
}
