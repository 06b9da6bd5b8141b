//! `Stream-Erase: deleted` at the mount point erases an account.

use futures::{StreamExt, stream};

use super::*;

async fn erase_below(address: SocketAddr, query: &str) -> Response {
    erase(&Stream::at(address, "/v1/stream/".to_owned(), "text/plain"), "deleted", query).await
}

async fn create(address: SocketAddr, name: &str, text: String) -> Stream {
    let stream = Stream::at(address, format!("/v1/stream/{name}"), "text/plain");
    stream.send(&stream.put().body(text)).await.expect(201);
    stream
}

/// Creates streams of two accounts in turn, so that they share all files. Some span segments.
async fn accounts(address: SocketAddr, numbers: std::ops::Range<usize>) -> [Vec<Stream>; 2] {
    let pairs = stream::iter(numbers).map(async |n| {
        let ada = create(address, &format!("ada/{n}"), format!("secret {n};")).await;
        for _ in 0..if n % 200 == 0 { 4 } else { n % 2 } {
            ada.append("secret;".repeat(if n % 200 == 0 { 12_000 } else { n % 50 + 1 })).await;
        }
        let other = n.is_multiple_of(10).then(|| format!("adam/{n}"));
        let Some(other) = other else { return (ada, None) };
        (ada, Some(create(address, &other, format!("public {n};").repeat(n + 1)).await))
    });
    let (ada, others): (Vec<_>, Vec<_>) = pairs.buffer_unordered(32).unzip().await;
    [ada, others.into_iter().flatten().collect()]
}

async fn delete_all(streams: &[Stream]) {
    let delete = async |stream: &Stream| drop(stream.delete().await.expect(204));
    stream::iter(streams).for_each_concurrent(32, delete).await;
}

async fn texts(streams: &[Stream]) -> Vec<String> {
    stream::iter(streams).then(Stream::text).collect().await
}

#[tokio::test]
async fn an_account_leaves_all_files_and_others_are_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let flags = ["--data-dir", dir.path().to_str().unwrap(), "--journal-segment-size", "128KiB"];
    let server = Server::start(&flags).unwrap();
    let [deleted_earlier, earlier] = accounts(server.address(), 0..500).await;
    delete_all(&deleted_earlier).await;
    server.kill().unwrap();

    let server = Server::start(&flags).unwrap();
    let address = server.address();
    let [ada, mut others] = accounts(address, 500..1000).await;
    others.extend(earlier.into_iter().map(|old| Stream::at(address, old.path, "text/plain")));
    let trimmed = create(address, "ada/trimmed", "secret".to_owned()).await;
    trimmed.append("public").await;
    trim(&trimmed, "now-1").await;
    others.push(trimmed);
    let before = texts(&others).await;
    delete_all(&ada).await;
    assert!(has_secret(dir.path()));

    let erased = erase_below(address, "prefix=ada/").await.expect(200);
    assert_eq!(erased.text(), r#"{"messages":0,"bytes":0}"#);
    assert!(!has_secret(dir.path()) && !has_text(dir.path(), "ada/7"));
    assert!(texts(&others).await == before);
}

#[tokio::test]
async fn an_erasure_of_a_folder_removes_the_deleted_data_below_it() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", dir.path().to_str().unwrap()]).unwrap();
    let address = server.address();
    let folder = create(address, "ada/", "of the stream ada/".to_owned()).await;
    let other = create(address, "other", "erased".to_owned()).await;
    for value in ["deleted-below", "deleted"] {
        let notes = create(address, "ada/notes/1", "secret".to_owned()).await;
        // After a compaction, an erasure of another name no longer removes it by chance.
        other.append("erased").await;
        erase(&other, "now-1", "").await.expect(200);
        notes.delete().await.expect(204);
        for pattern in ["ada/*", "ada/%2A", "ada*", "*"] {
            let pattern = Stream::at(address, format!("/v1/stream/{pattern}"), "text/plain");
            erase(&pattern, value, "").await.expect_problem(400, "prefix_required");
        }
        assert!(has_secret(dir.path()));

        erase(&folder, value, "").await.expect(200);
        assert!(!has_secret(dir.path()), "{value}");
    }
    assert_eq!(folder.text().await, "of the stream ada/");
}

#[tokio::test]
async fn progress_ends_with_the_outcome_and_forks_keep_what_they_read() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", dir.path().to_str().unwrap()]).unwrap();
    let address = server.address();
    let source = create(address, "ada/source", "secret 1;".to_owned()).await;
    source.append("secret 2;").await;
    let fork = super::forks::fork_at(&source, 9).await;
    let other = create(address, "ada/other", "secret 3;".to_owned()).await;
    // An erasure compacts the journal.
    erase_below(address, "prefix=bob/").await.expect(200);
    delete_all(&[source, other]).await;

    let response = erase_below(address, "prefix=ada/&progress=true").await.expect(202).text();
    let lines: Vec<Value> = response.lines().map(|line| line.parse().unwrap()).collect();
    let [.., progress, outcome] = &lines[..] else { panic!("{response}") };
    assert!(progress["done"].is_u64() && progress["total"].is_u64(), "{response}");
    assert!(outcome["status"] == 409 && outcome["code"] == "kept_for_forks", "{response}");
    assert!(!has_text(dir.path(), "secret 2") && !has_text(dir.path(), "secret 3"));
    assert_eq!(fork.text().await, "secret 1;");

    fork.delete().await.expect(204);
    erase_below(address, "all=true").await.expect(200);
    assert!(!has_secret(dir.path()));
}

#[tokio::test]
async fn a_request_without_a_clear_prefix_is_refused() {
    let server = Shared::with(ERASING);
    for (query, code) in [
        ("", "prefix_required"),
        ("prefix=", "prefix_required"),
        ("prefix=&all=false", "prefix_required"),
        ("all=yes", "unknown_parameter"),
        ("all=true&prefx=a", "unknown_parameter"),
        ("prefix=a&where=n=1", "unknown_parameter"),
        ("prefix=a&prefix=b", "repeated_parameter"),
    ] {
        erase_below(server.address(), query).await.expect_problem(400, code);
    }
    let mount = Stream::at(server.address(), "/v1/stream".to_owned(), "text/plain");
    erase(&mount, "-1..now", "prefix=a").await.expect_problem(400, "invalid_offset");
    erase(&mount, "deleted", "prefix=a").await.expect(200);
}

#[tokio::test]
async fn a_star_ends_a_prefix_and_causes_a_warning_inside_one() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(&["--data-dir", dir.path().to_str().unwrap()]).unwrap();
    let address = server.address();
    let plain = create(address, "ada/notes", "secret 0;".to_owned()).await;
    delete_all(&[plain]).await;
    assert!(has_secret(dir.path()));
    assert!(!erase_below(address, "prefix=ada/*").await.expect(200).text().contains("warning"));
    assert!(!has_secret(dir.path()));
    erase_below(address, "prefix=*").await.expect_problem(400, "prefix_required");

    let starred = create(address, "ada/*/notes", "secret 1;".to_owned()).await;
    delete_all(&[starred]).await;
    for (query, status) in
        [("prefix=ada/*/", 200), ("prefix=ada/%2A/&progress=true", 202), ("prefix=*/notes", 200)]
    {
        let response = erase_below(address, query).await.expect(status).text();
        let outcome: Value = response.lines().last().unwrap().parse().unwrap();
        assert_eq!(outcome["messages"], 0, "{response}");
        assert!(outcome["warning"].as_str().unwrap().contains("not a wildcard"), "{response}");
        assert!(!has_secret(dir.path()));
    }
}
