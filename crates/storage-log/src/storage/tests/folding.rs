//! Folded tables lose the changes that later ones replace when they are compacted and merged.

use streamkeeper_protocol::stream::{Record, StreamConfig};
use streamkeeper_protocol::{ContentType, blank};
use uuid::Uuid;

use super::erasing::{Written, open};
use super::*;
use crate::testing::SimEnv;

fn change(number: u64, headers: &str) -> String {
    let key = number % 5;
    let value = format!(r#"{{"n":{number},"text":"{:200}"}}"#, "");
    format!(
        r#"{{"type":"t","key":"{key}","value":{value},"headers":{{"operation":"upsert"{headers}}}}},"#
    )
}

async fn table(log: &LogStorage, folded: bool) -> Written {
    let content_type = ContentType::json();
    Written::create(log, StreamConfig { content_type, folded, ..Default::default() }).await
}

/// The numbers of the changes that can be read. Checks them, and the lengths of the others.
async fn kept(log: &LogStorage, headers: &str) -> Vec<u64> {
    log.settle();
    let messages = (0..).zip(Written::messages(log).await);
    let is_kept = |(number, message): &(u64, String)| {
        let written = change(*number, headers);
        let is_left_out = blank::is_left_out(message.as_bytes());
        assert!(message.len() == written.len() && (is_left_out || *message == written));
        !is_left_out
    };
    messages.filter(is_kept).map(|(number, _)| number).collect()
}

fn compacted_bytes(env: &SimEnv) -> usize {
    let files = env.files();
    let compacted = files.iter().filter(|(path, _)| path.extension().is_some_and(|e| e == "filed"));
    compacted.map(|(_, bytes)| bytes.len()).sum()
}

#[tokio::test]
async fn only_a_folded_table_loses_changes() {
    let mut sizes = Vec::new();
    for folded in [false, true] {
        let env = SimEnv::new(1);
        let log = open(&env);
        let mut stream = table(&log, folded).await;
        for number in 0..1000 {
            stream.append(&log, change(number, ""), 0).await;
        }
        let before = kept(&log, "").await;
        assert!(before.ends_with(&[995, 996, 997, 998, 999]));
        assert!(if folded { before.len() < 100 } else { before.len() == 1000 }, "{before:?}");
        sizes.push(compacted_bytes(&env));

        let range =
            Range { name: None, id: Written::ID, from: 0, until: 1 << 20, max_bytes: 1 << 20 };
        assert!(!folded || log.find_in_files(&range).is_empty(), "files do not have the blanks");
        env.crash();
        drop(log);
        let after = kept(&open(&env), "").await;
        assert!(after.ends_with(&[995, 996, 997, 998, 999]) && after.len() <= before.len());
    }
    assert!(sizes[1] * 10 < sizes[0], "{sizes:?}");
}

#[tokio::test]
async fn nothing_is_left_out_while_a_table_has_forks() {
    let log = open(&SimEnv::new(1));
    let mut stream = table(&log, true).await;
    let fork = StreamId::new(Uuid::from_u128(2));
    stream.commit(&log, Record::ForkAdded { fork, keeps: 0 }).await;
    for number in 0..100 {
        stream.append(&log, change(number, ""), 0).await;
    }
    assert_eq!(kept(&log, "").await.len(), 100);
    stream.commit(&log, Record::ForkReleased { fork }).await;
    for number in 100..200 {
        stream.append(&log, change(number, ""), 0).await;
    }
    assert!(kept(&log, "").await.len() < 160);
}

#[tokio::test]
async fn changes_of_transactions_stay_for_a_minute() {
    const TRANSACTION: &str = r#","txid":"1""#;
    let log = open(&SimEnv::new(1));
    let mut stream = table(&log, true).await;
    for number in 0..600 {
        stream.append(&log, change(number, TRANSACTION), number as i64).await;
        log.settle();
    }
    let kept = kept(&log, TRANSACTION).await;
    assert!(kept.ends_with(&(540..600).collect::<Vec<_>>()) && kept.len() < 500, "{kept:?}");
}

#[tokio::test]
async fn each_erasure_of_a_folded_table_changes_the_revision_for_good() {
    let env = SimEnv::new(1);
    let mut log = open(&env);
    table(&log, true).await.append(&log, change(0, ""), 0).await;
    for _ in 0..3 {
        let before = log.revision();
        log.erase(Written::ID, Vec::new(), Vec::new()).await.unwrap();
        let after = log.revision();
        env.crash();
        drop(log);
        log = open(&env);
        assert!(log.revision() == after && after != before);
        assert_eq!(kept(&log, "").await, [0]);
    }
}
