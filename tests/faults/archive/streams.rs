//! Streams with a writer each: what they sent, and what a server must have of it.

use std::assert_matches;
use std::net::SocketAddr;

use futures::future::join_all;
use streamkeeper_testkit::{Client, Request};
use tokio::time::Instant;

use crate::archive::place::read_all;

const WRITERS: usize = 8;

/// All streams.
#[derive(Debug, Clone, Default)]
pub(crate) struct Streams([Written; WRITERS]);

/// The acknowledged appends of a stream.
#[derive(Debug, Clone, Default)]
struct Written {
    /// The time and the end of each.
    appends: Vec<(Instant, u64)>,
}

/// The content of an append. Its size varies from 10 to 5,000 bytes.
fn message(writer: usize, number: usize) -> Vec<u8> {
    let size = 10 + (writer * 7919 + number * 104_729) % 4990;
    let mut message = format!("<{writer}:{number}>").into_bytes();
    message.resize(size, b'a' + (number % 26) as u8);
    message
}

fn append(writer: usize, number: usize) -> Request {
    let request = Request::stream("POST", &name(writer))
        .content("application/octet-stream", message(writer, number));
    request.producer(format!("writer-{writer}"), 0, number as u64)
}

fn name(writer: usize) -> String {
    format!("archived/{writer}")
}

impl Streams {
    /// The number of acknowledged appends.
    pub(crate) fn messages(&self) -> usize {
        self.0.iter().map(|written| written.appends.len()).sum()
    }

    /// Forgets the appends that were acknowledged after a moment. They may be lost.
    pub(crate) fn keep_until(&mut self, safe: Instant) {
        for written in &mut self.0 {
            written.appends.retain(|(at, _)| *at <= safe);
        }
    }

    /// Appends to all streams until the server ends.
    pub(crate) async fn write(&mut self, address: SocketAddr) {
        let writers = self.0.iter_mut().enumerate();
        join_all(writers.map(|(writer, written)| written.write(address, writer))).await;
    }

    /// Compares a server with the acknowledged appends: contents, offsets and producers. It may
    /// have more, which counts as acknowledged from now on.
    pub(crate) async fn check(&mut self, address: SocketAddr) {
        let writers = self.0.iter_mut().enumerate();
        join_all(writers.map(|(writer, written)| written.check(address, writer))).await;
    }
}

impl Written {
    async fn write(&mut self, address: SocketAddr, writer: usize) {
        let mut client = Client::new(address);
        loop {
            let number = self.appends.len();
            let Ok(response) = client.send(&append(writer, number)).await else { return };
            match (response.status, response.position()) {
                (200, Some(end)) => self.appends.push((Instant::now(), end)),
                // The server is stopping.
                (503, _) => return,
                _ => panic!("append {number} of {writer}: {}", response.summary()),
            }
        }
    }

    async fn check(&mut self, address: SocketAddr, writer: usize) {
        let mut client = Client::new(address);
        let create = Request::stream("PUT", &name(writer)).content("application/octet-stream", "");
        let created = client.send(&create).await.expect("a response");
        assert_matches!(created.status, 200 | 201, "{}", created.summary());

        let served = read_all(&mut client, &name(writer)).await;
        let acknowledged = self.appends.len();
        let mut number = 0;
        let mut end = 0;
        while end < served.len() {
            let message = message(writer, number);
            assert!(served[end..].starts_with(&message), "append {number} of {writer} differs");
            end += message.len();
            match self.appends.get(number) {
                Some((_, reported)) => assert_eq!(*reported, end as u64),
                None => self.appends.push((Instant::now(), end as u64)),
            }
            number += 1;
        }
        assert!(number >= acknowledged, "LOST: {writer} has {number} of {acknowledged} appends");

        // The producer's last append is a duplicate, so its state is there, too.
        if let Some(last) = number.checked_sub(1) {
            let repeated = client.send(&append(writer, last)).await.expect("a response");
            assert_eq!(repeated.status, 204, "{}", repeated.summary());
        }
    }
}
