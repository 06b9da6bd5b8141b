//! Erasing inherited messages through a fork.

use super::*;

pub(super) async fn fork_at(source: &Stream, position: usize) -> Stream {
    let fork = Stream::fresh(source.address, "text/plain");
    let request = fork.put_fork(source).header("Stream-Fork-Offset", source.offset(position).await);
    fork.send(&request).await.expect(201);
    fork
}

#[tokio::test]
async fn a_fork_erases_what_no_source_can_read() {
    let server = Shared::with(super::ERASING);
    let source = letters(&server).await;
    let child = fork_at(&source, 8).await;
    let sibling = fork_at(&source, 12).await;
    child.append("x;").await;
    let fork = fork_at(&child, 10).await;
    fork.append("y;").await;

    trim(&source, "message:2").await;
    erase(&child, "message:1..message:3", "").await.expect_problem(409, "message_inherited");
    assert_eq!(child.text().await, "a;b;c;d;x;");
    erase(&child, "message:1", "").await.expect(200);
    source.delete().await.expect(204);
    erase(&fork, "message:2", "").await.expect_problem(409, "message_inherited");
    child.delete().await.expect(204);
    let erased = erase(&fork, "message:3..now", "").await.expect(200);
    assert_eq!(erased.text(), r#"{"messages":3,"bytes":6}"#);
    assert_eq!(fork.text().await, "a;  c;      ");
    assert_eq!(sibling.text().await, "a;  c;  e;f;");
}

#[tokio::test]
async fn a_source_behind_a_deleted_one_keeps_its_messages() {
    let server = Shared::with(super::ERASING);
    let source = letters(&server).await;
    let child = fork_at(&source, 4).await;
    child.append("x;").await;
    let fork = fork_at(&child, 6).await;
    child.delete().await.expect(204);
    erase(&fork, "-1..now", "").await.expect_problem(409, "message_inherited");
    assert_eq!(fork.text().await, "a;b;x;");
    erase(&fork, "now-1", "").await.expect(200);
    assert_eq!([fork.text().await, source.text().await], ["a;b;  ", "a;b;c;d;e;f;"]);
}
