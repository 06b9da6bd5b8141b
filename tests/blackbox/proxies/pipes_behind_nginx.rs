//! Live appends and raw reads through nginx, with the settings of `docs/pipes.md`.

use streamkeeper_testkit::binary::{PATIENT, Shared};
use streamkeeper_testkit::request::chunk_of;
use streamkeeper_testkit::{Connection, Stream};

use super::nginx::Nginx;

const SETTINGS: &str =
    "proxy_request_buffering off; client_body_timeout 1h; proxy_read_timeout 1h;";

#[tokio::test]
async fn messages_pass_at_once_and_a_cut_stays_a_cut() {
    let server = Shared::with(PATIENT);
    let Some(nginx) = Nginx::with(SETTINGS, server.address()).await else { return };
    for is_deleted in [false, true] {
        let stream = Stream::create(nginx.address, "text/event-stream").await;
        let mut writer = Connection::open(nginx.address).await;
        let request = stream.post("").header("Stream-Append", "live");
        let request = request.header("Stream-Closed", "true");
        writer.write(&request.head("Transfer-Encoding: chunked\r\n")).await;
        let mut reader = Connection::open(nginx.address).await;
        reader.write(&stream.get("offset=-1&live=raw").encode()).await;
        let head = reader.head().await.unwrap();
        assert_eq!(head.header("stream-live"), Some("raw"), "{head:?}");
        for number in 0..3 {
            let event = format!("data: {number}\n\n");
            writer.write(&chunk_of(event.as_bytes())).await;
            assert_eq!(reader.chunk().await.unwrap().unwrap(), event.as_bytes());
        }
        if is_deleted {
            stream.delete().await.expect(204);
        } else {
            writer.write(b"0\r\n\r\n").await;
            assert!(writer.response("POST").await.expect(204).closed());
        }
        assert_eq!(reader.chunk().await.is_none(), is_deleted, "only a closure is a proper end");
    }
}
