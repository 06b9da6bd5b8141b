//! `ping`: checks whether the server responds, and measures the response time.

use clap::Args;
use serde_json::json;
use tokio::time::Instant;

use super::manage::print_object;
use crate::remote::address::with_scheme;
use crate::remote::connection::Connection;
use crate::terminal::exit::Failure;

/// The requested stream. It need not exist.
const NAME: &str = "streamkeeper-ping";

/// Check whether the server responds, and measure the response time
///
/// If the server requires credentials, the token needs the grant read:streamkeeper-ping.
#[derive(Debug, Args)]
pub(crate) struct Ping {
    /// Server, such as localhost:4437. Default: that of --url and its variables
    #[arg(value_name = "URL")]
    server: Option<String>,

    /// Number of requests
    #[arg(long, short = 'c', value_name = "COUNT", default_value_t = 3)]
    count: u32,

    #[command(flatten)]
    connection: Connection,
}

impl Ping {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let stream = match &self.server {
            Some(server) => {
                let (client, path) = self.connection.locate_prefix(&with_scheme(server))?;
                client.folder(&path).stream(NAME)
            }
            None => self.connection.stream(NAME)?,
        };
        let mut times = Vec::new();
        for _ in 0..self.count.max(1) {
            let began = Instant::now();
            stream.ping().await?;
            times.push(began.elapsed());
        }
        let millis = |time: Option<&std::time::Duration>| {
            let micros = time.map_or(0, |time| time.as_micros());
            micros as f64 / 1000.0
        };
        let value = json!({
            "url": stream.url().trim_end_matches(NAME),
            "answers": times.len(),
            "minMs": millis(times.iter().min()),
            "maxMs": millis(times.iter().max()),
        });
        print_object(&value, self.connection.output)
    }
}
