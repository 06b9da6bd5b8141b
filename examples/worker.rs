//! A worker of a pull-wake subscription: it handles new data, and shares that with other workers.
//!
//! `cargo run --example worker` works for the subscription `resize` of a server on port 4437.
//! Without that subscription it starts a server in the same process; the worker is the same.
#![expect(clippy::print_stdout, reason = "an example prints its results")]

use streamkeeper::Streamkeeper;
use streamkeeper_client::subscriptions::WorkerExit;
use streamkeeper_client::{Client, SubscriptionSpec, shutdown_signal};
use streamkeeper_http::{HttpConfig, StreamService};
use tokio::sync::watch;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let remote = Client::new("http://localhost:4437/v1/stream")?;
    if remote.subscription("resize").get().await.is_ok() {
        return work(&remote, usize::MAX).await.map(drop);
    }
    let (_keeper, client) = embedded().await?;
    println!("{:?}", demo(&client).await?);
    Ok(())
}

/// Starts a server in this process, with a client that needs no socket.
async fn embedded() -> Result<(Streamkeeper, Client), Error> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    let client = Client::embedded(StreamService::open(keeper.clone(), HttpConfig::default()))?;
    Ok((keeper, client))
}

async fn demo(client: &Client) -> Result<Vec<String>, Error> {
    let job = client.stream("jobs/1");
    job.create().content_type("text/plain").await?;
    job.append("cat.png\n").await?;
    job.append("dog.png\n").await?;
    // `from` delivers the jobs that are already there.
    let spec = SubscriptionSpec::workers().pattern("jobs/*").from("-1");
    client.subscription("resize").create(&spec).await?;
    work(client, 2).await
}

/// Works until `jobs` jobs are done, or until SIGTERM or Ctrl-C. It then returns its unfinished
/// work, so that another worker can continue at once.
async fn work(client: &Client, jobs: usize) -> Result<Vec<String>, Error> {
    let (resized, mut done) = watch::channel(Vec::new());
    let signal = shutdown_signal();
    let stop = async {
        tokio::select! {
            () = signal => {}
            _ = done.wait_for(|done| done.len() >= jobs) => {}
        }
    };
    let worker = client.subscription("resize").worker("worker-1");
    let working = worker.run_until(
        async |item, batch| {
            for job in batch.text()?.lines() {
                println!("{}: resizing {job}", item.path);
                resized.send_modify(|resized| resized.push(job.to_owned()));
            }
            Ok(())
        },
        stop,
    );
    match working.await {
        WorkerExit::Stopped => Ok(resized.send_replace(Vec::new())),
        exit => Err(exit.into()),
    }
}

#[cfg(test)]
mod tests {
    use streamkeeper_testkit::{program, rig};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn every_job_is_done() -> Result<(), Error> {
        let (_keeper, client) = embedded().await?;
        assert_eq!(demo(&client).await?, ["cat.png", "dog.png"]);
        Ok(())
    }

    #[tokio::test]
    async fn the_next_worker_continues_after_each_stop_signal() -> Result<(), Error> {
        program::main_of_child(main);
        let Some(address) = rig::fixed_address(4437) else { return Ok(()) };
        let (keeper, client) = embedded().await?;
        demo(&client).await?;
        let streams = StreamService::open(keeper, HttpConfig::default());
        let app = axum::Router::new().nest_service("/v1/stream", streams);
        tokio::spawn(axum::serve(TcpListener::bind(address).await?, app).into_future());
        for (signal, job) in program::STOP_SIGNALS.into_iter().zip(["ant.png", "bee.png"]) {
            let mut worker = program::Program::start(&[]);
            client.stream("jobs/1").append(format!("{job}\n")).await?;
            worker.prints(job).await;
            worker.signal(signal);
            worker.succeeds().await;
        }
        Ok(())
    }
}
