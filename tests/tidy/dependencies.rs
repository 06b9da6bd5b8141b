//! Checks the dependencies: their registry, their licences, and banned crates. Uses
//! `cargo metadata`, because a dedicated tool takes longer to build than all other checks together.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::process::Command;

use serde_json::Value;

use crate::tree::{read, report, root, sources};

/// Licences that are compatible with a program under the MIT licence.
const LICENCES: &[&str] = &[
    "0BSD",
    "Apache-2.0",
    "BSD-2-Clause",
    "BSD-3-Clause",
    "CDLA-Permissive-2.0",
    "ISC",
    "MIT",
    "Unicode-3.0",
    "Unlicense",
    "Zlib",
];

/// The only allowed registry.
const REGISTRY: &str = "registry+https://github.com/rust-lang/crates.io-index";

/// Crates that must not be used, not even by dependencies.
const BANNED: &[(&str, &str)] = &[
    ("openssl-sys", "a second library of cryptography beside ring, and a C library to install"),
    ("aws-lc-sys", "a second library of cryptography beside ring, and it needs cmake"),
    ("native-tls", "TLS is rustls"),
    ("openraft", "replication is by JetStream"),
];

#[test]
fn every_crate_is_of_crates_io_or_of_this_workspace() {
    let mut wrong = Vec::new();
    for package in packages() {
        match &package["source"] {
            Value::String(source) if source == REGISTRY => {}
            Value::Null if package["id"].as_str().is_some_and(|id| id.starts_with("path+")) => {}
            source => wrong.push(format!("{} comes from {source}", name(&package))),
        }
    }
    report(wrong);
}

#[test]
fn every_licence_is_one_that_we_accept() {
    let mut wrong = Vec::new();
    for package in packages() {
        let licence = package["license"].as_str().unwrap_or_default();
        if !accepts(licence) {
            wrong.push(format!("{} has the licence `{licence}`", name(&package)));
        }
    }
    report(wrong);
}

#[test]
fn no_banned_crate_comes_in() {
    let there: BTreeSet<String> = packages().iter().map(name).collect();
    let banned = BANNED.iter().filter(|(banned, _)| there.contains(*banned));
    report(banned.map(|(banned, why)| format!("{banned} came in: {why}")).collect());
}

#[test]
fn every_dependency_is_used() {
    let packages = packages();
    let ours = packages.iter().filter(|package| package["source"].is_null());
    let mut wrong = Vec::new();
    for package in ours {
        let manifest = package["manifest_path"].as_str().expect("a path");
        let folder = manifest.strip_suffix("/Cargo.toml").expect("a manifest");
        let mut code: String = sources(folder).iter().map(|file| read(file)).collect();
        if package["name"] == "streamkeeper-tests" {
            code += &read("tests/releases/api/items.txt");
        }
        let is_word = |letter: char| letter.is_alphanumeric() || letter == '_';
        let words: BTreeSet<&str> = code.split(|letter| !is_word(letter)).collect();
        for dependency in package["dependencies"].as_array().expect("dependencies") {
            let library = library(&packages, dependency);
            if library.is_some_and(|library| !words.contains(library.as_str())) {
                wrong.push(format!("{} does not use {}", name(package), name(dependency)));
            }
        }
    }
    report(wrong);
}

/// Returns the name of a dependency in code; `None` if it is not built on this platform.
fn library(packages: &[Value], dependency: &Value) -> Option<String> {
    let package = packages.iter().find(|package| package["name"] == dependency["name"])?;
    let is_library = |target: &&Value| {
        let kind = target["kind"][0].as_str().unwrap_or_default();
        kind.ends_with("lib") || kind == "proc-macro"
    };
    let target = package["targets"].as_array()?.iter().find(is_library)?["name"].as_str()?;
    Some(dependency["rename"].as_str().unwrap_or(target).replace('-', "_"))
}

#[test]
fn licence_expressions_are_read_as_spdx_says() {
    let accepted = [
        "MIT",
        "MIT OR GPL-3.0",
        "GPL-3.0 OR MIT AND ISC",
        "MIT/Apache-2.0",
        "Apache-2.0 / MIT",
        "(MIT OR GPL-2.0) AND Unicode-3.0",
        "Apache-2.0 WITH LLVM-exception",
    ];
    let refused = ["", "GPL-3.0", "MIT AND GPL-3.0", "(GPL-3.0 OR MPL-2.0) AND MIT", "(MIT"];
    for licence in accepted {
        assert!(accepts(licence), "{licence}");
    }
    for licence in refused {
        assert!(!accepts(licence), "{licence}");
    }
}

/// Whether the accepted licences satisfy an SPDX expression. `/` is an old form of `OR`.
fn accepts(expression: &str) -> bool {
    let spaced = expression.replace('/', " OR ").replace('(', " ( ").replace(')', " ) ");
    let mut words = spaced.split_whitespace().peekable();
    let met = either(&mut words);
    met == Some(true) && words.next().is_none()
}

/// Parses `a OR b`, which has a lower precedence than `AND`. `None` if it is malformed.
fn either<'a, I: Iterator<Item = &'a str>>(words: &mut Peekable<I>) -> Option<bool> {
    let mut met = both(words)?;
    while words.next_if_eq(&"OR").is_some() {
        met |= both(words)?;
    }
    Some(met)
}

fn both<'a, I: Iterator<Item = &'a str>>(words: &mut Peekable<I>) -> Option<bool> {
    let mut met = one(words)?;
    while words.next_if_eq(&"AND").is_some() {
        met &= one(words)?;
    }
    Some(met)
}

fn one<'a, I: Iterator<Item = &'a str>>(words: &mut Peekable<I>) -> Option<bool> {
    if words.next_if_eq(&"(").is_some() {
        let met = either(words)?;
        return words.next_if_eq(&")").map(|_| met);
    }
    let licence = words.next()?;
    if words.next_if_eq(&"WITH").is_some() {
        // An exception only grants additional permissions.
        words.next()?;
    }
    Some(LICENCES.contains(&licence))
}

fn name(package: &Value) -> String {
    package["name"].as_str().unwrap_or_default().to_owned()
}

/// Returns all packages that are built on this platform.
pub(super) fn packages() -> Vec<Value> {
    let version = Command::new("rustc").arg("-vV").output().expect("rustc runs").stdout;
    let version = String::from_utf8(version).expect("text");
    let host = version.lines().find_map(|line| line.strip_prefix("host: ")).expect("a host");
    let metadata = Command::new(env!("CARGO"))
        .args(["metadata", "--locked", "--format-version", "1", "--filter-platform", host])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    let text = String::from_utf8_lossy(&metadata.stderr);
    assert!(metadata.status.success(), "cargo metadata: {text}");
    let metadata: Value = serde_json::from_slice(&metadata.stdout).expect("JSON");
    let packages = metadata["packages"].as_array().expect("packages").clone();
    assert!(packages.len() > 100, "only {} packages", packages.len());
    packages
}
