//! Writers with a fixed rate, regardless of the server's speed.

use std::io;

use tokio::task::JoinSet;

use super::settings::Settings;
use super::setup;
use crate::load::{Meter, Sample, pace};
use crate::process;
use crate::target::Running;

/// The number of writers, each with its own stream and connection.
pub(super) const WRITERS: usize = 64;

/// Measures the writers alone. The server is mostly idle, so each append wakes its threads.
pub(super) async fn run(server: &Running, settings: &Settings) -> io::Result<Sample> {
    setup::streams(server.address(), WRITERS, setup::TEXT).await?;
    let meter = Meter::start(settings.window)?;
    let mut workers = JoinSet::new();
    spawn(server, settings, &meter, &mut workers).await?;
    meter.measure_all(&[server.pid()], process::cpu_seconds_of_threads, workers).await
}

/// Spawns writers for the streams `0..WRITERS`. Latencies count from the due time of an append.
pub(super) async fn spawn(
    server: &Running,
    settings: &Settings,
    meter: &Meter,
    workers: &mut JoinSet<io::Result<()>>,
) -> io::Result<()> {
    let opened = setup::connections(server.address(), WRITERS).await?;
    let turns = pace::start(settings.rate, WRITERS, meter.until())?;
    for (stream, (mut connection, mut due)) in opened.into_iter().zip(turns).enumerate() {
        let append = setup::append(stream, setup::TEXT, &setup::MESSAGE);
        let meter = meter.clone();
        workers.spawn(async move {
            while let Some(due) = due.recv().await {
                connection.exchange(&append).await?;
                meter.count_due(due);
            }
            Ok(())
        });
    }
    Ok(())
}
