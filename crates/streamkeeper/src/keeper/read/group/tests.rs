//! Tests of groups with real streams.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt;
use streamkeeper_protocol::{ReadFrom, StreamName};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::GroupUpdate;
use crate::{AppendRequest, CreateRequest, Streamkeeper};

fn name(text: &str) -> StreamName {
    StreamName::new(text).unwrap()
}

async fn system() -> Streamkeeper {
    Streamkeeper::builder().memory().start().await.unwrap()
}

/// Each stream is written and closed by its own task. The reader sees every byte and every end,
/// although changes are reported before they can be read.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn no_message_and_no_closure_is_missed() {
    const STREAMS: usize = 50;
    const MESSAGES: usize = 200;
    let keeper = system().await;
    let names: Vec<StreamName> = (0..STREAMS).map(|number| name(&format!("s/{number}"))).collect();
    for name in &names {
        keeper.create(name, CreateRequest::text()).await.unwrap();
    }
    let mut group = keeper.group();
    group.add(names.clone(), |_| ReadFrom::Now).await;
    let mut writers = JoinSet::new();
    for name in names {
        let keeper = keeper.clone();
        writers.spawn(async move {
            for number in 0..MESSAGES {
                keeper.append(&name, AppendRequest::text(format!("{number};"))).await.unwrap();
            }
            keeper.close(&name).await.unwrap();
        });
    }
    let mut texts = BTreeMap::<StreamName, Vec<u8>>::new();
    let all = async {
        while let Some((name, update)) = group.next().await {
            let GroupUpdate::Page(page) = update else { panic!("{name}: {update:?}") };
            texts.entry(name).or_default().extend(page.payloads().concat());
        }
    };
    timeout(Duration::from_secs(30), all).await.expect("every end is reported");
    let expected: String = (0..MESSAGES).map(|number| format!("{number};")).collect();
    assert_eq!(texts.len(), STREAMS);
    assert!(texts.values().all(|text| text == expected.as_bytes()));
    assert!(group.positions().all(|(_, _, is_complete)| is_complete));
}

#[tokio::test]
async fn a_stream_may_end_and_begin_again() {
    let keeper = system().await;
    let mut group = keeper.group();
    group.add([name("a")], |_| ReadFrom::Now).await;
    let (_, update) = group.next().await.unwrap();
    assert_matches!(update, GroupUpdate::Missing);
    for text in ["one", "two"] {
        keeper.create("a", CreateRequest::text().body(text)).await.unwrap();
        let (found, update) = group.next().await.unwrap();
        assert_matches!(update, GroupUpdate::Appeared);
        group.add([found], |_| ReadFrom::Start).await;
        let (_, update) = group.next().await.unwrap();
        let GroupUpdate::Page(page) = update else { panic!("{update:?}") };
        assert_eq!(page.payloads(), [text]);
        keeper.delete("a").await.unwrap();
        let (_, update) = group.next().await.unwrap();
        assert_matches!(update, GroupUpdate::Deleted);
    }
    assert!(group.next().now_or_never().is_none(), "it waits for the next one");
}

#[tokio::test]
async fn a_crash_of_a_stream_is_survived() {
    let keeper = system().await;
    keeper.create("a", CreateRequest::text().body("before")).await.unwrap();
    let mut group = keeper.group();
    group.add([name("a")], |_| ReadFrom::Now).await;
    for text in ["one", "two"] {
        assert!(keeper.kill("a"));
        keeper.append("a", AppendRequest::text(text)).await.unwrap();
        let (_, update) = group.next().await.unwrap();
        let GroupUpdate::Page(page) = update else { panic!("{update:?}") };
        assert_eq!(page.payloads(), [text]);
    }
}

#[tokio::test]
async fn a_page_that_is_put_back_comes_again_first() {
    let keeper = system().await;
    for name in ["a", "b"] {
        keeper.create(name, CreateRequest::text().body("x")).await.unwrap();
    }
    let mut group = keeper.group();
    group.add([name("a"), name("b")], |_| ReadFrom::Start).await;
    let mut seen = Vec::new();
    for step in 0..3 {
        let (name, update) = group.next().await.unwrap();
        let GroupUpdate::Page(page) = update else { panic!("{update:?}") };
        if step == 0 {
            group.unread(&name, &page);
        }
        seen.push(name.as_str().to_owned());
    }
    assert_eq!(seen, ["a", "a", "b"]);
    assert!(group.is_up_to_date());
}

#[tokio::test]
async fn a_group_ends_with_its_system() {
    let keeper = system().await;
    let mut group = keeper.group();
    group.watch("");
    assert!(group.next().now_or_never().is_none());
    keeper.end_live_reads();
    assert!(group.next().await.is_none());
}

#[tokio::test]
async fn changes_of_streams_that_are_not_added_do_not_pile_up() {
    let keeper = system().await;
    let names = ["a", "b", "c"];
    for name in names {
        keeper.create(name, CreateRequest::text()).await.unwrap();
    }
    let mut group = keeper.group();
    group.watch("");
    for _ in 0..50 {
        for name in names {
            keeper.append(name, AppendRequest::text("x")).await.unwrap();
        }
        assert_matches!(group.next().await, Some((_, GroupUpdate::Appeared)));
        assert!(group.updates.len() < names.len(), "{}", group.updates.len());
    }
}
