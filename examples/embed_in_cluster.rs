//! An axum application that is a node of a cluster. It needs a NATS server that syncs each write.
//! In several terminals:
//!
//! ```sh
//! echo 'jetstream { store_dir: nats-data, sync_interval: always }' > nats.conf
//! nats-server --config nats.conf --addr 127.0.0.1 --http_port 8222
//! cargo run -p streamkeeper-examples --example embed_in_cluster -- n1 127.0.0.1:4441
//! cargo run -p streamkeeper-examples --example embed_in_cluster -- n2 127.0.0.1:4442
//! curl -X POST http://127.0.0.1:4441/login; curl http://127.0.0.1:4442/v1/stream/audit
//! ```
//!
//! Each node serves the streams of both, and takes over the other's streams when that one stops.
#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use streamkeeper::{Streamkeeper, shutdown_signal};
use streamkeeper_client::Client;
use streamkeeper_client::transport::ServiceTransport;
use streamkeeper_cluster::{
    Cluster, ClusterOptions, ClusterStorage, InCluster, JetStreamOptions, SyncCheck,
};
use streamkeeper_http::{HttpConfig, StreamService, serve_until};
use tokio::net::TcpListener;

const DEADLINE: Duration = Duration::from_secs(5);

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().unwrap_or_else(|| "n1".to_owned());
    let address = arguments.next().unwrap_or_else(|| "127.0.0.1:4441".to_owned());
    let listener = TcpListener::bind(address).await?;
    // A single NATS server stores one replica. A production cluster has three.
    let sync_check = SyncCheck::Monitors(vec!["http://127.0.0.1:8222".to_owned()]);
    let jetstream = JetStreamOptions { sync_check, replicas: 1, ..JetStreamOptions::default() };
    serve(jetstream, &name, listener).await
}

/// Serves until SIGTERM or Ctrl-C.
async fn serve(
    jetstream: JetStreamOptions,
    name: &str,
    listener: TcpListener,
) -> Result<(), Box<dyn Error>> {
    let (app, cluster, keeper) = join(jetstream, name, &listener).await?;
    let signal = shutdown_signal();
    println!("{name} on http://{}", listener.local_addr()?);
    let stop = async {
        signal.await;
        // The port remains open until the other nodes no longer send requests to it.
        cluster.leave(DEADLINE).await;
    };
    serve_until(listener, app, &keeper, stop, DEADLINE).await?;
    cluster.shutdown(DEADLINE).await;
    Ok(())
}

/// Makes the application a node. Other nodes reach it at the listener's address.
async fn join(
    jetstream: JetStreamOptions,
    name: &str,
    listener: &TcpListener,
) -> Result<(Router, Cluster, Streamkeeper), Box<dyn Error>> {
    let storage = ClusterStorage::connect(jetstream).await?;
    let keeper = Streamkeeper::builder().in_cluster(&storage).start().await?;
    let streams = StreamService::open(keeper.clone(), HttpConfig::default()).at("/v1/stream");
    let options = ClusterOptions::new(name, format!("http://{}", listener.local_addr()?));
    let cluster = Cluster::join(options, storage, keeper.clone()).await?;

    let routes: Router = cluster.router(streams);
    // Gives the application access to the streams of all nodes, without a socket to itself.
    let client = Client::builder("http://localhost/v1/stream");
    let client = client.transport(ServiceTransport::new(routes.clone())).build()?;
    Ok((routes.route("/login", post(login).with_state(client)), cluster, keeper))
}

/// Records each login in the stream `audit`, on whichever node it is, before it responds.
async fn login(State(client): State<Client>) -> Result<&'static str, (StatusCode, String)> {
    let audit = client.stream("audit");
    let failed = |error: &dyn Error| (StatusCode::INTERNAL_SERVER_ERROR, error.to_string());
    audit.create().content_type("text/plain").ensure().await.map_err(|error| failed(&error))?;
    audit.append("login\n").await.map_err(|error| failed(&error))?;
    Ok("welcome")
}

#[cfg(test)]
mod tests {
    use streamkeeper_cluster::NatsOptions;
    use streamkeeper_testkit::rig::{self, Tool};
    use streamkeeper_testkit::{Connection, NatsServers, Request, program};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn two_applications_share_their_streams() -> Result<(), Box<dyn Error>> {
        if !rig::require(Tool::Nats) {
            return Ok(());
        }
        // Fails if another test has installed the same provider.
        #[allow(deprecated, reason = "ring has no post-quantum algorithms")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let servers = NatsServers::start(1)?;
        let mut nodes = Vec::new();
        for name in ["n1", "n2"] {
            let listener = TcpListener::bind("127.0.0.1:0").await?;
            let url = format!("http://{}", listener.local_addr()?);
            let nats = NatsOptions { servers: servers.urls(), ..NatsOptions::default() };
            let sync_check = SyncCheck::Monitors(servers.monitors());
            let jetstream =
                JetStreamOptions { nats, sync_check, replicas: 1, shards: 4, ..Default::default() };
            let (app, cluster, _) = join(jetstream, name, &listener).await?;
            tokio::spawn(axum::serve(listener, app).into_future());
            nodes.push((url, cluster));
        }
        for (url, _) in &nodes {
            let welcome = reqwest::Client::new().post(format!("{url}/login")).send().await?;
            assert_eq!(welcome.text().await?, "welcome");
        }
        let read = async |url: &str| {
            let client = Client::new(format!("{url}/v1/stream")).map_err(|e| e.to_string())?;
            let audit = client.stream("audit").read("-1").await.map_err(|e| e.to_string())?;
            Ok::<_, String>(audit.text().map_err(|e| e.to_string())?.to_owned())
        };
        for (url, _) in &nodes {
            assert_eq!(read(url).await?, "login\nlogin\n");
            let last = format!("{url}/v1/stream/audit?offset=now-1&live=sse");
            streamkeeper_testkit::browser::check_first_event(&last, "data", "login\n").await;
        }
        // The first node stops, and the other one takes over all shards.
        nodes[0].1.shutdown(Duration::from_secs(30)).await;
        assert_eq!(read(&nodes[1].0).await?, "login\nlogin\n");
        let status = nodes[1].1.status();
        assert!(status.nodes.iter().all(|node| node.name == "n2" || node.shards.is_empty()));
        nodes[1].1.shutdown(Duration::from_secs(30)).await;
        Ok(())
    }

    /// Like `main`, but with the test's NATS server and a free port.
    #[tokio::main]
    async fn node() -> Result<(), Box<dyn Error>> {
        let servers = vec![std::env::var("NATS")?];
        let nats = NatsOptions { servers, ..NatsOptions::default() };
        let sync_check = SyncCheck::Monitors(vec![std::env::var("MONITOR")?]);
        let jetstream =
            JetStreamOptions { nats, sync_check, replicas: 1, shards: 1, ..Default::default() };
        serve(jetstream, "n1", TcpListener::bind("127.0.0.1:0").await?).await
    }

    #[tokio::test]
    async fn a_running_request_succeeds_after_each_stop_signal() {
        program::main_of_child(node);
        if !rig::require(Tool::Nats) {
            return;
        }
        for signal in program::STOP_SIGNALS {
            let nats = NatsServers::start(1).unwrap();
            let mut node = program::Program::start(&[
                ("NATS", &nats.urls()[0]),
                ("MONITOR", &nats.monitors()[0]),
            ]);
            let address = node.printed_address().await;
            Connection::open(address).await.send(&Request::new("POST", "/login")).await.expect(200);
            let request = Request::stream("POST", "audit").header("content-type", "text/plain");
            node.stop_during(signal, address, &request, "logout\n").await.expect(204);
        }
    }
}
