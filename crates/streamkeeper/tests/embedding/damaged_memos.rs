//! Damage to the server's memos, and each kind of repair.

use std::assert_matches;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use streamkeeper::Timestamp;
use streamkeeper::server::{Memos, StoredMemos};
use streamkeeper::storage::StorageError;
use streamkeeper::storage_log::{LogOptions, LogStorage, Repair, check};

const NOW: Timestamp = Timestamp::from_millis(1_800_000_000_000);
const JOURNAL: &str = "journal/0000000000000000.journal";

fn memo(number: usize) -> String {
    format!(r#"{{"content":[{{"is_open":false,"millis":{number}}}],"version":1}}"#)
}

fn open(dir: &Path) -> StoredMemos {
    let options = LogOptions { has_reserve: false, prepared_bytes: 0, ..LogOptions::default() };
    StoredMemos(Arc::new(LogStorage::open(dir, options).unwrap().0))
}

fn find(bytes: &[u8], text: &str) -> usize {
    bytes.windows(text.len()).position(|window| window == text.as_bytes()).unwrap()
}

#[tokio::test]
async fn after_any_repair_a_damaged_memo_counts_as_lost_and_can_be_replaced() {
    for how in [Repair::Mark, Repair::Truncate, Repair::Drop] {
        // The name is only in the first record. Before the content are the fields of its frame.
        for (writes, text, before) in [
            (1, "notes/clock".to_owned(), 0),
            (1, memo(1), 0),
            (2, memo(1), 0),
            (2, memo(2), 0),
            (2, memo(2), 20),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let memos = open(dir.path());
            for number in 1..=writes {
                memos.write("clock", memo(number).into(), NOW).await.unwrap();
            }
            // Damage to the last batch would look like a crash.
            memos.write("another", "x".into(), NOW).await.unwrap();
            drop(memos);
            let mut bytes = fs::read(dir.path().join(JOURNAL)).unwrap();
            let at = find(&bytes, &text) - before;
            bytes[at] ^= 1;
            fs::write(dir.path().join(JOURNAL), bytes).unwrap();

            check(dir.path(), how, &mut |_, _| {}).unwrap();
            assert!(check(dir.path(), Repair::Nothing, &mut |_, _| {}).unwrap().is_clean());
            let memos = open(dir.path());
            let read = memos.read("clock").await;
            assert_matches!(read, Err(StorageError::Corrupt(_)), "{how:?}, {text}: {read:?}");
            memos.write("clock", memo(9).into(), NOW).await.unwrap();
            drop(memos);
            let memos = open(dir.path());
            assert_eq!(memos.read("clock").await, Ok(Some(memo(9).into())));
            assert_eq!(memos.read("retention-rules").await, Ok(None));
        }
    }
}
