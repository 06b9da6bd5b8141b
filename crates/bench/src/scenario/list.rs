//! The list of scenarios. To add one, create a file beside this one, a [`Kind`] and an entry here.

use super::append::Body;
use super::attack::Attack;
use super::connections::Waiting;
use super::kind::{Kind, Scenario, Unit};
use super::setup::LARGE_BYTES;

/// All scenarios, in the order in which they run.
pub(crate) const ALL: &[Scenario] = &[
    answers("answers", "many answers at once, as live appends where the server has them", true),
    answers("answers-post", "many answers at once, with a POST for each token and SSE", false),
    reload(
        "reload",
        "50 growing streams of bytes, each loaded from its start in a loop",
        false,
        false,
    ),
    reload("reload-json", "the same with streams of JSON", true, false),
    reload("reload-live", "the same as reload, and each stream has an SSE reader", false, true),
    append("append-64x64", "64 connections over 64 streams, 100-byte appends", 64, 64, Body::Text),
    append("append-64x1", "64 connections over 1 stream, 100-byte appends", 64, 1, Body::Text),
    append("keys-64x1", "the same, each with a new idempotency key", 64, 1, Body::Key),
    append(
        "append-512x10k",
        "512 connections over 10,000 streams, 100-byte appends",
        512,
        10_000,
        Body::Text,
    ),
    append("append-1x1", "1 connection, 1 stream, 100-byte appends", 1, 1, Body::Text),
    append("append-2x2", "2 connections over 2 streams, 100-byte appends", 2, 2, Body::Text),
    append("append-4x4", "4 connections over 4 streams, 100-byte appends", 4, 4, Body::Text),
    append("append-16x16", "16 connections over 16 streams, 100-byte appends", 16, 16, Body::Text),
    append(
        "append-256x256",
        "256 connections over 256 streams, 100-byte appends",
        256,
        256,
        Body::Text,
    ),
    Scenario {
        name: "append-paced",
        about: "64 writers that keep a rate, as the tokens of answers do",
        unit: Unit::Processor,
        kind: Kind::Paced,
    },
    Scenario {
        name: "append-bursts",
        about: "64 writers send 32 appends each to an idle server; one operation is this burst",
        unit: Unit::Median,
        kind: Kind::Bursts,
    },
    append(
        "json-16x16",
        "16 connections over 16 streams, 100 JSON messages each",
        16,
        16,
        Body::Json,
    ),
    append(
        "producers-64x64",
        "64 idempotent producers over 64 streams, 100-byte appends",
        64,
        64,
        Body::Producer,
    ),
    append("append-64k", "16 connections over 16 streams, appends of 64 KiB", 16, 16, Body::Large),
    entries("entries-5k", "batches of 100 tokens over 5,000 streams", 5_000),
    entries("entries-12k", "the same over 12,000 streams, beyond --max-awake-streams", 12_000),
    entries("entries-20k", "the same over 20,000 streams", 20_000),
    entries("entries-100k", "the same over 100,000 streams", 100_000),
    Scenario {
        name: "get-64",
        about: "64 connections that read the last KiB of their stream",
        unit: Unit::Requests,
        kind: Kind::Get { connections: 64 },
    },
    Scenario {
        name: "get-all-16",
        about: "16 connections that read all of their stream, 1,000 messages of 100 bytes",
        unit: Unit::Requests,
        kind: Kind::GetAll { connections: 16 },
    },
    Scenario {
        name: "load-table-16",
        about: "16 connections that load a table of 5,000 rows (State Protocol) and accept gzip",
        unit: Unit::Requests,
        kind: Kind::LoadTable { connections: 16 },
    },
    Scenario {
        name: "seek",
        about: "from asking for a random offset of a long stream to its first KiB, 1 reader",
        unit: Unit::Median,
        kind: Kind::Seek,
    },
    replay("replay-bytes-1", "1 reader catches up with a large stream of bytes", false, 1),
    replay("replay-bytes-4", "4 readers catch up with a large stream of bytes", false, 4),
    replay("replay-json-1", "1 reader catches up with a large stream of JSON", true, 1),
    replay("replay-json-4", "4 readers catch up with a large stream of JSON", true, 4),
    replay_of_small_appends(
        "replay-64k-1",
        "1 reader, of bytes that were appended 64 KiB at a time",
        1,
    ),
    replay_of_small_appends("replay-64k-4", "the same with 4 readers", 4),
    Scenario {
        name: "rtt-long-poll",
        about: "from sending an append to having it by a waiting long-poll, 1 stream",
        unit: Unit::Median,
        kind: Kind::RoundTrip { is_late: false },
    },
    Scenario {
        name: "rtt-late",
        about: "the same right after a large stream was written",
        unit: Unit::P99,
        kind: Kind::RoundTrip { is_late: true },
    },
    Scenario {
        name: "rtt-token",
        about: "from writing a token to having it by a live reader",
        unit: Unit::P99,
        kind: Kind::Tokens,
    },
    fan_out(
        "rtt-sse",
        "from sending an append to having it by SSE, 1 stream",
        Unit::Median,
        1,
        1,
        None,
    ),
    fan_out(
        "sse-1000",
        "1 stream, 1,000 SSE subscribers, the next append when all have the last",
        Unit::Deliveries,
        1,
        1000,
        None,
    ),
    fan_out(
        "sse-1000-paced",
        "1 stream, 1,000 SSE subscribers, 50 appends a second",
        Unit::P99,
        1,
        1000,
        Some(50),
    ),
    fan_out(
        "sse-10k",
        "1 stream, 10,000 SSE subscribers, the next append when all have the last",
        Unit::Deliveries,
        1,
        10_000,
        None,
    ),
    fan_out(
        "sse-10k-paced",
        "1 stream, 10,000 SSE subscribers, 5 appends a second",
        Unit::P99,
        1,
        10_000,
        Some(5),
    ),
    fan_out(
        "sse-1000x10",
        "1,000 streams, 10 SSE subscribers each, 16 writers",
        Unit::Deliveries,
        1000,
        10,
        None,
    ),
    Scenario {
        name: "create-64",
        about: "64 connections that create streams",
        unit: Unit::Requests,
        kind: Kind::Create { connections: 64 },
    },
    Scenario {
        name: "memory",
        about: "resident memory of a live stream",
        unit: Unit::Bytes,
        kind: Kind::Memory,
    },
    Scenario {
        name: "memory-idle",
        about: "resident memory after appends, a replay, live readers and a pause",
        unit: Unit::Bytes,
        kind: Kind::IdleMemory,
    },
    Scenario {
        name: "memory-keep-alive",
        about: "memory of a connection between two requests",
        unit: Unit::Bytes,
        kind: Kind::Connections(Waiting::KeepAlive),
    },
    Scenario {
        name: "memory-tls",
        about: "memory of an SSE reader that waits, over HTTP/1.1 with TLS",
        unit: Unit::Bytes,
        kind: Kind::Connections(Waiting::Tls),
    },
    Scenario {
        name: "memory-http2",
        about: "the same over its own HTTP/2 connection, as in a browser",
        unit: Unit::Bytes,
        kind: Kind::Connections(Waiting::Http2),
    },
    Scenario {
        name: "history",
        about: "p50 of an append to a stream with a long history, beside one to a stream with 1 KiB",
        unit: Unit::Factor,
        kind: Kind::History,
    },
    Scenario {
        name: "mixed",
        about: "64 writers that keep a rate while 4 readers replay a large stream",
        unit: Unit::P99,
        kind: Kind::Mixed,
    },
    Scenario {
        name: "subscriptions",
        about: "what an append costs if 1 of many subscriptions matches, beside none",
        unit: Unit::Factor,
        kind: Kind::Subscriptions,
    },
    Scenario {
        name: "full-subscription",
        about: "a new stream, a claim and an ack, while 100,000 streams are pending",
        unit: Unit::Processor,
        kind: Kind::FullSubscription,
    },
    Scenario {
        name: "full-quota",
        about: "a refused append to a stream with all 20,000 producers of its quota",
        unit: Unit::Processor,
        kind: Kind::FullQuota,
    },
    Scenario {
        name: "retention",
        about: "p99 of 64 writers while a large stream falls to retention, beside without",
        unit: Unit::Factor,
        kind: Kind::Retention,
    },
    attack("attack-silent", "1,000 connections that say nothing, or half a head", Attack::Silent),
    attack("attack-trickle", "200 bodies that arrive a byte at a time", Attack::Trickle),
    attack("attack-unread", "200 readers of a large stream that do not read", Attack::Unread),
    attack("attack-flood", "10 times as many requests from another address", Attack::Flood),
    attack("attack-odd", "malformed and oversized heads, each on a new connection", Attack::Odd),
    attack("attack-large", "10 appends of 8 MiB a second", Attack::Large),
    attack("attack-behind", "2 readers that catch up with 16 MiB by SSE", Attack::Behind),
];

/// An attack. The figure is the p99 of 64 writers at a fixed rate during it, divided by their p99
/// before it.
const fn attack(name: &'static str, about: &'static str, attack: Attack) -> Scenario {
    Scenario { name, about, unit: Unit::Factor, kind: Kind::Attack(attack) }
}

const fn answers(name: &'static str, about: &'static str, is_live: bool) -> Scenario {
    Scenario { name, about, unit: Unit::Processor, kind: Kind::Answers { is_live } }
}

const fn reload(
    name: &'static str,
    about: &'static str,
    json: bool,
    is_followed: bool,
) -> Scenario {
    Scenario { name, about, unit: Unit::Requests, kind: Kind::Reload { json, is_followed } }
}

const fn append(
    name: &'static str,
    about: &'static str,
    connections: usize,
    streams: usize,
    body: Body,
) -> Scenario {
    Scenario {
        name,
        about,
        unit: Unit::Requests,
        kind: Kind::Append { connections, streams, body },
    }
}

const fn replay(name: &'static str, about: &'static str, json: bool, readers: usize) -> Scenario {
    Scenario {
        name,
        about,
        unit: Unit::Megabytes,
        kind: Kind::Replay { json, readers, append_bytes: LARGE_BYTES },
    }
}

const fn replay_of_small_appends(
    name: &'static str,
    about: &'static str,
    readers: usize,
) -> Scenario {
    let kind = Kind::Replay { json: false, readers, append_bytes: 64 << 10 };
    Scenario { name, about, unit: Unit::Megabytes, kind }
}

const fn entries(name: &'static str, about: &'static str, streams: usize) -> Scenario {
    Scenario { name, about, unit: Unit::Processor, kind: Kind::Entries { streams } }
}

const fn fan_out(
    name: &'static str,
    about: &'static str,
    unit: Unit,
    streams: usize,
    subscribers: usize,
    rate: Option<u32>,
) -> Scenario {
    Scenario { name, about, unit, kind: Kind::FanOut { streams, subscribers, rate } }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn names_tell_scenarios_apart() {
        let names: HashSet<_> = ALL.iter().map(|scenario| scenario.name).collect();
        assert_eq!(names.len(), ALL.len());
    }
}
