//! The stored format: the names in JetStream, and the headers and bodies of its messages.

pub(crate) mod checkpoint;
pub(crate) mod group;
pub(crate) mod journal;
pub(crate) mod label;
pub(crate) mod limits;
pub(crate) mod names;
pub(crate) mod places;

use streamkeeper_storage::Feature;

/// The key in the bucket that has the version of the format. `FORMAT.md` lists the versions.
pub const FORMAT_KEY: &str = "format";
/// The oldest version that this release writes. Earlier ones are only read.
pub(crate) const OLDEST_WRITTEN: u32 = 4;
/// The version from which on subscriptions may have holds.
const WITH_HOLDS: u32 = 5;
/// The latest version that this release reads. New clusters have it.
pub(crate) const LATEST: u32 = WITH_HOLDS;
/// The header of an announcement with the latest version that the owner reads.
pub(crate) const FORMAT_HEADER: &str = "Sk-Format";
/// The header of an announcement whose owner keeps the checkpoints of its shard valid, and their
/// version.
pub(crate) const CHECKPOINTS_HEADER: &str = "Sk-Checkpoints";
pub(crate) const CHECKPOINTS: &str = "1";
/// The header of a repeated announcement, with the term that it continues.
pub(crate) const TERM_HEADER: &str = "Sk-Term";
/// The name in the label of a checkpoint that lists no purged stream as living.
pub(crate) const VERIFIED: &str = "verified";
/// The name in the label of any other checkpoint.
pub(crate) const UNVERIFIED: &str = "checkpoint";
/// The value of [`FORMAT_KEY`] while an import is incomplete.
pub(crate) const IMPORTING: &str = "importing";

/// The key in the bucket whose revision is the number of the latest erasure.
pub(crate) const ERASURE_KEY: &str = "erasure";

/// The key of the cluster's identity. It is written once all shards exist.
pub(crate) const ID_KEY: &str = "id";
/// The key of the last restore that may have lost data.
pub(crate) const RESTORE_KEY: &str = "restore";

/// The key of the number of shards.
pub(crate) const SHARDS: &str = "shards";
pub(crate) const MAX_SHARDS: u32 = 1024;

/// The first version that has a feature.
pub(crate) fn version_with(feature: Feature) -> u32 {
    match feature {
        Feature::Holds => WITH_HOLDS,
    }
}

/// Parses the value of the key [`SHARDS`]. Text after the number keeps out the releases that do not
/// check the format.
pub(crate) fn shard_count(value: &[u8]) -> Option<u32> {
    let count = std::str::from_utf8(value).ok()?.split(' ').next()?.parse().ok();
    count.filter(|count| (1..=MAX_SHARDS).contains(count))
}

/// The value of the key [`SHARDS`] in a format.
pub(crate) fn shards_value(count: u32, format: &str) -> String {
    format!("{count} format={format}")
}

/// The version in a value of [`FORMAT_KEY`] or [`FORMAT_HEADER`], or else the first one.
pub(crate) fn version(value: Option<&[u8]>) -> u32 {
    value.and_then(|value| str::from_utf8(value).ok()?.parse().ok()).unwrap_or(1)
}

/// Checks the value of [`FORMAT_KEY`].
///
/// # Errors
///
/// The reason why this release must not serve the data.
pub fn check_format(value: &[u8]) -> Result<(), String> {
    match &*String::from_utf8_lossy(value) {
        known if known.parse().is_ok_and(|version| (1..=LATEST).contains(&version)) => Ok(()),
        IMPORTING => Err("an import into the cluster is incomplete: wait for it, or repeat \
                          `streamkeeper log import`"
            .to_owned()),
        newer => Err(format!(
            "the data of the cluster has format {newer:?}, and this streamkeeper reads format \
             {LATEST} at most: use the newer streamkeeper"
        )),
    }
}
