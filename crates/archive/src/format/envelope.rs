//! Common frame of the binary objects: kind, version and checksum in front of the body.

use bytes::Bytes;
use crc_fast::{CrcAlgorithm, Digest};
use streamkeeper_storage::codec::Malformed;

/// Size of kind, version and checksum.
const HEADER_BYTES: usize = 16;

/// Reason why an object cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Unreadable {
    /// A newer version of the program wrote the object.
    #[error("it has version {0} of the format, which this program cannot read: use a newer one")]
    Newer(u64),
    /// The bytes are not those that were written.
    #[error("it is damaged: {0}")]
    Damaged(&'static str),
}

impl From<Malformed> for Unreadable {
    fn from(Malformed(reason): Malformed) -> Self {
        Self::Damaged(reason)
    }
}

/// The version of all objects but manifests, which have a second one.
pub(super) const VERSION: u64 = 1;

/// The kind of an object: its first 7 bytes.
pub(super) type Kind = [u8; 7];

/// Computes the CRC-64/NVME of `bytes`, the checksum of all objects.
pub fn checksum(bytes: &[u8]) -> u64 {
    crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
}

/// Adds kind, version and checksum to a body.
pub(super) fn seal(kind: Kind, body: &[u8]) -> Bytes {
    seal_version(kind, VERSION, body)
}

/// Like [`seal`], for a kind with several versions.
pub(super) fn seal_version(kind: Kind, version: u64, body: &[u8]) -> Bytes {
    let mut object = Vec::with_capacity(HEADER_BYTES + body.len());
    object.extend_from_slice(&kind);
    object.push(version as u8);
    object.extend_from_slice(&sum(&object, body).to_le_bytes());
    object.extend_from_slice(body);
    object.into()
}

/// Verifies an object and returns its body.
pub(super) fn open(kind: Kind, object: &Bytes) -> Result<Bytes, Unreadable> {
    open_version(kind, VERSION, object).map(|(_, body)| body)
}

/// Like [`open`], for a kind with versions up to `newest`. Also returns the version.
pub(super) fn open_version(
    kind: Kind,
    newest: u64,
    object: &Bytes,
) -> Result<(u64, Bytes), Unreadable> {
    let header = object.get(..HEADER_BYTES).ok_or(Unreadable::Damaged("it is too short"))?;
    let (identity, stored) = header.split_at(8);
    let body = object.slice(HEADER_BYTES..);
    // All versions have the checksum at this place, so damage is not taken for a newer version.
    if sum(identity, &body).to_le_bytes() != stored {
        return Err(Unreadable::Damaged("checksum mismatch"));
    }
    if identity[..7] != kind {
        return Err(Unreadable::Damaged("it is an object of another kind"));
    }
    match u64::from(identity[7]) {
        version if (VERSION..=newest).contains(&version) => Ok((version, body)),
        version => Err(Unreadable::Newer(version)),
    }
}

fn sum(identity: &[u8], body: &[u8]) -> u64 {
    let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
    digest.update(identity);
    digest.update(body);
    digest.finalize()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const KIND: Kind = *b"SKTEST\0";

    #[test]
    fn the_checksum_is_that_of_s3() {
        // The check value of CRC-64/NVME.
        assert_eq!(checksum(b"123456789"), 0xAE8B_1486_0A79_9888);
    }

    #[test]
    fn damage_and_newer_versions_are_distinguished() {
        let object = seal(KIND, b"body");
        assert_eq!(open(KIND, &object).unwrap(), "body");
        assert_matches!(open(*b"SKOTHER", &object), Err(Unreadable::Damaged(_)));
        for at in 0..object.len() {
            let mut damaged = object.to_vec();
            damaged[at] ^= 1;
            assert_matches!(open(KIND, &damaged.into()), Err(Unreadable::Damaged(_)), "{at}");
            assert_matches!(open(KIND, &object.slice(..at)), Err(Unreadable::Damaged(_)), "{at}");
        }
        let mut newer = object.to_vec();
        newer[7] = 2;
        let sum = sum(&newer[..8], &newer[16..]).to_le_bytes();
        newer[8..16].copy_from_slice(&sum);
        assert_eq!(open(KIND, &newer.into()), Err(Unreadable::Newer(2)));
    }
}
