//! Each target passes with its stored inputs: seeds, and inputs that failed earlier.

use std::fs;
use std::panic::catch_unwind;
use std::path::Path;

use crate::TARGETS;

#[test]
fn every_kept_input_passes() {
    let inputs = Path::new(env!("CARGO_MANIFEST_DIR")).join("inputs");
    let mut failed = Vec::new();
    for (name, target) in TARGETS {
        let kept = fs::read_dir(inputs.join(name)).expect("each target has a folder of inputs");
        let kept: Vec<_> = kept.map(|entry| entry.expect("an entry").path()).collect();
        assert!(!kept.is_empty(), "{name} has no input");
        for path in kept {
            let input = fs::read(&path).expect("an input");
            if catch_unwind(|| target(&input)).is_err() {
                failed.push(path);
            }
        }
    }
    assert!(failed.is_empty(), "the causes are above; these inputs fail: {failed:#?}");
}
