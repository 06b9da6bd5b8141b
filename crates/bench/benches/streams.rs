//! The embedding API on the memory storage: an actor's round trip, and the lookup of a stream among
//! many.

use divan::counter::ItemsCount;
use divan::{AllocProfiler, Bencher, black_box};
use streamkeeper::protocol::subscription::{SubscriptionConfig, SubscriptionId};
use streamkeeper::{AppendRequest, ContentType, CreateRequest, ReadFrom, StreamName, Streamkeeper};
use tokio::runtime::{Builder, Runtime};

#[global_allocator]
static ALLOCATIONS: AllocProfiler = AllocProfiler::system();

fn main() {
    divan::main();
}

fn text() -> ContentType {
    ContentType::parse("text/plain").expect("a content type")
}

fn append() -> AppendRequest {
    AppendRequest {
        content_type: Some(text()),
        body: bytes::Bytes::from_static(&[b'x'; 100]),
        ..Default::default()
    }
}

/// Starts a system with `streams` streams, each with one message.
fn system(streams: usize) -> (Runtime, Streamkeeper, Vec<StreamName>) {
    let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
    let names: Vec<_> = (0..streams)
        .map(|stream| StreamName::new(&format!("bench/{stream}")).expect("a name"))
        .collect();
    let keeper = runtime.block_on(async {
        let keeper = Streamkeeper::builder().memory().seed(1).start().await.expect("a system");
        for name in &names {
            let create = CreateRequest { content_type: Some(text()), ..Default::default() };
            keeper.create(name, create).await.expect("a stream");
            keeper.append(name, append()).await.expect("an append");
        }
        keeper
    });
    (runtime, keeper, names)
}

/// Appends in flight at once, each to its own stream.
#[divan::bench(args = [1, 64])]
fn actor_round_trip(bencher: Bencher<'_, '_>, in_flight: usize) {
    let (runtime, keeper, names) = system(in_flight);
    bencher.counter(ItemsCount::new(in_flight)).bench_local(|| {
        runtime.block_on(async {
            let mut appends = tokio::task::JoinSet::new();
            for name in &names {
                let keeper = keeper.clone();
                let name = name.clone();
                appends.spawn(async move { keeper.append(&name, append()).await });
            }
            while let Some(appended) = appends.join_next().await {
                appended.expect("no panic").expect("an append");
            }
        });
    });
}

/// The subscriptions during a benchmark.
#[derive(Debug, Clone, Copy)]
enum Interest {
    /// There are no subscriptions.
    None,
    /// 10,000 subscriptions, and none matches.
    Others,
    /// 10,000 subscriptions, of which one matches. It was woken, and its worker is slow.
    One,
}

/// Successive appends to one stream: the cost of subscriptions for writers.
#[divan::bench(args = [Interest::None, Interest::Others, Interest::One])]
fn append_under_subscriptions(bencher: Bencher<'_, '_>, interest: Interest) {
    let (runtime, keeper, names) = system(1);
    runtime.block_on(async {
        let subscriptions = keeper.subscriptions();
        let many = if matches!(interest, Interest::None) { 0 } else { 10_000 };
        for number in 0..many {
            let pattern = match (interest, number) {
                (Interest::One, 0) => "bench/*".to_owned(),
                _ => format!("topic/{number}/*"),
            };
            let config =
                format!(r#"{{"type":"pull-wake","pattern":"{pattern}","wake_stream":"wakes"}}"#);
            let config = SubscriptionConfig::from_json(config.as_bytes()).expect("a configuration");
            let id = SubscriptionId::new(&number.to_string()).expect("an id");
            subscriptions.create(&id, config, None).await.expect("a subscription");
        }
    });
    bencher.bench_local(|| {
        runtime.block_on(keeper.append(black_box(&names[0]), append())).expect("an append")
    });
}

/// Reads the metadata of many streams: a lookup in the registry and a view.
#[divan::bench(args = [64, 100_000], sample_count = 100, sample_size = 1000)]
fn registry_lookup(bencher: Bencher<'_, '_>, streams: usize) {
    let (runtime, keeper, names) = system(streams);
    let mut at = 0;
    bencher.bench_local(|| {
        // The step has no common factor with the length, so all streams are visited, and no
        // neighbours in succession.
        at = (at + 61_803) % names.len();
        runtime.block_on(keeper.metadata(black_box(&names[at]))).expect("metadata")
    });
}

/// Reads the last message of a stream from the tail cache.
#[divan::bench]
fn read_at_the_tail(bencher: Bencher<'_, '_>) {
    let (runtime, keeper, names) = system(1);
    bencher.bench_local(|| {
        runtime
            .block_on(keeper.read(black_box(&names[0]), ReadFrom::Start, 1 << 20))
            .expect("a page")
    });
}
