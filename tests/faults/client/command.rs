//! `streamkeeper append --producer` behind a proxy that loses responses: a run that has failed can
//! be repeated without writing anything twice. No run has a home folder.

use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use streamkeeper::Streamkeeper;
use streamkeeper_client::Client;
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_testkit::{binary, spawn};
use tokio::net::TcpListener;

/// The number of batches that get a response. Later ones are written, but their responses are lost.
type Answered = Arc<AtomicI64>;

const ALL: i64 = i64::MAX;

struct Bench {
    client: Client,
    answered: Answered,
}

impl Bench {
    async fn start() -> Self {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        let answered = Answered::new(AtomicI64::new(ALL));
        let app = StreamService::open(keeper, HttpConfig::default())
            .at("/v1/stream")
            .routes()
            .layer(from_fn_with_state(answered.clone(), answer_or_lose));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/v1/stream", listener.local_addr().unwrap());
        spawn(async move { axum::serve(listener, app).await });
        let client = Client::builder(url).no_proxy().build().unwrap();
        Self { client, answered }
    }

    async fn create(&self, stream: &str, content_type: &str) {
        self.client.stream(stream).create().content_type(content_type).await.unwrap();
    }

    async fn text(&self, stream: &str) -> String {
        self.client.stream(stream).read_all("-1").await.unwrap().text().unwrap().to_owned()
    }

    /// Runs `append` with this input. Only the first `answered` batches get a response.
    async fn append(&self, answered: i64, input: &str, arguments: &[&str]) -> Output {
        self.answered.store(answered, Ordering::SeqCst);
        let url = self.client.url().to_owned();
        let input = input.to_owned();
        let arguments = arguments.join(" ");
        let run = move || run(&url, &input, &arguments);
        tokio::task::spawn_blocking(run).await.unwrap()
    }
}

async fn answer_or_lose(
    State(answered): State<Answered>,
    request: Request,
    next: Next,
) -> Response {
    let headers = request.headers();
    let is_batch = headers.contains_key("producer-seq") && !headers.contains_key("producer-claim");
    let response = next.run(request).await;
    if is_batch && answered.fetch_sub(1, Ordering::SeqCst) <= 0 {
        StatusCode::BAD_GATEWAY.into_response()
    } else {
        response
    }
}

fn run(url: &str, input: &str, arguments: &str) -> Output {
    let mut command = Command::new(binary::path().unwrap());
    command.arg("append").args(arguments.split(' ')).args(["--retry-for", "50ms"]);
    command.env_clear().env("STREAM_URL", url);
    let mut append = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    append.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    append.wait_with_output().unwrap()
}

#[track_caller]
fn ended(output: &Output, code: i32) -> String {
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(code), "{said}");
    said
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_has_failed_is_repeated_without_writing_twice() {
    let bench = Bench::start().await;
    let lines = "1\n2\n3\n4\n5\n";
    for (content_type, once) in [("text/plain", lines), ("application/json", "[1,2,3,4,5]")] {
        // Batches of two messages. Zero, one or two of them get a response.
        for answered in 0..3 {
            let stream = format!("{content_type}/{answered}");
            bench.create(&stream, content_type).await;
            let arguments = [&stream, "--producer", "till", "--batch", "2", "--linger", "1h"];
            let said = ended(&bench.append(answered, lines, &arguments).await, 6);
            assert!(said.contains("with the same input, nothing is written twice"), "{said}");
            let said = ended(&bench.append(ALL, lines, &arguments).await, 0);
            let unit = if content_type == "text/plain" { "lines" } else { "messages" };
            assert!(said.contains(&format!("acknowledged: 5 of 5 {unit}")), "{said}");
            assert_eq!(bench.text(&stream).await, once, "{answered}");
            ended(&bench.append(ALL, lines, &arguments).await, 0);
            assert_eq!(bench.text(&stream).await, once, "{answered}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn another_input_after_a_failure_is_refused() {
    let bench = Bench::start().await;
    bench.create("s", "text/plain").await;
    let arguments = ["s", "--producer", "till", "--batch", "2", "--linger", "1h"];
    ended(&bench.append(1, "a\nb\nc\nd\n", &arguments).await, 6);
    assert_eq!(bench.text("s").await, "a\nb\nc\nd\n", "the answer of the second batch was lost");
    for other in ["a\nb\nc\nx\ne\n", "a\nb\n", ""] {
        let said = ended(&bench.append(ALL, other, &arguments).await, 4);
        assert!(said.contains("does not begin with") && said.contains("--producer"), "{said}");
    }
    ended(&bench.append(ALL, "a\nb\nc\nd\ne\n", &arguments).await, 0);
    assert_eq!(bench.text("s").await, "a\nb\nc\nd\ne\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_that_has_failed_does_not_count_for_the_next_stream() {
    let bench = Bench::start().await;
    bench.create("s", "text/plain").await;
    let arguments = ["s", "--producer", "till", "--batch", "2", "--linger", "1h"];
    ended(&bench.append(1, "a\nb\nc\nd\n", &arguments).await, 6);
    bench.client.stream("s").delete().await.unwrap();
    bench.create("s", "text/plain").await;
    bench.client.stream("s").append("other\n").await.unwrap();
    ended(&bench.append(ALL, "a\nb\nc\nd\n", &arguments).await, 0);
    assert_eq!(bench.text("s").await, "other\na\nb\nc\nd\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_closing_run_that_has_failed_is_repeated() {
    let bench = Bench::start().await;
    bench.create("s", "text/plain").await;
    let arguments = ["s", "--producer", "till", "--close"];
    ended(&bench.append(0, "the end\n", &arguments).await, 6);
    ended(&bench.append(ALL, "the end\n", &arguments).await, 0);
    assert_eq!(bench.text("s").await, "the end\n");
    assert!(bench.client.stream("s").head().await.unwrap().closed);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_epoch_that_was_used_is_an_error_that_says_what_to_do() {
    let bench = Bench::start().await;
    bench.create("s", "text/plain").await;
    let arguments = ["s", "--producer", "till", "--epoch", "3"];
    ended(&bench.append(ALL, "first\n", &arguments).await, 0);
    for epoch in ["3", "2"] {
        let arguments = [&arguments[..4], &[epoch]].concat();
        let said = ended(&bench.append(ALL, "second\n", &arguments).await, 4);
        assert!(said.contains("acknowledged: 0 of 1 lines"), "{said}");
        assert!(said.contains("With --epoch, pass a higher one"), "{said}");
    }
    assert_eq!(bench.text("s").await, "first\n");
}
