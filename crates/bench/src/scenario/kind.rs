//! The kinds of load and their dispatch.

use std::fmt;
use std::io;

use super::append::{self, Body};
use super::attack::{self, Attack};
use super::connections::{self, Waiting};
use super::settings::Settings;
use super::{
    answers, bursts, create, entries, fan_out, full, get, history, idle_memory, memory, mixed,
    reload, replay, retention, round_trip, seek, subscriptions, table, tokens, writers,
};
use crate::load::Sample;
use crate::target::{Running, Serves};

/// A kind of load with its parameters.
#[derive(Debug)]
pub(crate) struct Scenario {
    /// Its name on the command line.
    pub(crate) name: &'static str,
    /// Its description.
    pub(crate) about: &'static str,
    /// The unit of its figure.
    pub(crate) unit: Unit,
    pub(super) kind: Kind,
}

/// The unit of a scenario's figure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unit {
    /// Responses per second.
    Requests,
    /// Messages delivered to subscribers, per second.
    Deliveries,
    /// 10^6 bytes per second.
    Megabytes,
    /// The median latency in microseconds: less is better.
    Median,
    /// The 99th percentile of the latency in microseconds: less is better.
    P99,
    /// The server's processor time for an operation in microseconds: less is better.
    Processor,
    /// Bytes, calculated by the scenario: less is better.
    Bytes,
    /// The ratio of a worse case to a better one, calculated by the scenario: less is better, 1 is
    /// best.
    Factor,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Append { connections: usize, streams: usize, body: Body },
    Paced,
    Bursts,
    Entries { streams: usize },
    Create { connections: usize },
    Get { connections: usize },
    GetAll { connections: usize },
    LoadTable { connections: usize },
    Seek,
    RoundTrip { is_late: bool },
    Tokens,
    Answers { is_live: bool },
    Reload { json: bool, is_followed: bool },
    FanOut { streams: usize, subscribers: usize, rate: Option<u32> },
    Replay { json: bool, readers: usize, append_bytes: usize },
    Mixed,
    Memory,
    IdleMemory,
    Connections(Waiting),
    History,
    Subscriptions,
    FullSubscription,
    FullQuota,
    Retention,
    Attack(Attack),
}

impl Scenario {
    /// Whether a target can take part in the scenario.
    pub(crate) fn runs_on(&self, target: Serves) -> bool {
        match target {
            Serves::Protocol => true,
            Serves::Tokens => matches!(self.kind, Kind::Answers { .. }),
            Serves::Constant => {
                matches!(
                    self.kind,
                    Kind::Append { .. }
                        | Kind::Paced
                        | Kind::Bursts
                        | Kind::Get { .. }
                        | Kind::Create { .. }
                )
            }
        }
    }

    /// Prepares a server and measures it under load.
    ///
    /// Fails with [`io::ErrorKind::Unsupported`] if the server does not support the measured
    /// feature.
    pub(crate) async fn run(&self, server: &Running, settings: &Settings) -> io::Result<Sample> {
        let sample = match self.kind {
            Kind::Append { connections, streams, body } => {
                append::run(server, settings, connections, streams, body).await
            }
            Kind::Paced => writers::run(server, settings).await,
            Kind::Bursts => bursts::run(server, settings).await,
            Kind::Entries { streams } => entries::run(server, settings, streams).await,
            Kind::Create { connections } => create::run(server, settings, connections).await,
            Kind::Get { connections } => get::run(server, settings, connections).await,
            Kind::GetAll { connections } => get::all(server, settings, connections).await,
            Kind::LoadTable { connections } => table::run(server, settings, connections).await,
            Kind::Seek => seek::run(server, settings).await,
            Kind::RoundTrip { is_late } => round_trip::run(server, settings, is_late).await,
            Kind::Tokens => tokens::run(server, settings).await,
            Kind::Answers { is_live } => answers::run(server, settings, is_live).await,
            Kind::Reload { json, is_followed } => {
                reload::run(server, settings, json, is_followed).await
            }
            Kind::FanOut { streams, subscribers, rate } => {
                fan_out::run(server, settings, streams, subscribers, rate).await
            }
            Kind::Replay { json, readers, append_bytes } => {
                replay::run(server, settings, json, readers, append_bytes).await
            }
            Kind::Mixed => mixed::run(server, settings).await,
            Kind::Memory => memory::run(server, settings).await,
            Kind::IdleMemory => idle_memory::run(server, settings).await,
            Kind::Connections(waiting) => connections::run(server, waiting).await,
            Kind::History => history::run(server, settings).await,
            Kind::Subscriptions => subscriptions::run(server, settings).await,
            Kind::FullSubscription => full::subscription(server, settings).await,
            Kind::FullQuota => full::quota(server, settings).await,
            Kind::Retention => retention::run(server, settings).await,
            Kind::Attack(attack) => attack::run(server, settings, attack).await,
        }?;
        Ok(Sample { value: self.unit.figure(&sample), ..sample })
    }
}

impl Unit {
    /// Whether a lower figure is better.
    pub(crate) fn less_is_better(self) -> bool {
        !matches!(self, Self::Requests | Self::Deliveries | Self::Megabytes)
    }

    fn figure(self, sample: &Sample) -> f64 {
        match self {
            Self::Requests | Self::Deliveries => sample.rate(),
            Self::Megabytes => sample.megabytes(),
            Self::Median => sample.p50_us,
            Self::P99 => sample.p99_us,
            Self::Processor => sample.cpu_micros(),
            Self::Bytes | Self::Factor => sample.value,
        }
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Requests => "req/s",
            Self::Deliveries => "deliveries/s",
            Self::Megabytes => "MB/s",
            Self::Median => "p50 µs",
            Self::P99 => "p99 µs",
            Self::Processor => "cpu µs",
            Self::Bytes => "bytes",
            Self::Factor => "times",
        })
    }
}
