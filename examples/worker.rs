//! An agent as a worker: it answers each question of `agents/*/inbox` in `agents/*/output`, and
//! shares that work with other workers.
//!
//! `cargo run --example worker` works for the subscription `agents` of a server on port 4437.
//! Without that subscription it starts a server in the same process; the worker is the same.
#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::num::NonZeroUsize;
use std::pin::pin;
use std::time::Duration;

use futures::{Stream, StreamExt, TryStreamExt};
use serde_json::{Value, json};
use streamkeeper::Streamkeeper;
use streamkeeper_client::subscriptions::{WorkItem, WorkerExit};
use streamkeeper_client::{
    Client, DataBatch, Live, RetryPolicy, SubscriptionSpec, shutdown_signal,
};
use streamkeeper_http::{HttpConfig, StreamService};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let remote = Client::new("http://localhost:4437/v1/stream")?;
    if remote.with_retry(RetryPolicy::never())?.subscription("agents").get().await.is_ok() {
        return work(&remote, shutdown_signal()).await;
    }
    let (_keeper, client) = embedded().await?;
    println!("{}", demo(&client).await?);
    Ok(())
}

async fn answer(item: &WorkItem, batch: &DataBatch) -> Result<(), Error> {
    let out = item.writer(format!("{}output", item.path.trim_suffix("inbox"))).await?;
    if out.count().await? != Some(0) {
        out.append_json(&json!({ "restart": true })).await?;
    }
    for question in batch.items::<String>()? {
        let mut tokens = pin!(model(&question));
        while let Some(text) = tokens.try_next().await? {
            out.append_json(&json!({ "text": text })).await?;
        }
    }
    Ok(())
}

async fn work(client: &Client, stop: impl Future<Output = ()>) -> Result<(), Error> {
    let agents = client.subscription("agents");
    agents.create(&SubscriptionSpec::workers().pattern("agents/*/inbox").from("-1")).await?;
    let worker = agents.worker("agent").single().grace(Duration::from_secs(25));
    match worker.run_concurrently(NonZeroUsize::try_from(50)?, answer, stop).await {
        WorkerExit::Stopped => Ok(()),
        exit => Err(exit.into()),
    }
}

/// Stands for a language model. It repeats the question, word by word.
fn model(question: &str) -> impl Stream<Item = Result<&str, Error>> {
    println!("answering {question}");
    futures::stream::iter(question.split_inclusive(' ').map(Ok))
}

/// Starts a server in this process, with a client that needs no socket.
async fn embedded() -> Result<(Streamkeeper, Client), Error> {
    let keeper = Streamkeeper::builder().memory().start().await?;
    let client = Client::embedded(StreamService::open(keeper.clone(), HttpConfig::default()))?;
    Ok((keeper, client))
}

/// Asks one question, and returns the output.
async fn demo(client: &Client) -> Result<Value, Error> {
    let inbox = client.stream("agents/ada/inbox");
    inbox.create().content_type("application/json").data(r#""hello there""#).await?;
    let output = client.stream("agents/ada/output");
    output.create().content_type("application/json").await?;
    // The worker stops when the answer begins. Its grace lets it finish that answer.
    let mut batches = output.follow("-1", Live::Auto);
    let has_begun = async {
        while batches.next().await.is_some_and(|next| next.is_ok_and(|it| it.data.is_empty())) {}
    };
    work(client, has_begun).await?;
    Ok(output.read_all("-1").await?.items::<Value>()?.into())
}

#[cfg(test)]
mod tests {
    use streamkeeper_testkit::{program, rig};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_question_is_answered() -> Result<(), Error> {
        let (_keeper, client) = embedded().await?;
        assert_eq!(demo(&client).await?, json!([{ "text": "hello " }, { "text": "there" }]));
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
        for (signal, question) in program::STOP_SIGNALS.into_iter().zip(["why", "when"]) {
            let mut worker = program::Program::start(&[]);
            client.stream("agents/ada/inbox").append(json!(question).to_string()).await?;
            worker.prints(&format!("answering {question}")).await;
            worker.signal(signal);
            worker.succeeds().await;
        }
        let output = client.stream("agents/ada/output").read_all("-1").await?.items::<Value>()?;
        assert_eq!(output[2..], [json!({ "text": "why" }), json!({ "text": "when" })]);
        Ok(())
    }
}
