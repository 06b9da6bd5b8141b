//! Exports: an imported export is exported again as the same lines.

use serde_json::{Value, json};
use streamkeeper_storage_log::{ImportError, export};

/// The input is the lines of streams and messages. The first and the last line are added, because
/// they count the others.
pub(crate) fn import_and_export(input: &[u8]) {
    let Ok(exported) = import(&whole(input)) else { return };
    let again = import(&exported).expect("an export is imported");
    assert_eq!(String::from_utf8_lossy(&again), String::from_utf8_lossy(&exported));
}

/// Imports an export into a new directory, and exports that.
pub(crate) fn import(lines: &[u8]) -> Result<Vec<u8>, ImportError> {
    let folder = tempfile::tempdir().expect("a directory");
    let dir = folder.path().join("log");
    streamkeeper_storage_log::import(&mut &*lines, &dir, false, &mut |_, _| {})?;
    let mut exported = Vec::new();
    export(&dir, "", &mut exported, &mut |_, _| {}).expect("what was imported is exported");
    Ok(exported)
}

fn whole(lines: &[u8]) -> Vec<u8> {
    let parsed = lines.split(|byte| *byte == b'\n').map(serde_json::from_slice::<Value>);
    let parsed: Vec<Value> = parsed.filter_map(Result::ok).collect();
    let streams = parsed.iter().filter(|line| line.get("stream").is_some()).count();
    let lengths = parsed.iter().filter_map(|line| line["lengths"].as_array()).flatten();
    let bytes: u64 = lengths.filter_map(Value::as_u64).fold(0, u64::saturating_add);
    // The first key identifies the kind of a line, so these are not built from JSON objects.
    let header = format!(
        "{{\"format\":\"streamkeeper-export\",\"version\":1,\"streams\":{streams},\"bytes\":{bytes}}}\n"
    );
    let mut all = [header.as_bytes(), lines].concat();
    let checksum = json!(format!("{:08x}", crc_fast::crc32_iscsi(&all)));
    all.extend(format!("{{\"end\":true,\"streams\":{streams},\"crc32c\":{checksum}}}\n").bytes());
    all
}
