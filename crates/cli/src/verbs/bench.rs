//! `bench`: writes and reads its own streams, measures, and verifies all messages with a hash
//! chain, both live and in catch-up reads.

mod report;
mod run;

use clap::Args;

use crate::chain;
use crate::remote::connection::Connection;
use crate::terminal::exit::Failure;

/// Measure a server: append to streams, follow them, read them back, and verify every message
///
/// Each stream has one writer and one live reader. A message contains its number, the hash of all
/// previous messages, and the time of its append. The run fails if a reader sees a lost, repeated,
/// changed or reordered message. The streams are deleted at the end.
#[derive(Debug, Args)]
pub(crate) struct Bench {
    /// Time to append
    #[arg(long, value_name = "TIME", default_value = "10s")]
    duration: humantime::Duration,

    /// Number of concurrent streams
    #[arg(long, value_name = "COUNT", default_value_t = 4)]
    streams: usize,

    /// Size of a message, at least 24 bytes
    #[arg(long, value_name = "SIZE", default_value = "100B")]
    size: bytesize::ByteSize,

    /// Messages per second and stream. Default: as many as the server accepts
    #[arg(long, value_name = "RATE")]
    rate: Option<u32>,

    /// Maximum number of messages per stream
    #[arg(long, value_name = "COUNT")]
    messages: Option<u64>,

    /// Time that a batch waits for more messages
    #[arg(long, value_name = "TIME", default_value = "5ms")]
    linger: humantime::Duration,

    /// Maximum number of messages per batch
    #[arg(long, value_name = "COUNT", default_value_t = 1000)]
    batch: usize,

    /// Do not start live readers
    #[arg(long)]
    no_live: bool,

    /// Do not delete the streams
    #[arg(long)]
    keep: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Bench {
    fn size(&self) -> usize {
        usize::try_from(self.size.as_u64()).unwrap_or(usize::MAX)
    }

    pub(super) async fn run(self) -> Result<(), Failure> {
        if !(chain::HEADER..=1 << 20).contains(&self.size()) {
            return Err(Failure::usage(format!(
                "--size {}: from {} bytes to 1 MiB",
                self.size,
                chain::HEADER
            )));
        }
        if self.streams == 0 || self.rate == Some(0) {
            return Err(Failure::usage("--streams and --rate must be above zero"));
        }
        let client = self.connection.client()?;
        let (result, deleted) = run::run(&client, &self).await?;
        report::print(&result, self.connection.output).and(deleted)
    }
}
