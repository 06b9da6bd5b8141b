//! A benchmark run: writers and live readers in parallel, then a verification of all data.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use futures::future::{join_all, poll_immediate, try_join_all};
use hdrhistogram::Histogram;
use streamkeeper_client::{Client, Live, Stream, StreamError};
use tokio::time::{Instant, sleep_until};

use super::Bench;
use crate::chain::{Chain, read_messages};
use crate::remote::explain::is_outage;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// The results of a run.
#[derive(Debug)]
pub(super) struct Measured {
    pub(super) streams: usize,
    pub(super) size: usize,
    pub(super) messages: u64,
    pub(super) batches: u64,
    pub(super) appending: Duration,
    pub(super) reading: Duration,
    /// Time from the append to the receipt, in microseconds.
    pub(super) acknowledged: Histogram<u64>,
    /// Time from the append to the live reader, in microseconds.
    pub(super) delivered: Option<Histogram<u64>>,
}

/// The results for one stream.
struct StreamResult {
    messages: u64,
    batches: u64,
    acknowledged: Histogram<u64>,
    delivered: Option<Histogram<u64>>,
}

/// Returns the results, and the outcome of deleting the streams afterwards.
pub(super) async fn run(
    client: &Client,
    bench: &Bench,
) -> Result<(Measured, Result<(), Failure>), Failure> {
    let count = bench.streams;
    let id = RandomState::new().hash_one(count);
    let streams: Vec<_> =
        (0..count).map(|number| client.stream(&format!("bench/{id:016x}/{number}"))).collect();
    try_join_all(
        streams
            .iter()
            .map(|stream| async { stream.create().content_type("application/octet-stream").await }),
    )
    .await?;
    note(format_args!("{count} streams below {}/bench/{id:016x}", client.url()));
    let measured = measure(&streams, bench).await;
    let deleted = if bench.keep { Ok(()) } else { delete(&streams).await };
    Ok((measured?, deleted))
}

/// Fails only in an outage, because a key for benchmarks may lack the grant to delete.
async fn delete(streams: &[Stream]) -> Result<(), Failure> {
    let mut outcome = Ok(());
    for error in
        join_all(streams.iter().map(Stream::delete)).await.into_iter().filter_map(Result::err)
    {
        note(format_args!("not deleted: {error}"));
        if matches!(&error, StreamError::Request(error) if is_outage(error)) {
            outcome = Err(Failure::from(error).after_changes());
        }
    }
    outcome
}

async fn measure(streams: &[Stream], bench: &Bench) -> Result<Measured, Failure> {
    let began = Instant::now();
    let stretches =
        try_join_all(streams.iter().map(|stream| append_and_follow(stream, bench, began))).await?;
    let appending = began.elapsed();
    note(format_args!("appended; reading back"));
    let read_began = Instant::now();
    try_join_all(streams.iter().zip(&stretches).map(|(stream, stretch)| async {
        let found = verify(stream, Live::CatchUp, bench.size(), None).await?;
        if found == stretch.messages {
            Ok(())
        } else {
            let missing = format!("{} appended, {found} read", stretch.messages);
            Err(Failure::general(format!("{}: {missing}", stream.url())))
        }
    }))
    .await?;
    let reading = read_began.elapsed();
    let mut measured = Measured {
        streams: streams.len(),
        size: bench.size(),
        messages: 0,
        batches: 0,
        appending,
        reading,
        acknowledged: histogram()?,
        delivered: if bench.no_live { None } else { Some(histogram()?) },
    };
    for stretch in stretches {
        measured.messages += stretch.messages;
        measured.batches += stretch.batches;
        measured.acknowledged.add(stretch.acknowledged).map_err(Failure::general)?;
        if let (Some(all), Some(one)) = (&mut measured.delivered, stretch.delivered) {
            all.add(one).map_err(Failure::general)?;
        }
    }
    Ok(measured)
}

async fn append_and_follow(
    stream: &Stream,
    bench: &Bench,
    began: Instant,
) -> Result<StreamResult, Failure> {
    let following = async {
        if bench.no_live {
            return Ok(None);
        }
        let mut delivered = histogram()?;
        verify(stream, Live::Auto, bench.size(), Some((&mut delivered, began))).await?;
        Ok(Some(delivered))
    };
    let ((messages, batches, acknowledged), delivered) =
        futures::try_join!(append(stream, bench, began), following)?;
    Ok(StreamResult { messages, batches, acknowledged, delivered })
}

async fn append(
    stream: &Stream,
    bench: &Bench,
    began: Instant,
) -> Result<(u64, u64, Histogram<u64>), Failure> {
    let stream = stream.clone().with_content_type("application/octet-stream");
    let writer =
        stream.writer("bench").linger(*bench.linger).max_batch_items(bench.batch).start()?;
    let mut chain = Chain::default();
    let mut acknowledged = histogram()?;
    let mut pending = None;
    while chain.len() < bench.messages.unwrap_or(u64::MAX) && began.elapsed() < *bench.duration {
        if let Some(rate) = bench.rate {
            let due = Duration::from_secs_f64(chain.len() as f64 / f64::from(rate));
            sleep_until(began + due).await;
        }
        let at = began.elapsed();
        let message = chain.make(bench.size(), at);
        // Only measure one receipt at a time, so that measuring does not reduce the throughput.
        if pending.is_none() {
            let receipt = writer.append_acked(message).await?;
            pending = Some(Box::pin(async move {
                receipt.await?;
                Ok::<_, streamkeeper_client::WriterError>(began.elapsed().saturating_sub(at))
            }));
        } else {
            writer.append(message).await?;
        }
        if let Some(sample) = &mut pending
            && let Some(time) = poll_immediate(sample).await
        {
            record(&mut acknowledged, time?);
            pending = None;
        }
    }
    writer.close().await?;
    if let Some(sample) = pending {
        record(&mut acknowledged, sample.await?);
    }
    Ok((chain.len(), writer.stats().batches, acknowledged))
}

/// Checks every message up to the end of the stream. Returns their number.
async fn verify(
    stream: &Stream,
    live: Live,
    size: usize,
    mut delivered: Option<(&mut Histogram<u64>, Instant)>,
) -> Result<u64, Failure> {
    let mut chain = Chain::default();
    let check = |message: &[u8]| {
        let at = chain.check(message)?;
        if let Some((delivered, began)) = &mut delivered {
            record(delivered, began.elapsed().saturating_sub(at));
        }
        Ok(())
    };
    read_messages(stream, live, size, check).await?;
    Ok(chain.len())
}

fn histogram() -> Result<Histogram<u64>, Failure> {
    // Up to one hour, in microseconds.
    Histogram::new_with_bounds(1, 3_600_000_000, 3).map_err(Failure::general)
}

fn record(histogram: &mut Histogram<u64>, time: Duration) {
    histogram.saturating_record(u64::try_from(time.as_micros()).unwrap_or(u64::MAX));
}
