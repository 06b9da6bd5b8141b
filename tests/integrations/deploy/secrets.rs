//! The files that git and the container image must leave out. `deploy/try-release` tests the
//! packages of a release.

use streamkeeper_testkit::rig::{self, Tool};

use super::{root, run};

#[test]
fn the_secrets_of_the_compose_file_stay_out_of_git_and_of_the_image() {
    if rig::require(Tool::Program("git")) && root().join(".git").exists() {
        for secret in [
            "deploy/keys.json",
            "deploy/key.pem",
            "deploy/app.key",
            "deploy/streamkeeper.env",
            "keys.json",
        ] {
            assert!(run("git", &["check-ignore", secret]).is_ok(), "{secret} is not ignored");
        }
    }
    let rules =
        include_str!("../../../.dockerignore").lines().filter(|line| !line.starts_with('#'));
    let rules: Vec<&str> = rules.collect();
    assert_eq!(rules[0], "*", "everything is left out unless it is named");
    assert!(!rules.iter().any(|rule| rule.starts_with("!deploy")));
    let members =
        include_str!("../../../Cargo.toml").lines().find(|line| line.starts_with("members"));
    for member in members.unwrap().split('"').skip(1).step_by(2) {
        let folder = format!("!{}", member.split('/').next().unwrap());
        assert!(rules.contains(&folder.as_str()), "the build needs {member}");
    }
}
