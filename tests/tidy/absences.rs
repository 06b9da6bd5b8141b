//! Checks for things that the code must not contain: forbidden words, channels in a public API,
//! and duplicate type names. `clippy.toml` has the rules for clocks and map guards.

use std::collections::{BTreeMap, BTreeSet};

use crate::tree::{code, folders, report, sources};

/// Words that the code below a folder must not contain, with the files that are exempt.
const NEVER_SAYS: &[(&str, &[&str], &[&str])] = &[
    (
        "crates/protocol/src",
        &["tokio", "axum", "ractor", "streamkeeper_", "async fn", ".await", "std::fs", "std::net"],
        &[],
    ),
    ("crates/protocol/src", &["std::thread", "SystemTime::now", "Instant", "rand::"], &[]),
    ("crates/streamkeeper/src", &["axum", "http::", "hyper", "StatusCode"], &[]),
    ("crates/http/src", &["ractor::", "streamkeeper_supervisor", "Storage::"], &[]),
    ("crates/webhook/src", &["axum", "ractor", "env::var"], &[]),
    ("crates/server/src", &["ractor::", "streamkeeper_supervisor"], &[]),
    // Writes that bypass hyper.
    (
        "crates/server/src/connection",
        &["AsyncWriteExt", "send_file("],
        &[
            "crates/server/src/connection/direct.rs",
            "crates/server/src/connection/direct/events.rs",
            "crates/server/src/connection/direct/refusal.rs",
            "crates/server/src/connection/direct/sendfile.rs",
            // It writes only what hyper passes to it.
            "crates/server/src/connection/socket/packets.rs",
            // It only shuts the socket down.
            "crates/server/src/connection/close.rs",
        ],
    ),
    ("crates/supervisor/src", &["Offset", "Record"], &[]),
    // It imports the macros for ractor.
    ("crates/supervisor/src", &["streamkeeper_"], &["crates/supervisor/src/lib.rs"]),
    (
        "crates",
        &["MemoryStorage"],
        &[
            "crates/storage-memory/src/lib.rs",
            "crates/streamkeeper/src/lib.rs",
            "crates/streamkeeper/src/keeper/builder/storage.rs",
            "crates/testkit-embedded/src/faulty.rs",
            "crates/server/src/backend/storage.rs",
        ],
    ),
    // Tasks outside of a scope lose their panics. Clippy would forbid them in tests, too.
    ("crates/server/src", &["tokio::spawn(", "task::spawn("], &[]),
    ("crates/cluster/src", &["tokio::spawn(", "task::spawn("], &[]),
    ("crates/archive/src", &["tokio::spawn("], &["crates/archive/src/replicate.rs"]),
    ("crates/webhook/src", &["tokio::spawn(", "task::spawn("], &[]),
    ("crates/observer/src", &["tokio::spawn(", "task::spawn("], &[]),
    ("crates/streamkeeper/src", &["tokio::spawn(", "task::spawn("], &[]),
    ("crates/http/src", &["tokio::spawn(", "task::spawn("], &[]),
    ("crates/client/src", &["tokio::spawn("], &["crates/client/src/task.rs"]),
    ("crates/storage-jetstream/src", &["tokio::spawn("], &["crates/storage-jetstream/src/task.rs"]),
    ("crates/supervisor/src", &["tokio::spawn("], &["crates/supervisor/src/task/watched.rs"]),
    // UUIDs of version 7 read the wall clock. The contract is a test.
    ("crates", &["now_v7"], &["crates/storage/src/contract/writer.rs"]),
];

#[test]
fn absences_hold_in_the_code() {
    let is_product = |file: &String| file.contains("/src/") && !file.contains("/tests");
    let mut wrong = Vec::new();
    for (folder, words, except) in NEVER_SAYS {
        let mut excused = BTreeSet::new();
        for file in sources(folder).into_iter().filter(is_product) {
            let code = code(&file);
            for word in words.iter().filter(|word| code.contains(*word)) {
                if except.contains(&file.as_str()) {
                    excused.insert(file.clone());
                } else {
                    wrong.push(format!("{file} must not say `{word}`"))
                }
            }
        }
        let idle = except.iter().filter(|file| !excused.contains(**file));
        wrong.extend(idle.map(|file| format!("{file} needs no exception for {words:?}")));
    }
    report(wrong);
}

#[test]
fn no_channel_leaves_the_streams_crate() {
    let mut wrong = Vec::new();
    let mut seen = 0;
    for file in sources("crates/streamkeeper/src") {
        let code = code(&file);
        for item in code.split("pub ").skip(1) {
            let signature = item.split(['{', ';', '=']).next().unwrap_or_default();
            seen += 1;
            // These functions take an actor of the application, but return none of ours.
            let takes_actor = ["fn parent(", "fn subscribe_actor<", "fn send_to<"];
            if takes_actor.iter().any(|function| signature.starts_with(function)) {
                continue;
            }
            for word in ["ActorRef", "ActorCell", "Sender", "Receiver", "Semaphore", "DashMap"] {
                if signature.contains(word) {
                    wrong.push(format!("{file} makes `{}` public", signature.trim()));
                }
            }
        }
    }
    assert!(seen > 20, "only {seen} public items were found");
    report(wrong);
}

#[test]
fn no_two_public_types_of_the_libraries_share_a_name() {
    // The client has its own types for things that the server's crates also name. The test kit and
    // the benchmarks are not published.
    let apart = ["client", "testkit", "testkit-embedded", "testkit-http", "bench"];
    let mut seen: BTreeMap<String, String> = BTreeMap::new();
    let mut wrong = Vec::new();
    for folder in folders("crates").into_iter().filter(|folder| !apart.contains(&folder.as_str())) {
        for file in sources(&format!("crates/{folder}/src")) {
            for line in code(&file).lines() {
                let declared = ["pub struct ", "pub enum ", "pub trait "];
                let Some(rest) = declared.iter().find_map(|word| line.strip_prefix(word)) else {
                    continue;
                };
                let end = rest.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
                let name = rest[..end.unwrap_or(rest.len())].to_owned();
                if let Some(other) = seen.insert(name.clone(), file.clone()) {
                    wrong.push(format!("{name} is in {other} and in {file}"));
                }
            }
        }
    }
    report(wrong);
}
