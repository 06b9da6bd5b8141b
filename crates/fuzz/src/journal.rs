//! A directory with arbitrary journal frames: it can be checked and repaired, and its intact data
//! can be exported and imported.

use std::fs;

use crc_fast::crc32_iscsi;
use streamkeeper_storage_log::{OpenError, Repair, check, export};

/// The salt of the checksums. That of a real segment is random.
const SALT: u64 = 7;

/// The input is a list of frames: a byte for the length of a body, the body, and so on. Valid
/// checksums are added, because frames are not parsed without them.
pub(crate) fn check_and_repair(input: &[u8]) {
    let folder = tempfile::tempdir().expect("a directory");
    let dir = folder.path();
    fs::create_dir(dir.join("journal")).expect("a directory");
    fs::create_dir(dir.join("filed")).expect("a directory");
    fs::write(dir.join("FORMAT"), "streamkeeper-log 1\n").expect("written");
    fs::write(dir.join("journal/0000000000000001.journal"), segment(input)).expect("written");
    let found = match check(dir, Repair::Nothing, &mut |_, _| {}) {
        Ok(found) => found,
        // A record of an unknown kind belongs to a newer version, so nothing may be changed.
        Err(OpenError::Format(_)) => return,
        Err(error) => panic!("a log can be checked: {error}"),
    };
    if !found.is_clean() {
        check(dir, Repair::Mark, &mut |_, _| {}).expect("a repair");
        let left = check(dir, Repair::Nothing, &mut |_, _| {}).expect("a log");
        assert!(left.is_clean(), "after a repair of {:?}: {:?}", found.findings, left.findings);
    }
    let mut lines = Vec::new();
    export(dir, "", &mut lines, &mut |_, _| {}).expect("a sound log is exported");
    super::export::import(&lines).expect("an export is imported");
}

/// A segment of the journal that holds these frames, as `FORMAT.md` of the log storage describes
/// it.
fn segment(mut input: &[u8]) -> Vec<u8> {
    let mut header = b"SKJRNL\0\x01".to_vec();
    header.extend(1_u64.to_le_bytes());
    header.extend(SALT.to_le_bytes());
    header.extend(crc32_iscsi(&header).to_le_bytes());
    header.extend([0; 4]);
    let mut segment = header.repeat(2);
    while let Some((length, rest)) = input.split_first() {
        let (body, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        input = rest;
        let offset = (segment.len() as u64).to_le_bytes();
        let length = (body.len() as u32).to_le_bytes();
        let salt = [SALT.to_le_bytes(), offset].concat();
        let checksum = crc32_iscsi(&[&salt[..], &length, body].concat());
        segment.extend([&length[..], &checksum.to_le_bytes(), body].concat());
    }
    segment
}
