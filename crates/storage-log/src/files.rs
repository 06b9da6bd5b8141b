//! The files of a log: how each kind is written, read and verified. `FORMAT.md` describes them.

pub(crate) mod compacted;
pub(crate) mod crc32c;
pub(crate) mod format;
pub(crate) mod frame;
pub(crate) mod history;
pub(crate) mod inventory;
pub(crate) mod journal;
pub(crate) mod load_limit;
pub(crate) mod manifest;
pub(crate) mod staging;
pub(crate) mod unstored_use;
pub(crate) mod workspace;

/// The version of a segment, if it is not that in `ours`: seven bytes for the type, and the
/// version. `is_intact`: whether a checksum confirms it. Without that, a version that differs in
/// one bit counts as damage.
fn other_version(begin: &[u8], ours: &[u8; 8], is_intact: bool) -> Option<u8> {
    let magic = &ours[..7];
    let known = ours[7];
    let version = *begin.strip_prefix(magic)?.first()?;
    let wrong_bits = (version ^ known).count_ones();
    (wrong_bits > 1 || wrong_bits == 1 && is_intact).then_some(version)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_bit_is_damage_unless_a_checksum_confirms_it() {
        let ours = b"SKTEST\0\x01";
        let version = |begin: &[u8], is_intact| other_version(begin, ours, is_intact);
        assert_eq!(version(b"SKTEST\0\x01 and more", true), None);
        assert_eq!(version(b"SKTEST\0\x02", false), Some(2));
        assert_eq!(
            (version(b"SKTEST\0\x03", false), version(b"SKTEST\0\x03", true)),
            (None, Some(3))
        );
        assert_eq!((version(b"SKTEXT\0\x02", true), version(b"SKTEST\0", true)), (None, None));
    }
}
