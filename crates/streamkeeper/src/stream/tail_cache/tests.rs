//! Tests of the tail cache.

use bytes::Bytes;
use proptest::prelude::*;
use streamkeeper_protocol::Batch;

use super::*;

fn cache(max_bytes: usize) -> Arc<TailCache> {
    Arc::new(TailCache::within(&CacheBudget::new(1 << 20), max_bytes))
}

fn push(cache: &Arc<TailCache>, chunk: Chunk) {
    cache.push(chunk, cache);
}

fn chunk(position: u64, text: &'static str) -> Chunk {
    Chunk { position, batch: Batch::one(Bytes::from_static(text.as_bytes())).unwrap() }
}

fn read(recent: &TailCache, from: u64, max_bytes: u64) -> Option<String> {
    let page = recent.read(from, u64::MAX, max_bytes)?;
    let bytes = page.iter().flat_map(|shared| shared.chunk.batch.payload().to_vec());
    Some(String::from_utf8(bytes.collect()).unwrap())
}

#[test]
fn keeps_the_newest_chunks_and_reports_a_missing_start() {
    let recent = cache(9);
    for (position, text) in [(0, "aaaa"), (4, "bbbb"), (8, "cccc")] {
        push(&recent, chunk(position, text));
    }
    assert_eq!(read(&recent, 0, 99), None);
    assert_eq!(read(&recent, 4, 99).as_deref(), Some("bbbbcccc"));
    assert_eq!(read(&recent, 6, 99).as_deref(), Some("bbbbcccc"));
    assert_eq!(read(&recent, 4, 7).as_deref(), Some("bbbb"));
    assert_eq!(read(&recent, 4, 1).as_deref(), Some("bbbb"));
    assert_eq!(read(&recent, 8, 99).as_deref(), Some("cccc"));
    assert_eq!(read(&recent, 12, 99), None);
}

#[test]
fn older_chunks_are_kept_only_while_a_reader_needs_them() {
    let recent = cache(1 << 10);
    let append = |positions: std::ops::Range<u64>, behind: u64| {
        for position in positions {
            push(&recent, chunk(position, "a"));
            read(&recent, position - behind, 99);
        }
    };
    let kept = || recent.cached.lock().bytes as usize;
    append(0..100, 0);
    assert_eq!(kept(), NEWEST_CHUNKS);
    assert_eq!(read(&recent, 0, 99), None);
    append(100..200, 0);
    assert_eq!(kept(), NEWEST_CHUNKS + 100, "after a miss");
    append(200..1000, 20);
    assert_eq!(kept(), NEWEST_CHUNKS + 900);
    append(1000..1300, 0);
    assert_eq!(kept(), NEWEST_CHUNKS);
}

#[test]
fn a_cached_token_takes_little_more_than_its_bytes_and_stays_a_message() {
    let budget = CacheBudget::new(1 << 20);
    let recent = Arc::new(TailCache::within(&budget, 64 << 10));
    let token = |number: u64| format!("{number:070}");
    for number in 0..2000 {
        let batch = Batch::one(token(number).into()).unwrap();
        push(&recent, Chunk { position: 70 * number, batch });
        read(&recent, 0, 99);
    }
    let (first, _) = recent.read_all(70 * 2000).unwrap();
    let bytes = 70 * 2000 - first;
    assert!((60 << 10..=64 << 10).contains(&bytes), "{bytes}");
    assert!(budget.used() < bytes + bytes / 5, "{} for {bytes}", budget.used());
    for number in first / 70..2000 {
        assert_eq!(read(&recent, 70 * number + 5, 139), Some(token(number)));
    }
}

#[test]
fn dropped_chunks_are_no_longer_cached() {
    let recent = cache(64);
    for (position, text) in [(0, "aaaa"), (4, "bbbb"), (8, "cccc")] {
        push(&recent, chunk(position, text));
    }
    recent.truncate_before(7);
    assert_eq!(read(&recent, 0, 99), None);
    assert_eq!(read(&recent, 4, 99).as_deref(), Some("bbbbcccc"));
    recent.truncate_before(12);
    assert_eq!(read(&recent, 8, 99), None);
    push(&recent, chunk(12, "dddd"));
    assert_eq!(read(&recent, 12, 99).as_deref(), Some("dddd"));
}

#[test]
fn a_large_chunk_is_kept_alone() {
    let recent = cache(2);
    push(&recent, chunk(0, "aaaa"));
    push(&recent, chunk(4, "bbbb"));
    assert_eq!(read(&recent, 4, 99).as_deref(), Some("bbbb"));
    assert_eq!(read(&recent, 0, 99), None);
}

#[test]
fn readers_share_whole_chunks() {
    let recent = cache(64);
    push(&recent, chunk(0, "aaaa"));
    let one = recent.read(0, 9, 9).unwrap();
    let other = recent.read(0, 9, 9).unwrap();
    assert!(Arc::ptr_eq(&one[0], &other[0]));
    let large = recent.read(0, 9, 1).unwrap();
    assert!(Arc::ptr_eq(&one[0], &large[0]), "a message that is larger than a page, too");
}

#[test]
fn all_caches_together_keep_no_more_than_their_room() {
    const KIB: usize = 1 << 10;
    let budget = CacheBudget::new(100 * KIB);
    let large = |position| Chunk {
        position,
        batch: Batch::one(Bytes::from(vec![b'x'; 20 * KIB])).unwrap(),
    };
    let caches: Vec<_> = (0..200).map(|_| Arc::new(TailCache::within(&budget, 64 * KIB))).collect();
    for round in 0..3 {
        for cache in &caches {
            push(cache, large(round * 20 * KIB as u64));
            assert!(budget.used() <= 100 * KIB as u64, "{}", budget.used());
        }
    }
    let last = &caches[199];
    let page = last.read(40 * KIB as u64, u64::MAX, u64::MAX).expect("the newest chunk is cached");
    // Encoded copies count towards the budget and evict other chunks; the most recently used
    // chunk is evicted last.
    page[0].encoded(None, |_| Bytes::from(vec![b'y'; 60 * KIB]));
    assert!(budget.used() <= 100 * KIB as u64, "{}", budget.used());
    assert!(last.read(40 * KIB as u64, u64::MAX, u64::MAX).is_some());
    assert!(caches[150].read(0, u64::MAX, u64::MAX).is_none());
    drop((page, caches));
    assert_eq!(budget.used(), 0);
}

#[test]
fn a_lower_limit_takes_from_those_that_are_used_too() {
    let budget = CacheBudget::new(1 << 20);
    let caches: Vec<_> = (0..200).map(|_| Arc::new(TailCache::within(&budget, 64))).collect();
    caches.iter().for_each(|cache| push(cache, chunk(0, "aaaa")));
    let each = budget.used() / 200;
    budget.set_limit(50 * each as usize);
    assert_eq!(budget.used(), 50 * each);
    budget.set_limit(0);
    assert_eq!(budget.used(), 0);
    budget.set_limit(1 << 20);
    push(&caches[0], chunk(4, "bbbb"));
    assert_eq!(read(&caches[0], 4, 99).as_deref(), Some("bbbb"));
}

#[test]
fn what_is_too_large_for_the_room_leaves_no_gap() {
    let budget = CacheBudget::new(2000);
    let cache = Arc::new(TailCache::within(&budget, 64));
    push(&cache, chunk(0, "aaaa"));
    push(&cache, Chunk { position: 4, batch: Batch::one(Bytes::from(vec![0; 1500])).unwrap() });
    assert_eq!(read(&cache, 0, 99), None);
    push(&cache, chunk(1504, "bbbb"));
    assert_eq!(read(&cache, 1504, 99).as_deref(), Some("bbbb"));
}

#[test]
fn the_first_reader_finds_all_but_the_first_tokens() {
    let recent = cache(1 << 10);
    (0..300).for_each(|position| push(&recent, chunk(position, "a")));
    assert_eq!(read(&recent, 0, 999), None);
    let (first, _) = recent.read_all(300).unwrap();
    assert!(first <= u64::from(UNREAD_APPENDS), "{first}");
}

#[test]
fn unread_messages_take_no_memory_from_readers() {
    let budget = CacheBudget::new(100 << 10);
    let cache = || Arc::new(TailCache::within(&budget, 64 << 10));
    let followed = cache();
    push(&followed, chunk(0, "aaaa"));
    let unread: Vec<_> = (0..20).map(|_| cache()).collect();
    for position in (0..60_000).step_by(10) {
        unread.iter().for_each(|cache| push(cache, chunk(position, "0123456789")));
    }
    assert_eq!(read(&followed, 0, 99).as_deref(), Some("aaaa"));
    drop((followed, unread));
    assert_eq!(budget.used(), 0);
}

#[derive(Debug, Clone)]
enum Step {
    /// Appends of these sizes.
    Append(Vec<usize>),
    /// A read that begins this many messages before the tail, with a page size.
    Read(usize, u64),
    /// A trim to this many messages.
    Truncate(usize),
    Clear,
    Evict,
}

fn step() -> impl Strategy<Value = Step> {
    let size = prop_oneof![30 => 1..80_usize, 1 => 80..3000_usize];
    prop_oneof![
        6 => prop::collection::vec(size, 1..60).prop_map(Step::Append),
        3 => (1..80_usize, 1..5000_u64).prop_map(|(back, bytes)| Step::Read(back, bytes)),
        1 => (1..80_usize).prop_map(Step::Truncate),
        1 => Just(Step::Clear),
        1 => Just(Step::Evict),
    ]
}

/// The positions and the bytes of the messages of some chunks.
fn messages<'a>(chunks: impl Iterator<Item = &'a Chunk>) -> Vec<(u64, Bytes)> {
    let of_chunk = |chunk: &'a Chunk| {
        let slices = chunk.messages().filter_map(|(begin, end)| chunk.slice(begin, end, u64::MAX));
        slices.map(|message| (message.position, message.batch.payload().clone()))
    };
    chunks.flat_map(of_chunk).collect()
}

proptest! {
    #[test]
    fn a_page_is_the_one_of_the_storage_and_has_nothing_that_was_cleared(
        steps in prop::collection::vec(step(), 1..12),
        limit in 2000..40_000_usize,
    ) {
        let budget = CacheBudget::new(limit);
        let recent = Arc::new(TailCache::within(&budget, 6000));
        let mut stored: Vec<Chunk> = Vec::new();
        let mut cleared = 0;
        for step in steps {
            let tail = stored.last().map_or(0, Chunk::end);
            let before_tail = |back| stored.iter().rev().take(back).next_back().map(|it| it.position);
            match step {
                Step::Append(sizes) => for size in sizes {
                    let position = stored.last().map_or(0, Chunk::end);
                    let batch = Batch::one(vec![stored.len() as u8; size].into()).unwrap();
                    stored.push(Chunk { position, batch });
                    push(&recent, stored[stored.len() - 1].clone());
                },
                Step::Read(back, bytes) => {
                    let Some(from) = before_tail(back) else { continue };
                    let Some(page) = recent.read(from, tail, bytes) else { continue };
                    prop_assert!(from >= cleared);
                    let expected = Chunk::page(&stored, from, tail, bytes);
                    let found = messages(page.iter().map(|shared| &shared.chunk));
                    prop_assert_eq!(found, messages(expected.iter()));
                }
                Step::Truncate(kept) => recent.truncate_before(before_tail(kept).unwrap_or(0)),
                Step::Clear => {
                    recent.clear();
                    cleared = tail;
                }
                Step::Evict => while !recent.evict() {},
            }
            prop_assert!(budget.used() <= limit as u64);
        }
        drop(recent);
        prop_assert_eq!(budget.used(), 0);
    }
}
