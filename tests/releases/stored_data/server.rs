//! A server of this build on a stored directory. Its clock shows the time at which the data was
//! written.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use axum::Router;
use serde_json::Value;
use streamkeeper::Streamkeeper;
use streamkeeper_http::{HttpConfig, StreamService};
use streamkeeper_storage_log::{LogOptions, LogStorage};
use streamkeeper_testkit::{Connection, Request, Response};
use streamkeeper_testkit_embedded::TestClock;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

const MOUNT: &str = "/v1/stream";
/// The page size of the servers that have recorded the responses.
const PAGE_BYTES: u64 = 64 << 10;

/// A server, and a connection to it.
pub(super) struct Server {
    keeper: Streamkeeper,
    serving: JoinHandle<()>,
    pub(super) connection: Connection,
}

impl Server {
    pub(super) async fn open(dir: &Path, millis: i64) -> Self {
        let options = LogOptions { has_reserve: false, ..LogOptions::default() };
        let (log, report) = LogStorage::open(dir, options).unwrap();
        assert_eq!(report.damage, Vec::<String>::new());
        let clock = TestClock::following_tokio(millis);
        let keeper = Streamkeeper::builder().storage(log).clock(clock).start().await.unwrap();
        let config = HttpConfig::default().page_bytes(PAGE_BYTES);
        let app = Router::new().nest_service(MOUNT, StreamService::open(keeper.clone(), config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: SocketAddr = listener.local_addr().unwrap();
        let serving = tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        Self { keeper, serving, connection: Connection::open(address).await }
    }

    /// Closes the log, so that another server can open it.
    pub(super) async fn close(self) {
        let Self { keeper, serving, connection } = self;
        drop(connection);
        keeper.shutdown(Duration::from_secs(60)).await;
        serving.abort();
        // The result is an error, because the task was aborted.
        drop(serving.await);
    }

    pub(super) async fn send(&mut self, request: &Request) -> Response {
        self.connection.send(request).await
    }

    /// The text of a stream from an offset to its end.
    pub(super) async fn read(&mut self, name: &str, offset: &str) -> String {
        let mut text = String::new();
        let mut offset = offset.to_owned();
        loop {
            let target = format!("{}?offset={offset}", path_of(name));
            let target = super::answers::with_epoch(&mut self.connection, target).await;
            let page = self.send(&Request::new("GET", target)).await.expect(200);
            text += &page.text();
            offset = page.next_offset().to_string();
            if page.up_to_date() {
                return text;
            }
        }
    }

    /// Appends as a producer: its id, epoch and sequence number.
    pub(super) async fn append(
        &mut self,
        name: &str,
        content_type: &str,
        body: &str,
        (id, epoch, sequence): (&str, u64, u64),
    ) -> Response {
        let append = Request::new("POST", path_of(name)).header("Content-Type", content_type);
        self.send(&append.producer(id, epoch, sequence).body(body)).await
    }

    /// The names of all streams.
    pub(super) async fn names(&mut self) -> Vec<String> {
        let listed =
            self.send(&Request::new("GET", format!("{MOUNT}?limit=1000"))).await.expect(200);
        let listed: Value = serde_json::from_slice(&listed.body).unwrap();
        assert!(listed["next"].is_null(), "one page has all names");
        let streams = listed["streams"].as_array().unwrap().iter();
        streams.map(|stream| stream["name"].as_str().unwrap().to_owned()).collect()
    }
}

/// The path of a stream, percent-encoded.
pub(super) fn path_of(name: &str) -> String {
    let encode = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' | b'/' => {
            char::from(byte).to_string()
        }
        _ => format!("%{byte:02X}"),
    };
    format!("{MOUNT}/{}", name.bytes().map(encode).collect::<String>())
}
