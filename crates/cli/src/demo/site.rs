//! The temporary server of the demo, and its streams.

use std::net::SocketAddr;

use streamkeeper_client::{Client, RetryPolicy, Stream, SubscriptionSpec};
use streamkeeper_server::{RunError, Server, ServerConfig};
use streamkeeper_storage_log::Workspace;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::remote::admin::Admin;
use crate::terminal::exit::{Failure, MOUNT};

/// The stream that is driven into quarantine.
pub(super) const FRAGILE: &str = "fragile";

/// The subscription to the other streams. It has no worker, and only completes the tree.
pub(super) const SUBSCRIPTION: &str = "audit";

const WAKE_STREAM: &str = "wakes";

const CONTENT_TYPE: &str = "application/octet-stream";

/// The values of `--restart-policy`. The first allows a kill every 10 ms, the most of any run.
const POLICIES: [&str; 2] = ["restarts=100,period=1s:orders/", "restarts=2,quarantine=0s:fragile"];

/// A server on loopback addresses, with its log in a temporary directory.
pub(super) struct Site {
    pub(super) admin: Admin,
    /// The names of the streams that are always restarted.
    pub(super) robust: Vec<String>,
    client: Client,
    operators: SocketAddr,
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), RunError>>,
    directory: Workspace,
}

impl Site {
    pub(super) async fn start(streams: u8) -> Result<Self, Failure> {
        let directory = Workspace::temporary("demo").map_err(|error| {
            Failure::general(format!("cannot create a temporary directory: {error}"))
                .then("TMPDIR selects another place")
        })?;
        let server = Server::start(&config(&directory)?).await.map_err(Failure::general)?;
        let no_listener = || Failure::general("the server has no listener");
        let address = *server.addresses().first().ok_or_else(no_listener)?;
        let operators = *server.admin_addresses().first().ok_or_else(no_listener)?;
        // A retry would hide the errors that the demo counts.
        let client =
            Client::builder(format!("http://{address}{MOUNT}")).retry(RetryPolicy::never());
        let client = client.no_proxy().build()?;
        let admin = Admin::without_credential(format!("http://{operators}"))?;
        let robust = (1..=streams).map(|number| format!("orders/{number}")).collect();
        let (stop, stopped) = oneshot::channel();
        let server = tokio::spawn(server.run(async { drop(stopped.await) }));
        Ok(Self { admin, robust, client, operators, stop, server, directory })
    }

    pub(super) async fn create_streams(&self) -> Result<(), Failure> {
        for stream in self.streams() {
            stream.create().content_type(CONTENT_TYPE).await?;
        }
        self.client.stream(WAKE_STREAM).create().content_type("application/json").await?;
        let spec = SubscriptionSpec::pull_wake(WAKE_STREAM).pattern("orders/*");
        self.client.subscription(SUBSCRIPTION).create(&spec).await?;
        Ok(())
    }

    /// The streams that have a writer and a reader.
    pub(super) fn streams(&self) -> impl Iterator<Item = Stream> {
        let names = self.robust.iter().map(String::as_str).chain([FRAGILE]);
        names.map(|name| self.client.stream(name).with_content_type(CONTENT_TYPE))
    }

    pub(super) fn tree_url(&self) -> String {
        format!("http://{}/observer/tree", self.operators)
    }

    /// Shuts the server down, and removes its directory.
    pub(super) async fn stop(self) -> Result<(), Failure> {
        drop(self.stop);
        self.server.await.map_err(Failure::general)?.map_err(Failure::general)?;
        drop(self.directory);
        Ok(())
    }
}

/// The configuration does not depend on the environment.
fn config(directory: &Workspace) -> Result<ServerConfig, Failure> {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut config = ServerConfig::default();
    config.storage.data_dir = directory.path();
    config.connections.listen = any_port.into();
    config.connections.admin_listen = Some(any_port.into());
    config.connections.admin_actions = true;
    for policy in POLICIES {
        config.operation.restart_policy.push(policy.parse().map_err(Failure::general)?);
    }
    Ok(config)
}
