//! The Helm chart: values that depend on a setting follow it, and the server accepts the result.

use std::fs;

use streamkeeper_testkit::binary;
use streamkeeper_testkit::rig::{self, Tool};

use super::monitoring::ALERTS;
use super::run;

pub(super) fn template(values: &str) -> Result<String, String> {
    run("helm", &["template", "s", "deploy/helm", "--set", values])
}

#[test]
fn the_probe_and_the_grace_period_follow_the_settings() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    for (values, expected) in [
        ("", "probe, ready, \"http://127.0.0.1:4438\""),
        ("adminListen=:9090", "probe, ready, \"http://127.0.0.1:9090\""),
        ("adminListen=0.0.0.0:9090", "probe, ready, \"http://127.0.0.1:9090\""),
        ("adminListen=[::]:9090", "probe, ready, \"http://[::1]:9090\""),
        ("", "terminationGracePeriodSeconds: 30\n"),
        ("config.drain-delay=20s", "terminationGracePeriodSeconds: 45\n"),
        ("config.drain_delay=500ms", "terminationGracePeriodSeconds: 26\n"),
        ("config.shutdown-timeout=1min 30s", "terminationGracePeriodSeconds: 110\n"),
    ] {
        let manifests = template(values).unwrap();
        assert!(manifests.contains(expected), "{values}: no {expected} in\n{manifests}");
    }
}

#[test]
fn an_image_that_may_be_old_keeps_its_probe_and_remains_in_the_service() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    for (tag, may_be_old) in [
        ("", false),
        ("0.1.6", false),
        ("v0.1.6@sha256:00", false),
        (env!("CARGO_PKG_VERSION"), false),
        ("0.1.5", true),
        ("latest", true),
        ("20270101", true),
        ("2027.01.01", true),
        // Users build their own images, and may number them in their own way.
        ("99.0.0", true),
    ] {
        let manifests = template(&format!("image.tag={tag}")).unwrap();
        for old in ["doctor, \"http://127.0.0.1:4438\"", "publishNotReadyAddresses: true"] {
            assert_eq!(manifests.contains(old), may_be_old, "{tag}: {old}");
        }
        assert_eq!(manifests.contains("probe, "), !may_be_old, "{tag}");
    }
}

#[test]
fn the_liveness_probe_has_only_flags_that_its_image_knows() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    for (tag, has_flag) in [("", true), ("v0.1.7", true), ("0.1.6", false), ("latest", false)] {
        let manifests = template(&format!("image.tag={tag}")).unwrap();
        assert_eq!(manifests.contains("--started"), has_flag, "{tag}");
    }
}

/// Kubernetes refuses to change the policy, and `helm template` cannot see an existing one.
#[test]
fn without_a_cluster_the_pod_management_policy_is_set_only_on_request() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    assert!(!template("").unwrap().contains("podManagementPolicy:"));
    let manifests = template("podManagementPolicy=Parallel").unwrap();
    assert!(manifests.contains("podManagementPolicy: Parallel\n"));
}

/// Kubernetes never updates a file that is mounted with `subPath`.
#[test]
fn the_configuration_is_mounted_as_a_folder() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let manifests = template("").unwrap();
    assert!(!manifests.contains("subPath:"));
    assert!(manifests.contains("mountPath: /etc/streamkeeper\n"));
}

#[test]
fn settings_that_the_chart_overrides_are_accepted() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let values = "config.listen=0.0.0.0:4437,config.admin_listen=:9090,config.data-dir=/other";
    assert_eq!(template(values).unwrap(), template("").unwrap());
}

#[test]
fn a_setting_that_cannot_take_effect_is_refused() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    for (values, said) in [
        ("config.listen=127.0.0.1:4437", "use service.port"),
        ("adminListen=:0", "a fixed port"),
        ("config.shutdown-timeout=60", "such as 30s"),
        ("storage.persistent=false", "needs config.archive"),
    ] {
        let error = template(values).unwrap_err();
        assert!(error.contains(said), "{values}: {error}");
    }
}

#[test]
fn the_server_gets_the_configured_values() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let manifests = template("config.drain-delay=20s,config.max-body=2000000").unwrap();
    let config = manifests.lines().skip_while(|line| !line.ends_with(".toml: |")).skip(1);
    let config: Vec<&str> = config.take_while(|line| line.starts_with("    ")).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, config.join("\n")).unwrap();
    let flags = manifests.lines().filter_map(|line| line.trim().strip_prefix("- "));
    let flags = flags.map(|flag| flag.trim_matches('"'));
    let flags = flags.filter(|flag| flag.starts_with("--") && !flag.starts_with("--config"));
    let mut arguments = vec!["config", "show", "--config", file.path().to_str().unwrap()];
    arguments.extend(flags);
    let shown = run(binary::path().unwrap(), &arguments).unwrap();
    for expected in ["drain-delay = \"20s\"", "2000000", "s.default.svc", "listen = \":4437\""] {
        assert!(shown.contains(expected), "no {expected} in\n{shown}");
    }
}

#[test]
fn on_request_the_chart_has_all_alerts_and_lets_prometheus_scrape_the_pod() {
    if !rig::require(Tool::Program("helm")) || !rig::require(Tool::Program("promtool")) {
        return;
    }
    // `--reuse-values` of an older installation lacks the key.
    for values in ["", "monitoring=null"] {
        assert!(!template(values).unwrap().contains("monitoring.coreos.com"));
    }
    let rules = "--set-file=monitoring.rules=deploy/alerts.yaml";
    let with_rules =
        |values| run("helm", &["template", "s", "deploy/helm", rules, "--set", values]);
    assert!(with_rules("").unwrap_err().contains("adminListen=:4438"));
    assert!(with_rules("adminListen=:9090,config.keys=k").unwrap_err().contains("monitoring.key"));
    let manifests =
        with_rules("adminListen=:9090,config.keys=k,secretName=s,monitoring.key=o.key").unwrap();
    for expected in ["containerPort: 9090", "- port: admin", "key: o.key"] {
        assert!(manifests.contains(expected), "no {expected} in\n{manifests}");
    }
    let object = manifests.split("\n---").find(|object| object.contains("kind: PrometheusRule"));
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, object.unwrap().split_once("\nspec:").unwrap().1).unwrap();
    let said = run("promtool", &["check", "rules", file.path().to_str().unwrap()]).unwrap();
    assert!(
        said.contains(&format!(" {} rules found", ALERTS.matches("- alert: ").count())),
        "{said}"
    );
}
