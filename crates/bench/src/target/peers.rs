//! Other servers of the protocol: those that `install-peers` installs, and those given by command.
//!
//! Two crates install a binary of the same name, so each one has its own directory instead of being
//! found through `PATH`.

use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;

use super::server::{Serves, Target};

/// A known server with its command.
struct Peer {
    name: &'static str,
    /// The path of the program below the directory of peers. It must exist.
    program: &'static str,
    /// Variables and arguments in the format of `env`; `PROGRAM` stands for the program.
    command: &'static str,
}

const ELECTRIC: &str = "electric/bin/durable-streams-server";
const SAMPATON: &str = "thesampaton/bin/durable-streams-server";
const NODE: &str = "node/start.mjs";

/// Starts the npm package, which has no executable.
const NODE_SCRIPT: &str = include_str!("start.mjs");

const PEERS: &[Peer] = &[
    Peer {
        name: "electric-memory",
        program: ELECTRIC,
        command: "PROGRAM --port {port} --data-dir {dir} --durability memory",
    },
    Peer {
        name: "electric-wal",
        program: ELECTRIC,
        command: "PROGRAM --port {port} --data-dir {dir} --durability wal",
    },
    Peer {
        name: "thesampaton-memory",
        program: SAMPATON,
        command: "DS_SERVER__BIND_ADDRESS=127.0.0.1:{port} DS_STORAGE__MODE=memory \
                  DS_OBSERVABILITY__RUST_LOG=warn DS_LIMITS__MAX_MEMORY_BYTES=16000000000 \
                  DS_LIMITS__MAX_STREAM_BYTES=8000000000 PROGRAM",
    },
    Peer {
        name: "thesampaton-file",
        program: SAMPATON,
        command: "DS_SERVER__BIND_ADDRESS=127.0.0.1:{port} DS_STORAGE__MODE=file-durable \
                  DS_STORAGE__DATA_DIR={dir} DS_OBSERVABILITY__RUST_LOG=warn \
                  DS_LIMITS__MAX_MEMORY_BYTES=16000000000 DS_LIMITS__MAX_STREAM_BYTES=8000000000 PROGRAM",
    },
    Peer {
        name: "thesampaton-acid",
        program: SAMPATON,
        command: "DS_SERVER__BIND_ADDRESS=127.0.0.1:{port} DS_STORAGE__MODE=acid \
                  DS_STORAGE__DATA_DIR={dir} DS_OBSERVABILITY__RUST_LOG=warn \
                  DS_LIMITS__MAX_MEMORY_BYTES=16000000000 DS_LIMITS__MAX_STREAM_BYTES=8000000000 PROGRAM",
    },
    Peer { name: "node-memory", program: NODE, command: "node PROGRAM {port}" },
    Peer { name: "node-file", program: NODE, command: "node PROGRAM {port} {dir}" },
];

/// The commands that `install-peers` runs in the directory of peers.
const INSTALLATIONS: &[&[&str]] = &[
    &["cargo", "install", "--locked", "--root", "electric", "durable-streams@0.1.5"],
    &["cargo", "install", "--locked", "--root", "thesampaton", "durable-streams-server@0.3.0"],
    &["cargo", "install", "--locked", "--root", "ursula", "ursula@0.11.5"],
    &[
        "npm",
        "install",
        "--no-audit",
        "--no-fund",
        "--prefix",
        "node",
        "@durable-streams/server@0.3.7",
    ],
];

/// Returns the names of all known peers.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    PEERS.iter().map(|peer| peer.name)
}

/// Returns a known peer, if it is installed.
pub(super) fn find(name: &str, directory: &Path) -> Option<Target> {
    let peer = PEERS.iter().find(|peer| peer.name == name)?;
    let program = directory.join(peer.program);
    let command = peer.command.replace("PROGRAM", &program.to_string_lossy());
    program.is_file().then(|| Target::new(peer.name, Path::new("env"), &command, Serves::Protocol))
}

/// Returns a peer that is started by a shell command. `exec` replaces the shell by the server.
pub(super) fn by_command(name: &str, command: &str) -> Target {
    let mut target = Target::new(name, Path::new("sh"), "-c", Serves::Protocol);
    target.command.push(format!("exec {command}"));
    target
}

/// Installs the known peers from the registries. A failed installation does not stop the others.
pub(crate) fn install(directory: &Path) -> io::Result<()> {
    fs::create_dir_all(directory.join("node"))?;
    fs::write(directory.join(NODE), NODE_SCRIPT)?;
    let mut missing = Vec::new();
    for words in INSTALLATIONS {
        eprintln!("{}", words.join(" "));
        let status = Command::new(words[0]).args(&words[1..]).current_dir(directory).status();
        if !status.is_ok_and(|status| status.success()) {
            missing.push(words[words.len() - 1]);
        }
    }
    match missing.as_slice() {
        [] => Ok(()),
        missing => Err(io::Error::other(format!("not installed: {}", missing.join(", ")))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_is_not_installed_is_not_found() {
        let nowhere = Path::new("no such directory");
        assert!(names().all(|name| find(name, nowhere).is_none()));
    }

    #[test]
    fn a_peer_by_command_replaces_the_shell() {
        let target = by_command("mine", "server --port {port}");
        assert_eq!(target.command, ["sh", "-c", "exec server --port {port}"]);
    }
}
