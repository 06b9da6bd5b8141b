//! Rehearses the manual's emergencies in both layouts that we ship. `rehearsals/run` explains how.
//!
//! `STREAMKEEPER_OLDER_SERVER` names the binary from which the upgrades start. Default: today's.

use std::path::Path;
use std::process::{Command, Stdio};

use streamkeeper_testkit::binary;
use streamkeeper_testkit::rig::{self, Tool, python};

/// The exit code with which the script reports that it lacks rights.
const NOT_PERMITTED: i32 = 77;

fn rehearse(layout: &str) {
    if !rig::require_linux("namespaces") || !rig::require(Tool::Moto) {
        return;
    }
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("integrations/docs/rehearsals/run");
    let mut command = Command::new(script);
    command.arg(layout).arg(binary::path().unwrap()).arg(python::install_moto().unwrap());
    let output = command.stdin(Stdio::null()).output().unwrap();
    if output.status.code() == Some(NOT_PERMITTED) {
        return rig::skip("a rehearsal needs root, namespaces and an overlay file system");
    }
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn the_procedures_work_with_the_debian_package() {
    if rig::require(Tool::Program("dpkg")) {
        rehearse("package");
    }
}

#[test]
fn the_procedures_work_in_the_layout_of_the_image() {
    rehearse("image");
}
