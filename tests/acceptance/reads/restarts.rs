//! A restart begins another epoch of offsets. Readers must not notice that.

use std::path::Path;

use streamkeeper_testkit::{Connection, Response, Server, Stream};

/// A server on a directory, and its stream `log`.
struct Run {
    server: Server,
    stream: Stream,
}

impl Run {
    fn start(dir: &Path) -> Self {
        let server = Server::start(&["--data-dir", dir.to_str().unwrap()]).unwrap();
        let stream = Stream::at(server.address(), "/v1/stream/log", "text/plain");
        Self { server, stream }
    }

    fn restart(self, dir: &Path) -> Self {
        self.server.kill().unwrap();
        Self::start(dir)
    }

    /// Returns the head of a raw read, which resumes after some bytes if it has an entity tag.
    async fn raw(&self, resumes: Option<(u64, &Response)>) -> Response {
        let mut request = self.stream.get("offset=-1&live=raw");
        if let Some((bytes, earlier)) = resumes {
            request = request.header("Range", format!("bytes={bytes}-"));
            request = request.header("If-Range", earlier.header("etag").unwrap());
        }
        let mut connection = Connection::open(self.stream.address).await;
        connection.write(&request.encode()).await;
        connection.head().await.unwrap()
    }
}

#[tokio::test]
async fn a_stream_lists_the_ends_of_its_earlier_epochs() {
    let dir = tempfile::tempdir().unwrap();
    let mut run = Run::start(dir.path());
    run.stream.send(&run.stream.put()).await.expect(201);
    let mut ends: Vec<String> = Vec::new();
    for text in ["a", "b", "c"] {
        let end = run.stream.append(text).await.to_string();
        // A run that appends nothing has no epoch.
        run = run.restart(dir.path());
        let listed = run.stream.read("epochs=true").await.expect(200);
        assert_eq!(listed.text(), serde_json::to_string(&ends).unwrap());
        ends.push(end);
        run = run.restart(dir.path());
    }
    assert_eq!(run.stream.read("offset=-1&page-size=100").await.expect(200).text(), "abc");
}

#[tokio::test]
async fn a_raw_read_resumes_unless_it_may_have_seen_lost_data() {
    let dir = tempfile::tempdir().unwrap();
    let run = Run::start(dir.path());
    run.stream.send(&run.stream.put().body("one;")).await.expect(201);
    let run = run.restart(dir.path());
    let of_idle_run = run.raw(None).await;
    let run = run.restart(dir.path());
    assert_eq!(run.raw(Some((4, &of_idle_run))).await.status, 206);

    let of_writing_run = run.raw(None).await;
    run.stream.append("two;").await;
    assert_eq!(run.raw(Some((8, &of_writing_run))).await.status, 206);
    // That run may have appended other bytes, which are lost.
    assert_eq!(run.raw(Some((8, &of_idle_run))).await.status, 200);

    let run = run.restart(dir.path());
    run.stream.append("six;").await;
    assert_eq!(run.raw(Some((8, &of_writing_run))).await.status, 206);
    assert_eq!(run.raw(Some((9, &of_writing_run))).await.status, 200);
}
