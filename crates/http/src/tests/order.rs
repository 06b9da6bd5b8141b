//! The order of requests, however the runtime runs their tasks: here the newest goes first.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::join_all;
use futures::{FutureExt, StreamExt};
use http::{Request, Response};
use http_body_util::BodyExt;
use streamkeeper::Streamkeeper;
use tokio::time::{Instant, sleep};

use crate::{ConnectionBodies, HttpConfig, ResponseFuture, StreamService};

/// Maximum number of bytes that the bodies of one connection hold.
const ROOM: usize = 1 << 20;

/// A real gap is refused within this time.
const AT_ONCE: Duration = Duration::from_millis(150);

struct Client {
    streams: StreamService,
    connection: ConnectionBodies,
}

impl Client {
    async fn start() -> Self {
        let keeper = Streamkeeper::builder().memory().start().await.unwrap();
        let streams = StreamService::open(keeper, HttpConfig::default().batch(true)).at("/s");
        let client = Self { streams, connection: ConnectionBodies::new(ROOM) };
        assert_eq!(client.send("PUT", "/s/a", "").await, 201);
        client
    }

    /// A request arrives. Nothing is done of it before the answer is polled.
    fn arrive(&self, mut request: Request<Body>) -> ResponseFuture {
        self.connection.arrived(&mut request);
        self.streams.serve(request)
    }

    fn request(&self, method: &str, path: &str, body: impl Into<Body>) -> ResponseFuture {
        self.arrive(request(method, path).body(body.into()).unwrap())
    }

    async fn send(&self, method: &str, path: &str, body: &'static str) -> u16 {
        status(self.request(method, path, body)).await
    }

    async fn text(&self, path: &str) -> String {
        text(self.request("GET", path, "")).await
    }
}

fn request(method: &str, path: &str) -> http::request::Builder {
    let request = Request::builder().method(method).uri(path).header("host", "localhost");
    request.header("content-type", "text/plain")
}

fn produced(path: &str, seq: usize, body: impl Into<Body>) -> Request<Body> {
    let request = request("POST", path).header("producer-id", "p").header("producer-epoch", 0);
    request.header("producer-seq", seq).body(body.into()).unwrap()
}

async fn status(answer: ResponseFuture) -> u16 {
    let Ok(response) = answer.await;
    response.status().as_u16()
}

async fn text(answer: ResponseFuture) -> String {
    let Ok(response) = answer.await;
    let body = Response::into_body(response).collect().await.unwrap().to_bytes();
    String::from_utf8(body.to_vec()).unwrap()
}

/// Polls the answers for the first time in the reverse order of their requests; returns what they
/// say in the order of the requests.
async fn newest_first(answers: Vec<ResponseFuture>) -> Vec<u16> {
    let mut statuses = join_all(answers.into_iter().rev().map(status)).await;
    statuses.reverse();
    statuses
}

/// A body that arrives when the test says so.
fn slow_body() -> (mpsc::UnboundedSender<&'static str>, Body) {
    let (sender, pieces) = mpsc::unbounded();
    let pieces = pieces.map(|piece: &str| Ok::<_, Infallible>(Bytes::from(piece)));
    (sender, Body::from_stream(pieces))
}

#[tokio::test(start_paused = true)]
async fn appends_are_stored_as_they_arrived() {
    let client = Client::start().await;
    let digits = "0123456789".repeat(20);
    let append = |digit: char| client.request("POST", "/s/a", digit.to_string());
    assert_eq!(newest_first(digits.chars().map(append).collect()).await, [204; 200]);
    assert_eq!(client.text("/s/a").await, digits);

    let append = |seq| client.arrive(produced("/s/a", seq, "x"));
    assert_eq!(newest_first((0..200).map(append).collect()).await, [200; 200]);
}

#[tokio::test(start_paused = true)]
async fn every_write_and_read_has_its_place() {
    let client = Client::start().await;
    // Nothing follows the last read, because a read may also see later writes.
    let requests = [("POST", "one", 204), ("GET", "", 200), ("DELETE", "", 204), ("GET", "", 404)];
    let answers = requests.map(|(method, body, _)| client.request(method, "/s/%61", body));
    assert_eq!(newest_first(answers.into()).await, requests.map(|(.., status)| status));

    let requests = [
        ("PUT", "one", 201),
        ("DELETE", "", 204),
        ("POST", "lost", 404),
        ("PUT", "two", 201),
        ("PUT", "", 200),
        ("POST", "three", 204),
        ("HEAD", "", 200),
    ];
    let answers = requests.map(|(method, body, _)| client.request(method, "/s/%61", body));
    let read = client.request("GET", "/s/a", "");
    let (read, statuses) = tokio::join!(text(read), newest_first(answers.into()));
    assert_eq!(statuses, requests.map(|(.., status)| status));
    assert_eq!(read, "twothree");
}

#[tokio::test(start_paused = true)]
async fn a_slow_body_holds_up_its_own_stream_alone() {
    let client = Client::start().await;
    assert_eq!(client.send("PUT", "/s/b", "").await, 201);
    let (body, pieces) = slow_body();
    let slow = client.request("POST", "/s/a", pieces);
    let mut next = Box::pin(status(client.request("POST", "/s/a", "next")));
    assert_eq!(client.send("POST", "/s/b", "other").await, 204);
    assert_eq!(client.text("/s/b").await, "other");
    assert_eq!(client.text("/s/a").await, "", "a read does not wait for ever");
    assert!((&mut next).now_or_never().is_none());
    body.unbounded_send("slow,").unwrap();
    drop(body);
    assert_eq!(tokio::join!(next, status(slow)), (204, 204));
    assert_eq!(client.text("/s/a").await, "slow,next");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_ends_early_passes_its_turn_on() {
    let client = Client::start().await;
    let (_body, pieces) = slow_body();
    let cancelled = client.request("POST", "/s/a", pieces);
    let (_never_sent, pieces) = slow_body();
    let wrong = request("POST", "/s/a").header("content-encoding", "unheard-of");
    let refused = client.arrive(wrong.body(pieces).unwrap());
    let (_stuck, pieces) = slow_body();
    let stuck = client.request("POST", "/s/a", pieces);
    let last = client.request("POST", "/s/a", "last");
    let begun = Instant::now();
    let cancel = async {
        sleep(Duration::from_secs(1)).await;
        drop(cancelled);
    };
    let (refused, stuck, last, ()) =
        tokio::join!(status(refused), status(stuck), status(last), cancel);
    assert_eq!((refused, stuck, last), (415, 408, 204));
    assert!(begun.elapsed() < Duration::from_secs(61), "{:?}", begun.elapsed());
    assert_eq!(client.text("/s/a").await, "last");
}

#[tokio::test(start_paused = true)]
async fn bodies_that_wait_for_their_turn_are_bounded() {
    let client = Client::start().await;
    let (_body, pieces) = slow_body();
    let stuck = client.request("POST", "/s/a", pieces);
    let large = || client.request("POST", "/s/a", vec![b'x'; ROOM / 4]);
    let answers = (0..6).map(|_| large()).collect();
    let (mut statuses, stuck) = tokio::join!(newest_first(answers), status(stuck));
    statuses.sort_unstable();
    assert_eq!((statuses, stuck), (vec![204, 204, 204, 204, 503, 503], 408));
}

#[tokio::test(start_paused = true)]
async fn appends_of_a_producer_over_several_connections_wait_for_each_other() {
    let client = Client::start().await;
    // Without a connection that says in which order they arrived.
    let append = |seq| client.streams.serve(produced("/s/a", seq, format!("{seq},")));
    assert_eq!(newest_first((0..8).map(append).collect()).await, [200; 8]);
    assert_eq!(client.text("/s/a").await, "0,1,2,3,4,5,6,7,");

    let (body, pieces) = slow_body();
    let slow = client.streams.serve(produced("/s/a", 8, pieces));
    let answers = join_all([status(slow), status(append(10)), status(append(9))]);
    let send = async {
        sleep(Duration::from_secs(2)).await;
        body.unbounded_send("8,").unwrap();
        drop(body);
    };
    assert_eq!(tokio::join!(answers, send).0, [200; 3]);
    assert!(client.text("/s/a").await.ends_with("7,8,9,10,"));
}

#[tokio::test(start_paused = true)]
async fn a_gap_that_nothing_can_close_is_refused_at_once() {
    let client = Client::start().await;
    let append = |seq, body: Body| client.streams.serve(produced("/s/a", seq, body));
    let begun = Instant::now();
    assert_eq!(newest_first((3..8).map(|seq| append(seq, "x".into())).collect()).await, [409; 5]);
    assert!(begun.elapsed() < AT_ONCE, "{:?}", begun.elapsed());

    // Nor is the wait for a body that does not come a long one.
    let (_body, pieces) = slow_body();
    let stuck = append(0, pieces);
    let (stuck, (gap, waited)) = tokio::join!(status(stuck), async {
        let gap = status(append(1, "x".into())).await;
        (gap, begun.elapsed())
    });
    assert_eq!((stuck, gap), (408, 409));
    assert!(waited < Duration::from_secs(6), "{waited:?}");
    assert_eq!(client.text("/s/a").await, "");
}

#[tokio::test(start_paused = true)]
async fn a_producer_waits_for_a_batch_that_is_still_arriving() {
    let batch = |body: Body| {
        let request = Request::post("/s/__ds/batch").header("host", "localhost");
        request.header("content-type", "application/json").body(body).unwrap()
    };
    let first = r#"{"entries":[{"stream":"a","contentType":"text/plain","text":"one",
        "producer":{"id":"p","epoch":0,"seq":0}}]}"#;
    let second = first.replace("one", "two").replace(r#""seq":0"#, r#""seq":1"#);
    for later in [produced("/s/a", 1, "two"), batch(second.into())] {
        let client = Client::start().await;
        let (pieces, body) = slow_body();
        let answers = vec![client.arrive(batch(body)), client.arrive(later)];
        let send = async move {
            sleep(Duration::from_secs(2)).await;
            pieces.unbounded_send(first).unwrap();
        };
        assert_eq!(tokio::join!(newest_first(answers), send).0, [200, 200]);
        assert_eq!(client.text("/s/a").await, "onetwo");

        let began = Instant::now();
        assert_eq!(status(client.arrive(produced("/s/a", 9, "gap"))).await, 409);
        assert!(began.elapsed() < AT_ONCE);
    }
}
