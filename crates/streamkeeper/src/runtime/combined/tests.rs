//! The storage contract for a combination, and the rules that merge its answers.

use streamkeeper_storage::Revision;
use streamkeeper_storage_memory::MemoryStorage;

use super::*;

/// Returns a combination whose prefixes spread the streams of the contract over four storages.
fn combination() -> CombinedStorage {
    let memory = || Arc::new(MemoryStorage::new()) as Arc<dyn Storage>;
    let [default, first, second, third] = [memory(), memory(), memory(), memory()];
    let others = [
        ("b", first.clone()),
        ("b/2", default.clone()),
        ("c", second.clone()),
        ("e", first),
        ("r", second),
        ("s", third),
    ];
    let others = others.map(|(prefix, storage)| (prefix.to_owned(), storage));
    CombinedStorage::new(Some(default), others.into())
}

streamkeeper_storage::storage_contract!(async { combination() }, without_runs);

#[test]
fn different_erasures_give_different_revisions() {
    let mut seen = BTreeSet::new();
    for (first, second) in (0..50).flat_map(|first| (0..50).map(move |second| (first, second))) {
        let stable = [first, second].map(|erasures| Revision::new(erasures, false));
        assert!(erasing::combine(&stable).is_stable());
        assert!(seen.insert(erasing::combine(&stable).get()), "{first} and {second}");
        assert!(!erasing::combine(&[stable[0], Revision::new(second, true)]).is_stable());
    }
}
