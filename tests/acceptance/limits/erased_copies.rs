//! Once an erasure or a deletion has been acknowledged, no response begins to send the data.
//!
//! Readers in all modes stall, and wait for memory or for a slow storage. Meanwhile their streams
//! become dormant, crash, and are erased, trimmed, deleted and created again. The clock is paused,
//! so the time of each frame is exact. `STREAMKEEPER_SEED` chooses the steps, and
//! `STREAMKEEPER_LONG=1` runs more rounds.

use std::collections::HashMap;
use std::time::Duration;

use axum::body::Body;
use http_body_util::BodyExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use streamkeeper::{
    AppendRequest, CreateRequest, EraseRequest, Offset, ReadFrom, StreamName, Streamkeeper,
    SystemConfig,
};
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::stream::MOUNT;
use streamkeeper_testkit::{rig, spawn};
use streamkeeper_testkit_http::{InProcess, Setup};
use tokio::time::{Instant, sleep, timeout_at};

const STREAMS: usize = 5;
const STEPS: usize = 250;

/// The size of a large message. Three of them fill the memory for responses.
const LARGE: usize = 70_000;

const DORMANT_AFTER: Duration = Duration::from_millis(400);

/// The time for which an event of many streams collects updates before it is sent.
const LINGER: Duration = Duration::from_millis(11);

/// The targets of reads. `N` stands for a stream's name, and `Q` for the offset of a message.
const READS: [&str; 13] = [
    "/N?offset=-1",
    "/N?offset=Q",
    "/N?offset=Q&page-size=4096",
    "/N?offset=now-1",
    "/N?offset=-1&where=type=note",
    "/N?offset=-1&fold=key",
    "/N?offset=Q&live=long-poll",
    "/N?offset=now&live=long-poll",
    "/N?offset=Q&live=sse",
    "/N?offset=-1&live=sse&where=type=note",
    "/N?offset=now&live=raw",
    "?offset=-1&live=sse&stream=N",
    "?offset=-1&live=sse&prefix=s",
];

/// A row of a table, with its number between two `#`.
fn message(number: usize, size: usize) -> String {
    let value = format!("#{number}#{}", "x".repeat(size));
    format!(
        r#"{{"type":"note","key":"{number}","value":"{value}","headers":{{"operation":"upsert"}}}}"#
    )
}

fn numbers(data: &[u8]) -> Vec<usize> {
    let text = std::str::from_utf8(data).unwrap();
    text.split('#').filter(|part| part.len() < 10).filter_map(|part| part.parse().ok()).collect()
}

/// Starts a system, and a service without sockets, whose buffers would take the responses.
async fn start(options: HttpConfig) -> (InProcess, StreamService) {
    let config = SystemConfig::default().dormant_after(DORMANT_AFTER);
    let server = Setup { config, ..Setup::default() }.start().await;
    let service = StreamService::open(server.keeper.clone(), options).at(MOUNT);
    (server, service)
}

async fn get(service: &StreamService, target: &str) -> Body {
    let request = http::Request::get(format!("{MOUNT}{target}")).header("host", "localhost");
    let Ok(response) = service.serve(request.body(String::new()).unwrap()).await;
    response.into_body()
}

async fn page(service: &StreamService, target: &str) -> Vec<usize> {
    numbers(&get(service, target).await.collect().await.unwrap().to_bytes())
}

/// Reads for some seconds, and stalls in each large frame. Returns the numbers of the messages, each
/// with the time at which the response began to send it. For a page, that is the time of its head.
async fn read(service: StreamService, target: String, stall: Duration) -> Vec<(usize, Instant)> {
    let mut body = get(&service, &target).await;
    let head = Instant::now();
    let is_page = !target.contains("live=sse") && !target.contains("live=raw");
    let mut received = Vec::new();
    let mut whole = Vec::new();
    while let Ok(Some(Ok(frame))) = timeout_at(head + Duration::from_secs(5), body.frame()).await {
        let data = frame.into_data().unwrap();
        if is_page {
            whole.extend_from_slice(&data);
        } else {
            received.extend(numbers(&data).into_iter().map(|number| (number, Instant::now())));
        }
        if data.len() > LARGE / 2 {
            sleep(stall).await;
        }
    }
    received.extend(numbers(&whole).into_iter().map(|number| (number, head)));
    received
}

/// A name, and the number and start of each message that can be read there.
struct Stream {
    name: StreamName,
    messages: Vec<(usize, Offset)>,
}

/// Changes streams, and remembers when the removal of each message was acknowledged.
struct Writer {
    keeper: Streamkeeper,
    random: SmallRng,
    written: usize,
    removed: HashMap<usize, Instant>,
}

impl Writer {
    async fn change(&mut self, stream: &mut Stream) {
        let name = &stream.name;
        let fork = format!("fork of {name}");
        let chosen = self.random.random_range(0..stream.messages.len().max(1));
        let start = stream.messages.get(chosen).map(|(_, start)| *start);
        let count = stream.messages.len();
        let removed = match (self.random.random_range(0..20), start) {
            (0..4, Some(start)) => {
                let erased = self.keeper.erase(name, EraseRequest::new().message(start)).await;
                erased.is_ok().then_some(chosen..chosen + 1)
            }
            (4, Some(start)) => {
                let is_trimmed = self.keeper.trim(name, start).await.is_ok();
                (is_trimmed && self.keeper.erase_deleted(name).await.is_ok()).then_some(0..chosen)
            }
            (5..7, _) => self.keeper.delete(name).await.is_ok().then_some(0..count),
            // A stream with a fork keeps its data after its deletion.
            (7, _) => {
                drop(self.keeper.create(fork, CreateRequest::fork_of(name.clone())).await);
                None
            }
            (8, _) => {
                drop(self.keeper.delete(fork).await);
                None
            }
            (9, _) => {
                self.keeper.kill(name);
                None
            }
            _ => {
                self.append(stream).await;
                None
            }
        };
        for (number, _) in stream.messages.drain(removed.unwrap_or_default()) {
            self.removed.insert(number, Instant::now());
        }
    }

    /// Appends a message, unless the stream is quarantined, or deleted and kept for its fork.
    async fn append(&mut self, stream: &mut Stream) {
        let Ok(created) = self.keeper.create(&stream.name, CreateRequest::json()).await else {
            return;
        };
        self.written += 1;
        let size = if self.random.random_bool(0.6) { LARGE } else { 10 };
        let request = AppendRequest::json(message(self.written, size));
        if self.keeper.append(&stream.name, request).await.is_ok() {
            stream.messages.push((self.written, created.next_offset));
        }
    }
}

async fn round(seed: u64) {
    let options =
        HttpConfig::default().outgoing_bytes(3 * LARGE).long_poll_timeout(Duration::from_secs(3));
    let (server, service) = start(options).await;
    let mut random = SmallRng::seed_from_u64(seed);
    server.storage.delay_reads(Duration::from_millis(seed % 3 * 60));
    let mut writer = Writer {
        keeper: server.keeper.clone(),
        random: SmallRng::from_rng(&mut random),
        written: 0,
        removed: HashMap::new(),
    };
    let name = |number| StreamName::new(&format!("s{number}")).unwrap();
    let mut streams: Vec<_> =
        (0..STREAMS).map(|number| Stream { name: name(number), messages: Vec::new() }).collect();
    let mut readers = Vec::new();
    let mut was_full = false;
    for _ in 0..STEPS {
        let stream = &mut streams[random.random_range(0..STREAMS)];
        if random.random_bool(0.6) {
            let offset = stream.messages.last().map_or("-1".to_owned(), |(_, at)| at.to_string());
            let target = READS.choose(&mut random).unwrap();
            let target = target.replace('N', stream.name.as_str()).replace('Q', &offset);
            let stall = Duration::from_millis([0, 0, 300, 1500][random.random_range(0..4)]);
            readers.push((target.clone(), spawn(read(service.clone(), target, stall))));
        }
        sleep(Duration::from_millis([0, 30, 100, 600][random.random_range(0..4)])).await;
        was_full |= service.internals().outgoing_bytes() >= 3 * LARGE;
        writer.change(stream).await;
    }

    let mut removed_later = 0;
    for (target, reader) in readers {
        for (number, sent) in reader.await.unwrap() {
            let Some(removed) = writer.removed.get(&number) else { continue };
            let late = sent.saturating_duration_since(*removed);
            assert!(
                late <= LINGER,
                "seed {seed}: {target} has received {number} {late:?} too late"
            );
            removed_later += 1;
        }
    }
    assert!(was_full && removed_later > 10, "seed {seed} has tried too little");
    sleep(Duration::from_secs(1)).await;
    assert_eq!(service.internals().outgoing_bytes(), 0, "seed {seed}");
}

#[tokio::test(start_paused = true)]
async fn no_response_begins_to_send_a_message_that_is_erased_or_deleted() {
    let rounds = if rig::is_long() { 300 } else { 6 };
    for number in 0..rounds {
        round(rig::seed().wrapping_mul(1000).wrapping_add(number)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeated_read_joins_none_from_before_the_erasure_of_trimmed_messages() {
    round(1028).await;
}

#[tokio::test(start_paused = true)]
async fn a_running_page_finishes_and_shares_no_erased_message_of_a_dormant_stream() {
    let (server, service) = start(HttpConfig::default().outgoing_bytes(10 * LARGE)).await;
    let keeper = &server.keeper;
    keeper.create("s", CreateRequest::json()).await.unwrap();
    let mut last = Offset::ZERO;
    for number in 0..4 {
        last = keeper.metadata("s").await.unwrap().next_offset;
        keeper.append("s", AppendRequest::json(message(number, LARGE))).await.unwrap();
    }
    let running = get(&service, "/s?offset=-1&where=type=note").await;
    sleep(3 * DORMANT_AFTER).await;
    keeper.erase("s", EraseRequest::new().message(ReadFrom::Last(1))).await.unwrap();

    let frames: Vec<_> =
        futures::TryStreamExt::try_collect(running.into_data_stream()).await.unwrap();
    assert_eq!(numbers(&frames.concat()), [0, 1, 2]);
    assert_eq!(page(&service, &format!("/s?offset={last}&live=long-poll")).await, [0; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_slow_read_of_a_fork_notices_an_erasure_in_its_source() {
    let (server, service) = start(HttpConfig::default()).await;
    let keeper = &server.keeper;
    let body = format!("[{},{}]", message(0, 10), message(1, 10));
    keeper.create("source", CreateRequest::json().body(body)).await.unwrap();
    keeper.create("fork", CreateRequest::fork_of("source".parse().unwrap())).await.unwrap();
    server.storage.delay_reads(Duration::from_secs(2));
    let reader = spawn(async move { page(&service, "/fork?offset=-1").await });
    sleep(Duration::from_secs(1)).await;
    server.storage.delay_reads(Duration::ZERO);
    keeper.erase("source", EraseRequest::new().message(ReadFrom::Start)).await.unwrap();
    assert_eq!(reader.await.unwrap(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_series_of_erasures_does_not_starve_a_long_search() {
    let (server, service) = start(HttpConfig::default()).await;
    let keeper = server.keeper.clone();
    keeper.create("s", CreateRequest::json()).await.unwrap();
    for number in 0..100 {
        keeper.append("s", AppendRequest::json(message(number, LARGE))).await.unwrap();
    }
    server.storage.delay_reads(Duration::from_millis(100));
    let erasures = spawn(async move {
        for _ in 0..100 {
            keeper.erase("s", EraseRequest::new().message(ReadFrom::Start)).await.unwrap();
            sleep(Duration::from_millis(400)).await;
        }
    });
    let mut body = get(&service, "/s?offset=-1&where=type=note").await;
    assert!(!erasures.is_finished());
    let mut received = Vec::new();
    while let Some(frame) = body.frame().await {
        received.extend_from_slice(&frame.unwrap().into_data().unwrap());
    }
    assert_eq!(numbers(&received), Vec::from_iter(1..100));
    erasures.abort();
}
