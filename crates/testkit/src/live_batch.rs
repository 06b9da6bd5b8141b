//! The client of a live batch, over HTTP/1.1.

use std::net::SocketAddr;

use serde_json::{Value, json};

use crate::request::chunk_of;
use crate::{Connection, Request, Response};

/// A batch request with `Stream-Append: live`, whose response has begun.
pub struct LiveBatch {
    /// The head of the response.
    pub head: Response,
    connection: Connection,
    received: Vec<u8>,
}

impl LiveBatch {
    /// The request without credentials.
    pub fn request() -> Request {
        Request::stream("POST", "__ds/batch")
            .header("Stream-Append", "live")
            .header("Content-Type", "application/x-ndjson")
    }

    /// Opens a live batch without credentials.
    pub async fn open(address: SocketAddr) -> Self {
        Self::open_with(address, &Self::request()).await
    }

    /// Opens a live batch, and checks that two empty lines return, one after the other.
    pub async fn open_with(address: SocketAddr, request: &Request) -> Self {
        let mut connection = Connection::open(address).await;
        connection.write(&request.head("Transfer-Encoding: chunked\r\n")).await;
        connection.write(&chunk_of(b"\n")).await;
        let head = connection.head().await.expect("a response").expect(200);
        let mut batch = Self { head, connection, received: Vec::new() };
        assert_eq!(batch.line().await.as_deref(), Some(""));
        batch.write("\n").await;
        assert_eq!(batch.line().await.as_deref(), Some(""));
        batch
    }

    /// Sends a chunk. An empty one ends the body.
    pub async fn write(&mut self, bytes: impl AsRef<[u8]>) {
        self.connection.write(&chunk_of(bytes.as_ref())).await;
    }

    /// Sends a line.
    pub async fn send(&mut self, id: u64, entries: &[Value]) {
        self.write(format!("{}\n", json!({ "id": id, "entries": entries }))).await;
    }

    /// Returns the next line of the response, or `None` at its proper end.
    pub async fn line(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.received.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.received.drain(..=end).take(end).collect();
                return Some(String::from_utf8(line).expect("a line is text"));
            }
            self.received.extend(self.connection.chunk().await.expect("the response is not cut")?);
        }
    }

    /// Returns the next line as JSON.
    pub async fn answer(&mut self) -> Value {
        serde_json::from_str(&self.line().await.expect("a line")).expect("a line is JSON")
    }

    /// Returns the statuses in the next line, which must be the answer to `id`.
    pub async fn statuses(&mut self, id: u64) -> Vec<u64> {
        let answer = self.answer().await;
        assert_eq!(answer["id"], id, "{answer}");
        let results = answer["results"].as_array().expect("results");
        results.iter().map(|result| result["status"].as_u64().expect("a status")).collect()
    }

    /// Expects the end line with this code, and returns the ids of the lines that still run.
    pub async fn expect_end(&mut self, status: u16, code: &str) -> Vec<u64> {
        let line = self.answer().await;
        assert!(line["end"]["status"] == status && line["end"]["code"] == code, "{line}");
        serde_json::from_value(line["running"].clone()).expect("ids")
    }
}
