//! Checks every file: its length, its documentation, and that all of its tests run.

use crate::tree::{read, report, sources};

#[test]
fn files_are_short_documented_and_tested() {
    let ignore = concat!("#[", "ignore");
    let mut wrong = Vec::new();
    for file in ["crates", "conformance", "examples", "tests"].into_iter().flat_map(sources) {
        let text = read(&file);
        if !text.starts_with("//!") && !text.starts_with("#![doc") {
            wrong.push(format!("{file} does not say its job: it must begin with `//!`"));
        }
        if text.contains(ignore) {
            wrong.push(format!("{file} ignores a test"));
        }
        let lines = text.lines().count();
        if file.contains("/src/") && lines > 500 {
            wrong.push(format!("{file} has {lines} lines; split it by idea before 500"));
        }
    }
    report(wrong);
}
