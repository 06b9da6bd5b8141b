//! Checks that the NATS servers keep what they acknowledge: that each has a sound version, and
//! syncs every write.
//!
//! Clients of NATS cannot see `sync_interval`, so the check reads the servers' monitoring URLs.
//! The first check decides whether the storage opens. It is then repeated, because a server may
//! have been down, or may restart with another configuration. Later faults appear in the storage's
//! health. They do not stop writes, which would turn one server's mistake into an outage of all.

mod monitor;
mod survey;

use std::sync::Arc;
use std::time::Duration;

use async_nats::Client;
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::time::sleep;

use self::monitor::Monitors;
use self::survey::{Identity, Survey};
use crate::nats::options::{ConnectError, JetStreamOptions, SyncCheck};
use crate::nats::version::check_version;

/// Time between two checks.
const INTERVAL: Duration = Duration::from_secs(5);

/// The check of a storage's NATS servers, and its latest result.
pub(crate) struct ServerCheck {
    client: Client,
    /// `None` if the check of syncs is waived.
    monitors: Option<Monitors>,
    survey: Mutex<Survey>,
}

impl ServerCheck {
    /// Runs the first check, and fails unless the storage may serve.
    pub(crate) async fn pass(
        client: &Client,
        options: &JetStreamOptions,
    ) -> Result<Self, ConnectError> {
        let mut check = Self { client: client.clone(), monitors: None, survey: Mutex::default() };
        let SyncCheck::Monitors(urls) = &options.sync_check else { return Ok(check) };
        check.monitors = Some(Monitors::new(urls, options.nats.ca.clone()).await?);
        check.read_monitors().await;
        let connected = client.server_info();
        let identity = Identity { name: connected.server_name, id: connected.server_id };
        let connected = connected.jetstream.then_some(&identity);
        check.survey.get_mut().admit(options.replicas as usize, connected)?;
        Ok(check)
    }

    /// Repeats the check, and logs each new problem.
    pub(crate) async fn watch(self: Arc<Self>) {
        let mut logged = Vec::new();
        loop {
            let problems = self.problems();
            for problem in problems.iter().filter(|problem| !logged.contains(*problem)) {
                tracing::warn!("{problem}");
            }
            logged = problems;
            sleep(INTERVAL).await;
            self.read_monitors().await;
        }
    }

    /// A sentence for each server that can lose data, or has not been checked yet.
    pub(crate) fn problems(&self) -> Vec<String> {
        let mut problems = self.survey.lock().problems();
        // Without monitors, only the connected server is known. It changes with a reconnect.
        if self.monitors.is_none() {
            problems.extend(check_connected(&self.client).err().map(|error| error.to_string()));
        }
        problems
    }

    async fn read_monitors(&self) {
        let Some(monitors) = &self.monitors else { return };
        let reads = monitors.urls.iter().map(async |url| {
            let answer = monitors.read(url).await;
            self.survey.lock().record(url, answer);
        });
        join_all(reads).await;
    }
}

/// Checks the version of the NATS server of a connection.
///
/// # Errors
///
/// [`ConnectError::Version`] if that version can lose data.
pub fn check_connected(client: &Client) -> Result<(), ConnectError> {
    let server = client.server_info();
    check_version(&server.server_name, &server.version)
}
