//! The allowed dependencies between crates.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::OnceLock;

use serde_json::Value;

use crate::tree::{folders, report, root};

/// The workspace crates that each crate may depend on, by the folder's name. A `storage-` crate is
/// a backend.
const DIRECTIONS: &[(&str, &[&str])] = &[
    ("protocol", &[]),
    ("storage", &["streamkeeper-protocol"]),
    ("scheduling", &[]),
    (
        "storage-*",
        &[
            "streamkeeper-protocol",
            "streamkeeper-scheduling",
            "streamkeeper-storage",
            "streamkeeper-supervisor",
            "streamkeeper-tls",
        ],
    ),
    (
        "archive",
        &[
            "streamkeeper-protocol",
            "streamkeeper-storage",
            "streamkeeper-storage-log",
            "streamkeeper-supervisor",
            "streamkeeper-tls",
        ],
    ),
    ("ractor-compat", &[]),
    ("supervisor", &["streamkeeper-ractor-compat"]),
    (
        "streamkeeper",
        &[
            "streamkeeper-protocol",
            "streamkeeper-ractor-compat",
            "streamkeeper-scheduling",
            "streamkeeper-storage",
            "streamkeeper-storage-*",
            "streamkeeper-supervisor",
        ],
    ),
    (
        "http",
        &[
            "streamkeeper",
            "streamkeeper-protocol",
            "streamkeeper-scheduling",
            "streamkeeper-storage",
        ],
    ),
    (
        "cluster",
        &[
            "streamkeeper",
            "streamkeeper-http",
            "streamkeeper-storage",
            "streamkeeper-storage-jetstream",
            "streamkeeper-supervisor",
            "streamkeeper-tls",
        ],
    ),
    ("auth", &["streamkeeper-protocol", "streamkeeper-storage"]),
    ("tls", &[]),
    ("webhook", &["streamkeeper", "streamkeeper-tls"]),
    ("observer", &["streamkeeper"]),
    (
        "server",
        &[
            "streamkeeper",
            "streamkeeper-archive",
            "streamkeeper-auth",
            "streamkeeper-cluster",
            "streamkeeper-http",
            "streamkeeper-observer",
            "streamkeeper-storage",
            "streamkeeper-storage-*",
            "streamkeeper-tls",
            "streamkeeper-webhook",
        ],
    ),
    ("client", &["streamkeeper-protocol", "streamkeeper-scheduling", "streamkeeper-supervisor"]),
    (
        "cli",
        &[
            "streamkeeper-archive",
            "streamkeeper-auth",
            "streamkeeper-client",
            "streamkeeper-protocol",
            "streamkeeper-server",
            "streamkeeper-storage",
            "streamkeeper-storage-log",
        ],
    ),
    ("testkit", &[]),
    (
        "testkit-embedded",
        &["streamkeeper", "streamkeeper-protocol", "streamkeeper-storage", "streamkeeper-testkit"],
    ),
    ("testkit-http", &["streamkeeper", "streamkeeper-*"]),
    (
        "fuzz",
        &[
            "streamkeeper",
            "streamkeeper-archive",
            "streamkeeper-client",
            "streamkeeper-http",
            "streamkeeper-protocol",
            "streamkeeper-storage",
            "streamkeeper-storage-log",
        ],
    ),
    // Measures the binary and the client from outside. It needs the shard of a name to fill one.
    (
        "bench",
        &[
            "streamkeeper-client",
            "streamkeeper-storage-jetstream",
            "streamkeeper-testkit",
            "streamkeeper-tls",
        ],
    ),
];

/// The third-party crates that a crate must not depend on.
const NEVER_DEPENDS: &[(&str, &[&str])] = &[
    (
        "protocol",
        &["tokio", "axum", "ractor", "hyper", "http", "futures", "async-trait", "dashmap", "rand"],
    ),
    ("storage", &["axum", "http", "hyper", "ractor"]),
    ("supervisor", &["axum", "http", "hyper", "dashmap", "bytes"]),
    ("streamkeeper", &["axum", "http", "http-body", "hyper", "tower"]),
    ("http", &["ractor", "dashmap"]),
    ("auth", &["tokio", "axum", "http", "hyper", "ractor", "dashmap"]),
    ("webhook", &["axum", "ractor", "dashmap", "tower", "reqwest"]),
    ("observer", &["ractor", "dashmap", "hyper"]),
    ("server", &["ractor", "dashmap"]),
];

#[test]
fn dependencies_point_one_way() {
    let mut wrong = Vec::new();
    for folder in folders("crates") {
        let Some((_, allowed)) = DIRECTIONS.iter().find(|(row, _)| matches(row, &folder)) else {
            wrong.push(format!("crates/{folder} has no row in the table of directions"));
            continue;
        };
        let dependencies = dependencies(&folder);
        let is_read = !dependencies.is_empty() || folder == "ractor-compat";
        assert!(is_read, "crates/{folder} is read as having no dependencies");
        let ours = dependencies.iter().filter(|name| name.starts_with("streamkeeper"));
        for name in ours.filter(|name| !allowed.iter().any(|row| matches(row, name))) {
            wrong.push(format!("crates/{folder} must not depend on {name}"));
        }
        let banned = NEVER_DEPENDS.iter().filter(|(row, _)| *row == folder);
        for name in banned.flat_map(|(_, names)| *names) {
            if dependencies.contains(*name) {
                wrong.push(format!("crates/{folder} must not depend on {name}"));
            }
        }
    }
    report(wrong);
}

/// The normal dependencies of a crate by `cargo metadata`, without those of its tests and builds.
fn dependencies(folder: &str) -> BTreeSet<String> {
    static PACKAGES: OnceLock<Vec<Value>> = OnceLock::new();
    let packages = PACKAGES.get_or_init(packages);
    let manifest = format!("/crates/{folder}/Cargo.toml");
    let is_it = |package: &&Value| {
        package["manifest_path"].as_str().is_some_and(|path| path.ends_with(&manifest))
    };
    let package = packages.iter().find(is_it).unwrap_or_else(|| panic!("no crate {folder}"));
    let dependencies = package["dependencies"].as_array().expect("dependencies").iter();
    let normal = dependencies.filter(|dependency| dependency["kind"].is_null());
    normal.filter_map(|dependency| dependency["name"].as_str()).map(str::to_owned).collect()
}

/// The packages of the workspace.
fn packages() -> Vec<Value> {
    let arguments = ["metadata", "--locked", "--no-deps", "--format-version", "1"];
    let mut cargo = Command::new(env!("CARGO"));
    let output = cargo.args(arguments).current_dir(root()).output();
    let output = output.expect("cargo runs");
    let metadata: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    metadata["packages"].as_array().expect("packages").clone()
}

/// Whether a row of a table matches a name; a row may end in `*`.
fn matches(row: &str, name: &str) -> bool {
    match row.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => row == name,
    }
}
