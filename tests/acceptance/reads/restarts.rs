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
async fn pages_end_with_their_epoch_only_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let mut run = Run::start(dir.path());
    run.stream.send(&run.stream.put()).await.expect(201);
    // The second run is too large for one piece of a page.
    let runs = ["a".to_owned(), "b".repeat(200_000), "c".to_owned()];
    let mut ends = Vec::new();
    for text in &runs {
        run.stream.append(text.as_str()).await;
        ends.push(run.stream.append(text.as_str()).await.to_string());
        run = run.restart(dir.path());
    }
    let stream = &run.stream;
    let whole = stream.read("offset=-1&page-size=1000000").await.expect(200);
    assert_eq!(whole.body.len(), 400_004);

    for mode in ["", "&page-size=all", "&live=long-poll"] {
        let mut from = "-1";
        for (text, end) in runs.iter().zip(&ends) {
            let page = stream.read(&format!("offset={from}&page-end=epoch{mode}")).await;
            assert!(page.text() == text.repeat(2), "{mode} from {from}");
            assert_eq!(page.header("stream-next-offset"), Some(end.as_str()), "{mode}");
            assert_eq!(page.header("stream-up-to-date").is_some(), text == "c", "{mode}");
            from = end;
        }
    }
    let newest = stream.read("offset=now-5&page-end=epoch").await.expect(200);
    assert_eq!(newest.text(), "cc");
    let older = stream.read(&format!("offset={}-1&page-end=epoch", ends[0])).await.expect(200);
    assert_eq!(older.text(), "a");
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
