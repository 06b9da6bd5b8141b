//! `events`: prints the latest crash reports, and follows the supervision events.

use std::time::Duration;

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};
use streamkeeper_client::SseEvents;
use streamkeeper_client::transport::TransportBody;
use streamkeeper_server::{Clock, SystemClock};
use tokio::time::{Instant, sleep_until};

use super::{print_json, print_lines, text};
use crate::remote::admin::{Admin, AdminFlags};
use crate::remote::connection::Format;
use crate::terminal::exit::Failure;
use crate::terminal::notes::note;

/// Minimum time between two connections to the feed.
const RECONNECT: Duration = Duration::from_secs(1);

/// Print the latest crash reports; -f also prints each new supervision event
///
/// The events are starts, crashes, restarts and quarantines of streams, and restarts of the other
/// nodes of the supervision tree. With --output json, each event is one line.
///
/// If the server disconnects -f, the command reconnects, and misses the events in between. If the
/// server stops, the exit status is 6.
///
/// The server needs --admin-listen.
#[derive(Debug, Args)]
pub(crate) struct Events {
    /// Wait for new events, until Ctrl-C
    #[arg(long, short = 'f')]
    follow: bool,

    /// Maximum number of earlier crash reports
    #[arg(long, short = 'n', value_name = "COUNT", default_value_t = 10)]
    limit: usize,

    #[command(flatten)]
    admin: AdminFlags,
}

/// The response of `GET /crashes`.
#[derive(Deserialize)]
struct Crashes {
    /// Newest first.
    reports: Vec<Value>,
}

impl Events {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let admin = self.admin.connect()?;
        // Opened first, so that no crash falls between the reports and the feed.
        let feed = if self.follow { Some(admin.open("events").await?) } else { None };
        let Crashes { mut reports } = admin.get("crashes").await?;
        reports.truncate(self.limit);
        for report in reports.iter().rev() {
            let name = &report["name"];
            self.print(&json!({ "event": "crash_reported", "name": name, "report": report }))?;
        }
        let Some(mut feed) = feed else {
            if reports.is_empty() {
                note("no crash reports; -f waits for events");
            }
            return Ok(());
        };
        note("waiting for events");
        // The server ends a feed to check its credential again.
        loop {
            let opened = Instant::now();
            self.print_feed(&admin, feed, &reports).await?;
            sleep_until(opened + RECONNECT).await;
            feed = admin.open("events").await?;
        }
    }

    /// Prints the events of one connection, except for the reports that are `printed` already.
    async fn print_feed(
        &self,
        admin: &Admin,
        feed: TransportBody,
        printed: &[Value],
    ) -> Result<(), Failure> {
        let mut events = SseEvents::new(feed, usize::MAX, Duration::MAX);
        while let Some(event) = events.next().await.map_err(Failure::general)? {
            let event: Value = admin.parse(&event.data)?;
            if !printed.contains(&event["report"]) {
                self.print(&event)?;
            }
        }
        Ok(())
    }

    fn print(&self, event: &Value) -> Result<(), Failure> {
        match self.admin.output {
            Format::Text => print_lines(&[text::event(event, SystemClock.now())]),
            Format::Json => print_json(event),
        }
    }
}
