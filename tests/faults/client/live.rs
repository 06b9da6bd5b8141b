//! Live appends while the server is killed: the stream gets the input once and in order.

use std::assert_matches;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use streamkeeper_client::{AppendError, Client, RetryPolicy};
use streamkeeper_testkit::spawn;

use crate::client::forward::Forward;
use crate::client::start_server;

const KILLS: usize = 3;
const LINES: usize = 300;

#[tokio::test(flavor = "multi_thread")]
async fn a_live_append_survives_kills() {
    let directory = tempfile::tempdir().unwrap();
    let mut server = start_server(directory.path());
    let forward = Forward::start(server.address()).await;
    let ms = Duration::from_millis;
    let retry = RetryPolicy::default().initial_delay(ms(5)).max_delay(ms(100));
    let client = Client::builder(forward.url()).retry(retry).no_proxy().build().unwrap();
    let lines: Vec<String> = (0..LINES).map(|number| format!("{{\"n\": {number}}}\n")).collect();
    let types = ["text/plain", "application/json"];
    let appending = types.map(|content_type| {
        let stream = client.stream(content_type);
        let lines = lines.clone();
        spawn(async move {
            stream.create().content_type(content_type).await.unwrap();
            let input = stream::unfold(lines.into_iter(), async |mut lines| {
                tokio::time::sleep(Duration::from_millis(5)).await;
                lines.next().map(|line| (Bytes::from(line), lines))
            });
            stream.append_live(input).await.unwrap()
        })
    });
    for _ in 0..KILLS {
        tokio::time::sleep(ms(300)).await;
        server.kill().unwrap();
        server = start_server(directory.path());
        forward.point_at(server.address());
    }
    for (appending, content_type) in appending.into_iter().zip(types) {
        let appended = appending.await.unwrap();
        let stream = client.stream(content_type);
        assert_eq!(stream.head().await.unwrap().next_offset, appended.next_offset);
        let stored = stream.read_all("-1").await.unwrap().text().unwrap().to_owned();
        let expected = match content_type {
            "text/plain" => lines.concat(),
            _ => format!("[{}]", lines.concat().replace(": ", ":").trim().replace('\n', ",")),
        };
        assert_eq!(stored, expected, "{content_type}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_foreign_append_ends_a_live_append() {
    let directory = tempfile::tempdir().unwrap();
    let server = start_server(directory.path());
    let url = format!("http://{}/v1/stream", server.address());
    let client = Client::builder(url).no_proxy().build().unwrap();
    let stream = client.stream("a");
    stream.create().content_type("text/plain").await.unwrap();
    let foreign = stream.clone();
    let input = stream::unfold(0, |number| {
        let foreign = foreign.clone();
        async move {
            match number {
                // Nothing depends on the end of the stream yet.
                0 => drop(foreign.append("before ").await.unwrap()),
                1 => {
                    while foreign.read_all("-1").await.unwrap().data != "before 0" {}
                    foreign.append(" foreign").await.unwrap();
                }
                _ => {}
            }
            (number < 9).then(|| (Bytes::from(number.to_string()), number + 1))
        }
    });
    let failed = stream.append_live(input).await.unwrap_err();
    assert_matches!(failed.error, AppendError::OffsetMismatch { .. }, "{failed}");
    assert_eq!(stream.read_all("-1").await.unwrap().text().unwrap(), "before 0 foreign");
}
