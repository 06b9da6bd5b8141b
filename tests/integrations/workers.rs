//! Takes the Rust worker through the trials in `sdk/js/test/worker`, whose README describes the
//! adapter.

use std::num::NonZeroUsize;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{env, fs, io, mem};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, Response, StatusCode};
use serde_json::{Value, json};
use streamkeeper_client::subscriptions::{WorkItem, WorkerEvent, WorkerExit};
use streamkeeper_client::transport::{BoxError, TransportBody, TransportError};
use streamkeeper_client::{
    Client, DataBatch, RequestError, StreamOffset, Subscription, SubscriptionError,
    SubscriptionSpec, Transport, Worker, shutdown_signal,
};
use streamkeeper_testkit::binary;
use streamkeeper_testkit::rig::{self, Signal, Tool};
use tokio::time::sleep;

/// Selects all trials but those of decoding text, because a Rust handler receives bytes.
const TRIALS: &str = "^(?!.*(charset|character))";

/// The trials start this test again as their adapter. Its report on standard output is dropped.
#[test]
fn the_rust_worker_passes_the_trials_of_workers() -> io::Result<()> {
    const NAME: &str = "workers::the_rust_worker_passes_the_trials_of_workers";
    if let Ok(options) = env::var("WORKER_OPTIONS") {
        tokio::runtime::Runtime::new()?.block_on(adapter(serde_json::from_str(&options)?));
        return Ok(());
    }
    if !rig::require(Tool::Program("node")) {
        return Ok(());
    }
    let script = format!(r#"WORKER_OPTIONS=$1 exec "$0" --exact {NAME} --nocapture >/dev/null"#);
    let mut trials = Command::new("node");
    trials.arg(rig::repository().join("sdk/js/test/worker/trials.mjs"));
    trials.args(["sh", "-c", &script]).arg(env::current_exe()?);
    trials.env("STREAMKEEPER_TRIALS", env::var("STREAMKEEPER_TRIALS").as_deref().unwrap_or(TRIALS));
    let status = trials.env("STREAMKEEPER_BIN", binary::path()?).status()?;
    assert!(status.success(), "standard output names the failed trials");
    Ok(())
}

/// Prints a line that begins with its type.
fn print(kind: &str, members: &Value) {
    let members = members.as_object().into_iter().flatten();
    let members: String = members.map(|(name, value)| format!(r#","{name}":{value}"#)).collect();
    let line = format!(r#"{{"type":"{kind}"{members}}}"#);
    eprintln!("{line}");
}

fn millis(value: &Value) -> Option<Duration> {
    value.as_u64().map(Duration::from_millis)
}

async fn adapter(options: Value) {
    let stop = shutdown_signal();
    let (base, id) = options["url"].as_str().unwrap().split_once("/__ds/subscriptions/").unwrap();
    let mut client = Client::builder(base).transport_layer(|inner| Status(inner, Arc::default()));
    if let Some(file) = options["keyFile"].as_str().map(str::to_owned) {
        let read = move || std::future::ready(fs::read_to_string(&file).map_err(Into::into));
        client = client.bearer_token_from(read);
    }
    let client = client.build().unwrap();
    let subscription = client.subscription(id);
    let working = async {
        create(&subscription, &options["create"]).await?;
        let concurrency = options["concurrency"].as_u64().unwrap_or(1) as usize;
        let concurrency = NonZeroUsize::new(concurrency).unwrap();
        let handle = async |item: &_, batch: &_| handle(&options["name"], item, batch).await;
        match worker(&subscription, &options).run_concurrently(concurrency, handle, stop).await {
            WorkerExit::Stopped => Ok::<_, BoxError>(()),
            WorkerExit::Subscription(error) => Err(error.into()),
            exit => Err(exit.into()),
        }
    };
    if let Err(error) = working.await {
        let (code, detail) = match error.downcast_ref() {
            Some(SubscriptionError::NotFound { .. }) => ("not_found", None),
            Some(SubscriptionError::Request(RequestError::Unauthorized { .. })) => {
                ("unauthorized", None)
            }
            Some(SubscriptionError::Conflict { code, .. }) => ("refused", code.as_deref()),
            _ => ("refused", None),
        };
        let message = format!("{error} {}", detail.unwrap_or_default());
        print("error", &json!({ "code": code, "message": message }));
    }
    print("stopped", &Value::Null);
}

async fn create(subscription: &Subscription, with: &Value) -> Result<(), BoxError> {
    let Some(pattern) = with["pattern"].as_str() else { return Ok(()) };
    let mut spec = SubscriptionSpec::workers();
    if let Some(from) = with["from"].as_str() {
        spec = spec.from(from);
    }
    if let Some(lease) = millis(&with["lease"]) {
        spec = spec.lease(lease);
    }
    Ok(subscription.create(&spec.pattern(pattern)).await.map(drop)?)
}

fn worker(subscription: &Subscription, options: &Value) -> Worker {
    let worker = subscription.worker(options["name"].as_str().unwrap_or("rust")).on_event(report);
    let set = |worker: Worker, (name, value): (&String, &Value)| match name.as_str() {
        "single" if value == true => worker.single(),
        "single" if value == "request" => worker.single_request(),
        "exclusive" if value == true => worker.exclusive(),
        "pageSize" => worker.page_size(value.as_u64().unwrap() as usize),
        "grace" => worker.grace(millis(value).unwrap()),
        "lease" => worker.lease(millis(value).unwrap()),
        "retryPause" => worker.retry_pause(millis(value).unwrap()),
        _ => worker,
    };
    options.as_object().unwrap().iter().fold(worker, set)
}

fn report(event: &WorkerEvent) {
    match event {
        WorkerEvent::Skipped { path, from, to, .. } => {
            let line =
                json!({ "stream": path, "startOffset": from.as_str(), "offset": to.as_str() });
            print("skipped", &line);
        }
        WorkerEvent::Failed { path, error, failures, pause, .. } => {
            let error = error.to_string();
            let pause = pause.as_millis();
            let line =
                json!({ "stream": path, "error": error, "failures": failures, "pause": pause });
            print("failed", &line);
        }
        _ => print("disconnected", &Value::Null),
    }
}

async fn handle(name: &Value, item: &WorkItem, batch: &DataBatch) -> Result<(), BoxError> {
    let (messages, text) = match batch.items::<Value>() {
        Ok(messages) => (messages, Some("")),
        Err(_) => (Vec::new(), batch.text().ok()),
    };
    let begin = json!({
        "stream": item.path, "messages": messages, "text": text, "attempt": item.attempt,
        "startOffset": batch.start_offset.as_ref().map(StreamOffset::as_str),
        "offset": batch.next_offset.as_str(),
    });
    print("begin", &begin);
    let dropped = mem::DropGuard::new((), |()| print("aborted", &json!({ "stream": item.path })));
    let performed = async {
        for message in &messages {
            perform(name, item, message).await?;
        }
        print("end", &json!({ "stream": item.path, "messages": messages }));
        Ok(())
    };
    let performed = performed.await;
    mem::forget(dropped);
    performed
}

async fn perform(name: &Value, item: &WorkItem, message: &Value) -> Result<(), BoxError> {
    let mut next_token = None;
    for step in message["steps"].as_array().map_or(std::slice::from_ref(message), Vec::as_slice) {
        if let Some(time) = millis(&step["wait"]) {
            sleep(time).await;
        }
        while step["gate"].as_str().is_some_and(|gate| !Path::new(gate).exists()) {
            sleep(Duration::from_millis(10)).await;
        }
        if step["fail"].as_u64() >= Some(item.attempt.into()) {
            return Err(format!("failure {}", item.attempt).into());
        }
        if step["crash"] == true {
            rig::signal(std::process::id(), Signal::KILL)?;
        }
        let Some(output) = step["write"].as_str() else { continue };
        let output = item.writer(output).await?;
        let token = next_token.get_or_insert(output.count().await?.unwrap());
        while Some(*token) < step["tokens"].as_u64() {
            output.append_json(&json!({ "n": message["n"], "i": token, "by": name })).await?;
            *token += 1;
        }
    }
    Ok(())
}

/// Prints when the server begins to answer the worker, for which that has no event.
struct Status(Arc<dyn Transport>, Arc<AtomicBool>);

impl Transport for Status {
    fn send(
        &self,
        request: Request<Bytes>,
    ) -> BoxFuture<'static, Result<Response<TransportBody>, TransportError>> {
        let is_connected = request.uri().path().ends_with("/work").then(|| self.1.clone());
        let note = move |response: &Result<Response<_>, _>| match (is_connected, response) {
            (Some(is_connected), Ok(response)) if response.status() == StatusCode::OK => {
                if !is_connected.swap(true, Ordering::SeqCst) {
                    print("connected", &Value::Null);
                }
            }
            (Some(is_connected), Err(_)) => is_connected.store(false, Ordering::SeqCst),
            _ => {}
        };
        self.0.send(request).inspect(note).boxed()
    }
}
