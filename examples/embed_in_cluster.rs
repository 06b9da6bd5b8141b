//! An axum application that is a node of a cluster. It needs a NATS server with JetStream
//! (`nats-server -js`); then, in two terminals:
//!
//! ```sh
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
use streamkeeper::Streamkeeper;
use streamkeeper_client::Client;
use streamkeeper_client::transport::ServiceTransport;
use streamkeeper_cluster::{Cluster, ClusterOptions, ClusterStorage, InCluster, JetStreamOptions};
use streamkeeper_http::{HttpConfig, StreamService};
use tokio::net::TcpListener;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let name = arguments.next().unwrap_or_else(|| "n1".to_owned());
    let address = arguments.next().unwrap_or_else(|| "127.0.0.1:4441".to_owned());
    let listener = TcpListener::bind(address).await?;
    // A single NATS server stores one replica. A production cluster has three.
    let jetstream = JetStreamOptions { replicas: 1, ..JetStreamOptions::default() };
    let (app, cluster) = join(jetstream, &name, &listener).await?;
    println!("{name} on http://{}", listener.local_addr()?);

    let stop = async move {
        // Without a signal it runs until it is killed; the other nodes then notice after a timeout.
        let _ = tokio::signal::ctrl_c().await;
        cluster.shutdown(Duration::from_secs(10)).await;
    };
    tokio::select! {
        served = axum::serve(listener, app) => served?,
        () = stop => {}
    }
    Ok(())
}

/// Makes the application a node. Other nodes reach it at the listener's address.
async fn join(
    jetstream: JetStreamOptions,
    name: &str,
    listener: &TcpListener,
) -> Result<(Router, Cluster), Box<dyn Error>> {
    let storage = ClusterStorage::connect(jetstream).await?;
    let keeper = Streamkeeper::builder().in_cluster(&storage).start().await?;
    let streams = StreamService::new(keeper.clone(), HttpConfig::default()).at("/v1/stream");
    let options = ClusterOptions::new(name, format!("http://{}", listener.local_addr()?));
    let cluster = Cluster::join(options, storage, keeper).await?;

    let routes: Router = cluster.router(streams);
    // Gives the application access to the streams of all nodes, without a socket to itself.
    let client = Client::builder("http://localhost/v1/stream");
    let client = client.transport(ServiceTransport::new(routes.clone())).build()?;
    Ok((routes.route("/login", post(login).with_state(client)), cluster))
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
    use streamkeeper_testkit::NatsServers;
    use streamkeeper_testkit::rig::{self, Tool};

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
            let jetstream = JetStreamOptions { nats, replicas: 1, shards: 4, ..Default::default() };
            let (app, cluster) = join(jetstream, name, &listener).await?;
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
        }
        // The first node stops, and the other one takes over all shards.
        nodes[0].1.shutdown(Duration::from_secs(30)).await;
        assert_eq!(read(&nodes[1].0).await?, "login\nlogin\n");
        let status = nodes[1].1.status();
        assert!(status.nodes.iter().all(|node| node.name == "n2" || node.shards.is_empty()));
        nodes[1].1.shutdown(Duration::from_secs(30)).await;
        Ok(())
    }
}
