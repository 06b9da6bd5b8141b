//! Requests at a limit that is reached. Their cost must not follow the size of the limit.

use std::io;

use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::settings::Settings;
use super::{setup, subscriptions};
use crate::http::{Connection, request};
use crate::load::{Meter, Sample};
use crate::target::Running;

/// The number of streams that a subscription may have pending.
const PENDING_STREAMS: usize = 100_000;

/// The number of producers that the server's quota must allow.
const PRODUCERS: usize = 20_000;

const REFUSED_WRITERS: usize = 64;

/// A subscription is full. An operation creates a stream with data, and acknowledges another one.
pub(super) async fn subscription(server: &Running, settings: &Settings) -> io::Result<Sample> {
    let create = |stream| request("PUT", &setup::path(stream), &[setup::TEXT], b"x");
    let mut connection = Connection::open(server.address()).await?;
    subscriptions::make(&mut connection, 0, "*").await?;
    setup::each_stream(server.address(), PENDING_STREAMS, create).await?;
    let meter = Meter::start(settings.window)?;
    let counter = meter.clone();
    let mut workers = JoinSet::new();
    workers.spawn(async move {
        let mut begun = Instant::now();
        let mut stream = PENDING_STREAMS;
        while !counter.is_over(begun) {
            connection.exchange(&create(stream)).await?;
            acknowledge_one(&mut connection).await?;
            stream += 1;
            begun = counter.count(begun);
        }
        Ok(())
    });
    meter.measure(server.pid(), workers).await
}

async fn acknowledge_one(connection: &mut Connection) -> io::Result<()> {
    let path = |action| format!("/v1/stream/__ds/subscriptions/bench-0/{action}");
    let claim = request("POST", &path("claim"), &[setup::JSON], br#"{"worker":"bench"}"#);
    let claimed: Value = serde_json::from_slice(&connection.ask(&claim).await?.1)?;
    let stream = &claimed["streams"][0];
    let ack = json!({
        "wake_id": claimed["wake_id"],
        "generation": claimed["generation"],
        "acks": [{ "stream": stream["path"], "offset": stream["tail_offset"] }],
        "done": true,
    });
    let token = format!("Bearer {}", claimed["token"].as_str().unwrap_or_default());
    let headers = [setup::JSON, ("authorization", &token)];
    connection.exchange(&request("POST", &path("ack"), &headers, ack.to_string().as_bytes())).await
}

/// A stream has all producers that a quota allows. An operation is a refused append of another one.
pub(super) async fn quota(server: &Running, settings: &Settings) -> io::Result<Sample> {
    let append = |producer: usize| {
        let id = format!("producer-{producer}");
        let numbers = [("producer-epoch", "0"), ("producer-seq", "0")];
        let headers = [setup::TEXT, ("producer-id", &id), numbers[0], numbers[1]];
        request("POST", &setup::path(0), &headers, b"x")
    };
    let address = server.address();
    setup::streams(address, 2, setup::TEXT).await?;
    setup::each_stream(address, PRODUCERS, append).await?;
    // Compaction then moves the producers to the disk.
    setup::fill(address, 1, setup::TEXT, settings.replay_bytes).await?;
    let connections = setup::connections(address, REFUSED_WRITERS).await?;
    let meter = Meter::start(settings.window)?;
    let mut workers = JoinSet::new();
    for mut connection in connections {
        let meter = meter.clone();
        workers.spawn(async move {
            let mut begun = Instant::now();
            while !meter.is_over(begun) {
                if connection.ask(&append(PRODUCERS)).await?.0 != 507 {
                    return Err(io::Error::new(
                        io::ErrorKind::Unsupported,
                        "no quota of producers",
                    ));
                }
                begun = meter.count(begun);
            }
            Ok(())
        });
    }
    meter.measure(server.pid(), workers).await
}
