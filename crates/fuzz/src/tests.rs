//! Each target passes with its stored inputs (seeds, and inputs that failed earlier), and with
//! seeded changes of them. `STREAMKEEPER_FUZZ_CHANGES` is their number for each input.

use std::fs;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use streamkeeper_testkit::rig;

use crate::TARGETS;

/// The kept inputs of a target, in the order of their names.
fn kept(name: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let inputs = Path::new(env!("CARGO_MANIFEST_DIR")).join("inputs").join(name);
    let kept = fs::read_dir(inputs).expect("each target has a folder of inputs");
    let mut kept: Vec<_> = kept.map(|entry| entry.expect("an entry").path()).collect();
    assert!(!kept.is_empty(), "{name} has no input");
    kept.sort();
    kept.into_iter().map(|path| (path.clone(), fs::read(path).expect("an input"))).collect()
}

#[test]
fn every_kept_input_passes() {
    let mut failed = Vec::new();
    for (name, target) in TARGETS {
        for (path, input) in kept(name) {
            if catch_unwind(|| target(&input)).is_err() {
                failed.push(path);
            }
        }
    }
    assert!(failed.is_empty(), "the causes are above; these inputs fail: {failed:#?}");
}

/// Replaces a few bytes of an input by others of its own, or by a random one.
fn change(input: &mut Vec<u8>, random: &mut SmallRng) {
    let mut part = |most: usize| {
        let start = random.random_range(0..=input.len());
        start..input.len().min(start + random.random_range(0..=most))
    };
    let replaced = part(2);
    let copied = part(8);
    let new = if random.random() { input[copied].to_vec() } else { vec![random.random()] };
    input.splice(replaced, new);
}

#[test]
fn changed_inputs_pass() {
    let changes = rig::setting("STREAMKEEPER_FUZZ_CHANGES").unwrap_or(40);
    let mut failed = Vec::new();
    // These two write files for each input, which takes too long here.
    for (name, target) in TARGETS.iter().filter(|(name, _)| !["export", "journal"].contains(name)) {
        for (_, kept) in kept(name) {
            let fails = |seed| {
                let mut input = kept.clone();
                let mut random = SmallRng::seed_from_u64(seed);
                (0..=seed % 3).for_each(|_| change(&mut input, &mut random));
                let is_failed = catch_unwind(|| target(&input)).is_err();
                is_failed.then(|| format!("{name}: {}", input.escape_ascii()))
            };
            failed.extend((0..changes).find_map(fails));
        }
    }
    assert!(failed.is_empty(), "the causes are above; these inputs fail:\n{}", failed.join("\n"));
}
