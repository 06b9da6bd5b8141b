//! Readers of every kind. Each reads its stream to the end in one attempt, and checks every line.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use streamkeeper::server::{GroupUpdate, ServerExt};
use streamkeeper::{Page, ReadFrom, StreamName};
use streamkeeper_testkit::{Connection, OffsetToken};
use tokio::time::sleep;

use super::system::{Lines, ServedSystem};

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    CatchUp,
    LongPoll,
    Sse,
    Raw,
    Follower,
    Group,
}

pub(super) const KINDS: [Kind; 6] =
    [Kind::CatchUp, Kind::LongPoll, Kind::Sse, Kind::Raw, Kind::Follower, Kind::Group];

/// Returns the number of lines.
pub(super) async fn read(system: Arc<ServedSystem>, name: StreamName, kind: Kind) -> u64 {
    let mut lines = Lines::default();
    match kind {
        Kind::CatchUp => pages(&system, &name, "", &mut lines).await,
        Kind::LongPoll => pages(&system, &name, "&live=long-poll", &mut lines).await,
        Kind::Sse => sse(&system, &name, &mut lines).await,
        Kind::Raw => raw(&system, &name, &mut lines).await,
        Kind::Follower => follower(&system, &name, &mut lines).await,
        Kind::Group => group(&system, &name, &mut lines).await,
    }
    lines.count
}

async fn pages(system: &ServedSystem, name: &StreamName, mode: &str, lines: &mut Lines) {
    let stream = system.stream(name);
    let mut connection = Connection::open(system.address).await;
    let mut offset = OffsetToken::from("-1");
    loop {
        let page = connection.send(&stream.get(&format!("offset={offset}{mode}"))).await;
        assert_matches!(page.status, 200 | 204, "{page:?}");
        lines.add(&page.body);
        if page.closed() {
            return;
        }
        offset = page.next_offset();
        sleep(Duration::from_millis(if mode.is_empty() { 20 } else { 2 })).await;
    }
}

async fn sse(system: &ServedSystem, name: &StreamName, lines: &mut Lines) {
    let mut events = system.stream(name).sse("-1").await;
    loop {
        let (data, control) = events.step().await.expect("the response ends with the stream");
        lines.add(data.unwrap_or_default().as_bytes());
        if control.closed {
            return;
        }
    }
}

async fn raw(system: &ServedSystem, name: &StreamName, lines: &mut Lines) {
    let mut connection = Connection::open(system.address).await;
    connection.write(&system.stream(name).get("offset=-1&live=raw").encode()).await;
    connection.head().await.expect("a response").expect(200);
    while let Some(chunk) = connection.chunk().await.expect("the response is complete") {
        lines.add(&chunk);
    }
}

async fn follower(system: &ServedSystem, name: &StreamName, lines: &mut Lines) {
    let mut follower = system.keeper.pages(name, ReadFrom::Start, 64).await.unwrap();
    while let Some(page) = follower.next().await.unwrap() {
        add_page(lines, &page);
    }
}

async fn group(system: &ServedSystem, name: &StreamName, lines: &mut Lines) {
    let mut group = system.keeper.group();
    group.add([name.clone()], |_| ReadFrom::Start).await;
    while let Some((_, update)) = group.next().await {
        let GroupUpdate::Page(page) = update else { panic!("{update:?}") };
        add_page(lines, &page);
    }
}

fn add_page(lines: &mut Lines, page: &Page) {
    page.messages().for_each(|message| lines.add(&message.data));
}
