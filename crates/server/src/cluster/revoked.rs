//! The ids of the API keys that operators have revoked in a cluster. They are stored beside the
//! streams, so that a node learns of them even if no other node runs.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{SharedStorage, SharedValue};

/// The name of the shared value.
const NAME: &str = "revoked-keys";

const VERSION: u64 = 1;

/// Maximum number of attempts to add ids while other nodes add theirs.
const MAX_ATTEMPTS: usize = 20;

#[derive(Serialize, Deserialize)]
struct Stored {
    version: u64,
    ids: BTreeSet<String>,
}

pub(crate) async fn ids(storage: &dyn SharedStorage) -> Result<BTreeSet<String>, String> {
    decode(&read(storage).await?.value)
}

pub(crate) async fn add(storage: &dyn SharedStorage, new: &BTreeSet<String>) -> Result<(), String> {
    let mut current = read(storage).await?;
    for _ in 0..MAX_ATTEMPTS {
        let ids = decode(&current.value)?;
        if new.is_subset(&ids) {
            return Ok(());
        }
        let Err(error) = storage.replace_value(NAME, encode(&ids | new), &current).await else {
            return Ok(());
        };
        // Only a replacement that has lost against another node's is worth repeating.
        let latest = read(storage).await?;
        if latest.revision == current.revision {
            return Err(error);
        }
        current = latest;
    }
    Err("other revocations have overtaken this one".to_owned())
}

async fn read(storage: &dyn SharedStorage) -> Result<SharedValue, String> {
    storage.shared_value(NAME, encode(BTreeSet::new())).await
}

fn encode(ids: BTreeSet<String>) -> Vec<u8> {
    serde_json::to_vec(&Stored { version: VERSION, ids }).unwrap_or_default()
}

fn decode(value: &[u8]) -> Result<BTreeSet<String>, String> {
    match serde_json::from_slice(value) {
        Ok(Stored { version: VERSION, ids }) => Ok(ids),
        _ => Err(format!("the value `{NAME}` in JetStream is damaged, or has a newer version")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_sample_opens_and_a_newer_version_is_refused() {
        const SAMPLE: &[u8] = br#"{"version":1,"ids":["0123456789ab","3e1a1bd24b8f"]}"#;
        let ids = decode(SAMPLE).expect("ids");
        assert_eq!(ids, ["0123456789ab", "3e1a1bd24b8f"].map(String::from).into());
        assert_eq!(encode(ids), SAMPLE);
        assert!(decode(br#"{"version":2,"ids":[]}"#).is_err());
    }
}
