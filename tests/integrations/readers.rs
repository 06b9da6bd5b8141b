//! Takes the Rust client through the trials of `sdk/cases/readers.json`, as the tests of the npm
//! and Python packages take theirs. `sdk/cases/README.md` describes the lines that are exchanged.

use std::convert::Infallible;
use std::io;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::TryStreamExt;
use serde::Deserialize;
use serde_json::{Value, json};
use streamkeeper_client::consumer::{ConsumerError, ConsumerExit, FileOffsets};
use streamkeeper_client::{
    BatchHandler, Client, Consumer, DataBatch, Live, ReadError, RequestError, RetryPolicy,
};
use streamkeeper_testkit::rig::{self, Tool};
use streamkeeper_testkit::{Request, Stream, binary, spawn};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::sync::mpsc;

/// One read that the trials ask for.
#[derive(Clone, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Job {
    id: u64,
    base: String,
    name: String,
    query: Option<String>,
    many: bool,
    is_json: bool,
    offset: Option<String>,
    wait_for_stream: bool,
    idle_ms: u64,
    token_url: String,
}

#[derive(Clone)]
struct Reader {
    job: Job,
    lines: mpsc::Sender<String>,
}

impl Reader {
    async fn run(self) {
        let ended = if self.job.many {
            self.follow_many().await.map_err(|error| (request_code(&error), error.to_string()))
        } else if self.job.wait_for_stream {
            self.consume().await.map_err(|error| (read_code(&error), error.to_string()))
        } else {
            self.follow().await.map_err(|error| (read_code(&error), error.to_string()))
        };
        let (end, message) = ended.err().unwrap_or(("closed", String::new()));
        self.report(json!({ "end": end, "message": message })).await;
    }

    fn client(&self) -> Client {
        let issuer = self.job.token_url.trim_start_matches("http://").parse().unwrap();
        let token = move || async move {
            let route = Stream::at(issuer, "/", "text/plain");
            let response = route.send(&Request::new("GET", "/")).await;
            if response.status == 200 { Ok(response.text()) } else { Err("no token".into()) }
        };
        Client::builder(&self.job.base)
            .no_proxy()
            .bearer_token_from(token)
            .retry(RetryPolicy::default().max_retries(None).max_elapsed(None))
            .live_timeout(Duration::from_millis(self.job.idle_ms))
            .build()
            .unwrap()
    }

    fn offset(&self) -> &str {
        self.job.offset.as_deref().unwrap_or("-1")
    }

    async fn follow(&self) -> Result<(), ReadError> {
        let mut stream = self.client().stream(&self.job.name);
        if let Some((name, value)) = self.job.query.as_ref().and_then(|it| it.split_once('=')) {
            stream = stream.with_parameter(name, value);
        }
        let mut batches = stream.follow(self.offset(), Live::Auto);
        while let Some(batch) = batches.try_next().await? {
            self.report_batch(&batch).await;
        }
        Ok(())
    }

    /// Only a consumer waits for its stream.
    async fn consume(&self) -> Result<(), ReadError> {
        let consumer = Consumer::builder(self.client().stream(&self.job.name));
        let directory = tempfile::tempdir().unwrap();
        let offsets = FileOffsets::new(directory.path().join("offset"));
        let consumer = consumer.offsets(offsets).from(self.offset());
        match consumer.wait_for_stream().run(self.clone()).await {
            ConsumerExit::EndOfStream { .. } => Ok(()),
            ConsumerExit::Failed(ConsumerError::Read(error)) => Err(error),
            exit => panic!("{exit:?}"),
        }
    }

    async fn report_batch(&self, batch: &DataBatch) {
        let mut report = json!({ "offset": batch.next_offset.as_str() });
        if self.job.is_json {
            report["messages"] = batch.items::<Value>().unwrap().into();
        } else {
            report["base64"] = STANDARD.encode(&batch.data).into();
        }
        self.report(report).await;
    }

    async fn follow_many(&self) -> Result<(), RequestError> {
        let mut batches = self.client().follow_many(self.offset()).stream(&self.job.name);
        while let Some(batch) = batches.try_next().await? {
            let mut messages = Vec::new();
            let mut bytes = Vec::new();
            for update in batch.updates {
                if update.is_json {
                    messages.extend(update.items::<Value>().unwrap());
                } else {
                    bytes.extend(update.data);
                }
            }
            let base64 = STANDARD.encode(bytes);
            let offset = batch.next_offset.as_str();
            self.report(json!({ "messages": messages, "base64": base64, "offset": offset })).await;
        }
        Ok(())
    }

    async fn report(&self, mut report: Value) {
        report["id"] = self.job.id.into();
        // The trials may have ended.
        let _ = self.lines.send(format!("{report}\n")).await;
    }
}

impl BatchHandler for Reader {
    type Error = Infallible;

    async fn handle_batch(&mut self, batch: &DataBatch) -> Result<(), Infallible> {
        self.report_batch(batch).await;
        Ok(())
    }
}

fn read_code(error: &ReadError) -> &'static str {
    match error {
        ReadError::NotFound { .. } => "not_found",
        ReadError::Deleted { .. } => "deleted",
        ReadError::Replaced { .. } => "replaced",
        ReadError::Gone { .. } => "trimmed",
        ReadError::InvalidOffset { .. } => "refused",
        ReadError::Request(error) => request_code(error),
        _ => "other",
    }
}

fn request_code(error: &RequestError) -> &'static str {
    match error {
        RequestError::Unauthorized { .. } => "unauthorized",
        RequestError::Forbidden { .. } => "forbidden",
        _ => "other",
    }
}

#[tokio::test]
async fn the_rust_client_passes_the_trials_of_readers() -> io::Result<()> {
    if !rig::require(Tool::Program("node")) {
        return Ok(());
    }
    let mut trials = Command::new("node")
        .arg(rig::repository().join("sdk/js/test/streams/trials.mjs"))
        .arg("rust")
        .env("STREAMKEEPER_BIN", binary::path()?)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()?;
    let mut jobs = BufReader::new(trials.stdout.take().unwrap()).lines();
    let mut input = trials.stdin.take().unwrap();
    let (lines, mut reports) = mpsc::channel::<String>(64);
    spawn(async move {
        while let Some(line) = reports.recv().await
            && input.write_all(line.as_bytes()).await.is_ok()
        {}
    });
    while let Some(line) = jobs.next_line().await? {
        spawn(Reader { job: serde_json::from_str(&line)?, lines: lines.clone() }.run());
    }
    assert!(trials.wait().await?.success(), "standard error names the failed trials");
    Ok(())
}
