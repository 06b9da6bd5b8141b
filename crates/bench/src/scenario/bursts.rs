//! Writers that all begin at once, send a few appends, and then leave the server idle.

use std::io;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::settings::Settings;
use super::setup;
use super::writers::WRITERS;
use crate::http::Connection;
use crate::load::{Meter, Sample};
use crate::target::Running;

/// The number of appends of each writer in a burst.
const APPENDS: usize = 32;
/// The time between two bursts.
const PAUSE: Duration = Duration::from_millis(50);

/// An operation is one burst, until its last append is acknowledged.
pub(super) async fn run(server: &Running, settings: &Settings) -> io::Result<Sample> {
    setup::streams(server.address(), WRITERS, setup::TEXT).await?;
    let connections = setup::connections(server.address(), WRITERS).await?;
    let meter = Meter::start(settings.window)?;
    let mut workers = JoinSet::new();
    workers.spawn(send_bursts(connections, meter.clone()));
    meter.measure(server.pid(), workers).await
}

async fn send_bursts(mut connections: Vec<Connection>, meter: Meter) -> io::Result<()> {
    while !meter.is_over(Instant::now()) {
        let begun = Instant::now();
        let writers: JoinSet<_> = connections.into_iter().enumerate().map(write).collect();
        connections = writers.join_all().await.into_iter().collect::<io::Result<_>>()?;
        meter.count(begun);
        sleep(PAUSE).await;
    }
    Ok(())
}

async fn write((stream, mut connection): (usize, Connection)) -> io::Result<Connection> {
    let append = setup::append(stream, setup::TEXT, &setup::MESSAGE);
    for _ in 0..APPENDS {
        connection.exchange(&append).await?;
    }
    Ok(connection)
}
