//! Checks that the programs accept the flags and configuration in `deploy/cluster/compose.yaml`.
//! Starts no containers.

use std::fs;
use std::path::Path;
use std::process::Command;

use streamkeeper_testkit::binary;
use streamkeeper_testkit::rig::nats;
use streamkeeper_testkit::rig::{self, Tool};

fn compose() -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/cluster/compose.yaml");
    fs::read_to_string(file).unwrap()
}

#[test]
fn the_nodes_know_their_flags() {
    let text = compose();
    let commands = text.lines().filter_map(|line| line.trim().strip_prefix("command: "));
    let commands: Vec<Vec<String>> =
        commands.map(|command| serde_json::from_str(command).unwrap()).collect();
    assert_eq!(commands.len(), 3);
    let variables = text.lines().filter_map(|line| line.trim().split_once(": "));
    let variables = variables.filter(|(name, _)| name.starts_with("STREAMKEEPER_"));
    let variables: Vec<_> =
        variables.map(|(name, value)| (name, value.trim_matches('"'))).collect();
    // The image listens on every interface, which a server without grants refuses.
    assert!(variables.iter().any(|(name, _)| *name == "STREAMKEEPER_ANONYMOUS"));
    for command in commands {
        let mut check = Command::new(binary::path().unwrap());
        check.envs(variables.clone());
        let output = check.args(["config", "check"]).args(&command).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command:?}: {said}");
    }
}

#[test]
fn the_nats_servers_know_their_configuration() {
    if !rig::require(Tool::Nats) {
        return;
    }
    let text = compose();
    let content = text.split("content: |\n").nth(1).unwrap();
    let lines = content.lines().take_while(|line| line.starts_with("      "));
    // Compose writes `$$` for a dollar sign.
    let configuration = lines.collect::<Vec<_>>().join("\n").replace("$$", "$");
    for setting in ["sync_interval: always", "max_file_store"] {
        assert!(configuration.contains(setting), "{configuration}");
    }
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("nats-server.conf");
    fs::write(&file, configuration).unwrap();
    let mut check = Command::new(nats::install().unwrap());
    let output = check.arg("-t").arg("-c").arg(&file).env("NAME", "nats1").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}
