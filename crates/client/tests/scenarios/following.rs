//! Following: catch-up first and then live, nothing lost or repeated.

use std::assert_matches;
use std::time::Duration;

use futures::StreamExt;
use streamkeeper_client::{Live, ReadError, StreamOffset, StreamStatus};
use streamkeeper_testkit::spawn;
use streamkeeper_testkit_http::Setup;

use crate::kit::{Bench, Fault, quick};

const MODES: [Live; 3] = [Live::LongPoll, Live::Sse, Live::Auto];

#[tokio::test]
async fn every_mode_reads_what_there_is_and_what_comes_up_to_the_end() {
    for live in MODES {
        let bench = Bench::start().await;
        let stream = bench.stream("a", "text/plain").await;
        let writer = bench.direct.stream("a");
        writer.append("one,").await.unwrap();
        let mut batches = stream.follow(StreamOffset::beginning(), live);
        let first = batches.next().await.unwrap().unwrap();
        assert!(first.up_to_date && first.text().unwrap() == "one,", "{live:?}: {first:?}");
        writer.append("two,").await.unwrap();
        let second = batches.next().await.unwrap().unwrap();
        assert_eq!(second.text().unwrap(), "two,", "{live:?}");
        writer.append("three").close().await.unwrap();
        let mut rest = String::new();
        let mut closed = false;
        while let Some(batch) = batches.next().await {
            let batch = batch.unwrap();
            rest.push_str(batch.text().unwrap());
            closed = batch.closed;
        }
        assert!(closed && rest == "three", "{live:?}: {rest}");
    }
}

#[tokio::test]
async fn breaks_lose_and_repeat_nothing() {
    let breaks =
        [Fault::Drop, Fault::DropAnswer, Fault::Truncate(5), Fault::Answer(503, ""), Fault::Pass];
    for live in [Live::CatchUp, Live::LongPoll, Live::Sse, Live::Auto] {
        let mut setup = Setup::default();
        setup.options.page_bytes = 16;
        setup.options.sse_lifetime = Duration::from_millis(50);
        let bench = Bench::with(setup, quick()).await;
        let stream = bench.stream("a", "application/json").await;
        for number in 0..40 {
            bench.direct.stream("a").append(number.to_string()).await.unwrap();
        }
        bench.direct.stream("a").close().await.unwrap();
        for fault in breaks.iter().cycle().take(15) {
            bench.proxy.script("GET", std::slice::from_ref(fault));
        }
        let mut items = Vec::new();
        let mut batches = stream.follow(StreamOffset::beginning(), live).json::<u32>();
        while let Some(batch) = batches.next().await {
            items.extend(batch.unwrap().items);
        }
        assert_eq!(items, (0..40).collect::<Vec<_>>(), "{live:?}");
    }
}

#[tokio::test]
async fn one_page_can_be_waited_for() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "application/json").await;
    let nothing = stream.read_or_wait("-1", Duration::from_millis(20)).await.unwrap();
    assert!(nothing.data.is_empty() && nothing.up_to_date && !nothing.closed, "{nothing:?}");
    let next = nothing.next_offset;
    let long = Duration::from_secs(20);
    let appended = async {
        tokio::time::sleep(Duration::from_millis(50)).await;
        bench.direct.stream("a").append("1").await.unwrap();
    };
    let (page, ()) = tokio::join!(stream.read_or_wait(next, long), appended);
    let page = page.unwrap();
    assert_eq!(page.items::<u32>().unwrap(), [1]);
    bench.direct.stream("a").close().await.unwrap();
    assert!(stream.read_or_wait(page.next_offset, long).await.unwrap().closed);
}

/// Events cannot carry a carriage return, and no bytes that are not UTF-8.
#[tokio::test]
async fn live_data_has_the_bytes_that_are_stored() {
    let latin = &b"caf\xe9"[..];
    let cr = &b"one\r"[..];
    let lf = &b"\ntwo\r\n\r"[..];
    for content_type in ["text/plain", "text/csv; charset=iso-8859-1", "Text/HTML", "image/png"] {
        for live in [Live::Auto, Live::LongPoll] {
            let bench = Bench::start().await;
            let stream = bench.stream("a", content_type).await;
            let mut batches = stream.follow("-1", live);
            assert!(batches.next().await.unwrap().unwrap().up_to_date);
            let writer = bench.direct.stream("a");
            for data in [latin, cr, lf] {
                writer.append(data).await.unwrap();
                let batch = batches.next().await.unwrap().unwrap();
                assert_eq!(batch.data, data, "{content_type}, {live:?}");
            }
        }
    }
}

#[tokio::test]
async fn sse_that_ends_at_once_becomes_long_polling() {
    let mut setup = Setup::default();
    setup.options.sse_lifetime = std::time::Duration::from_millis(1);
    let bench = Bench::with(setup, quick()).await;
    let stream = bench.stream("a", "application/json").await;
    let mut batches = stream.follow(StreamOffset::beginning(), Live::Auto);
    assert!(batches.next().await.unwrap().unwrap().up_to_date);
    let gate = std::sync::Arc::new(tokio::sync::Notify::new());
    let reading = spawn(async move { batches.next().await.unwrap().unwrap() });
    // Data comes only when the client has given SSE up.
    let long_polls = || bench.proxy.lines("GET").iter().any(|line| line.contains("live=long-poll"));
    while !long_polls() {
        tokio::task::yield_now().await;
    }
    drop(gate);
    bench.direct.stream("a").append("1").await.unwrap();
    assert_eq!(reading.await.unwrap().items::<u32>().unwrap(), [1]);
    let sse = bench.proxy.lines("GET").iter().filter(|line| line.contains("live=sse")).count();
    assert_eq!(sse, 3);
}

#[tokio::test]
async fn parameters_have_one_order_and_cursors_are_echoed() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await.with_parameter("a", "1 2");
    let stream = stream.with_parameter("zone", "x");
    let mut batches = stream.follow("-1", Live::LongPoll);
    batches.next().await.unwrap().unwrap();
    let writer = bench.direct.stream("a");
    for text in ["one", "two"] {
        writer.append(text).await.unwrap();
        assert_eq!(batches.next().await.unwrap().unwrap().text().unwrap(), text);
    }
    let lines = bench.proxy.lines("GET");
    assert!(lines[0].contains("/a?a=1+2&offset=-1&zone=x "), "{lines:?}");
    assert!(lines[2].contains("?a=1+2&cursor="), "{lines:?}");
    assert!(lines[2].contains("&live=long-poll&offset="), "{lines:?}");
}

#[tokio::test]
async fn a_stream_that_is_deleted_ends_the_reading_with_an_error() {
    let bench = Bench::start().await;
    let stream = bench.stream("a", "text/plain").await;
    let mut batches = stream.follow("-1", Live::LongPoll);
    batches.next().await.unwrap().unwrap();
    bench.direct.stream("a").delete().await.unwrap();
    let error = batches.next().await.unwrap().unwrap_err();
    assert_matches!(error, ReadError::Deleted { .. });
    assert!(batches.next().await.is_none());
}

#[tokio::test]
async fn many_streams_are_followed_over_breaks_without_loss_or_repetition() {
    let mut setup = Setup::default();
    setup.options.sse_lifetime = std::time::Duration::from_millis(50);
    let bench = Bench::with(setup, quick()).await;
    let names = ["m/1", "m/2", "m/3"];
    for name in names {
        bench.stream(name, "application/json").await;
    }
    let breaks = [Fault::Truncate(150), Fault::Drop, Fault::Answer(503, ""), Fault::Truncate(5)];
    let mut seen = std::collections::BTreeMap::<String, Vec<u32>>::new();
    let mut offset = StreamOffset::beginning();
    let mut closed = 0;
    let select =
        |offset| names.into_iter().fold(bench.client.follow_many(offset), |m, n| m.stream(n));
    let mut updates = select(offset.clone());
    for round in 0..20 {
        bench.proxy.script("GET", &breaks);
        for name in names {
            let writer = bench.direct.stream(name);
            writer.append(round.to_string()).await.unwrap();
            if round == 19 {
                writer.close().await.unwrap();
            }
        }
        let is_last = |items: &Vec<u32>| items.last() == Some(&round);
        while seen.values().filter(|items| is_last(items)).count() < names.len()
            || round == 19 && closed < names.len()
        {
            let batch = updates.next().await.unwrap().unwrap();
            offset = batch.next_offset.clone();
            for update in batch.updates {
                closed += usize::from(update.status == Some(StreamStatus::Closed));
                let items = update.items::<u32>().unwrap();
                seen.entry(update.stream).or_default().extend(items);
            }
        }
        // A later reader continues at the stored position.
        if round % 5 == 0 {
            updates = select(offset.clone());
        }
    }
    assert!(seen.values().all(|items| *items == (0..20).collect::<Vec<_>>()), "{seen:?}");
    assert!(updates.next().await.is_none(), "all streams are closed");
}

#[tokio::test]
async fn a_server_that_follows_one_stream_only_is_named_in_the_error() {
    let bench = Bench::start().await;
    bench.proxy.script(
        "GET",
        &[Fault::Text(404, "Stream not found"), Fault::Answer(200, "stream-next-offset: 1\r\n")],
    );
    for _ in 0..2 {
        let error = bench.client.follow_many("now").next().await.unwrap().unwrap_err();
        assert!(error.to_string().contains("cannot follow many streams"), "{error}");
    }
}
