//! The Helm chart: values that depend on a setting follow it, and the server accepts the result.

use std::fs;

use streamkeeper_testkit::binary;
use streamkeeper_testkit::rig::{self, Tool};

use super::monitoring::ALERTS;
use super::run;

/// The chart needs a setting that says who may use the server.
const KEYS: &str = "--set=config.keys=/keys.json";

pub(super) fn template(values: &str) -> Result<String, String> {
    run("helm", &["template", "s", "deploy/helm", KEYS, "--set", values])
}

fn template_with_file(values: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, values).unwrap();
    run("helm", &["template", "s", "deploy/helm", "-f", file.path().to_str().unwrap()]).unwrap()
}

/// The output of `config show` for the pod's flags and file.
fn shown_config(manifests: &str) -> String {
    let config = manifests.lines().skip_while(|line| !line.ends_with(".toml: |")).skip(1);
    let config: Vec<&str> = config.take_while(|line| line.starts_with("    ")).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, config.join("\n")).unwrap();
    let flags = manifests.lines().filter_map(|line| line.trim().strip_prefix("- "));
    let flags = flags.map(|flag| flag.trim_matches('"'));
    let flags = flags.filter(|flag| flag.starts_with("--") && !flag.starts_with("--config"));
    let mut arguments = vec!["config", "show", "--config", file.path().to_str().unwrap()];
    arguments.extend(flags);
    run(binary::path().unwrap(), &arguments).unwrap()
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
    let shown = shown_config(&manifests);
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
        |values| run("helm", &["template", "s", "deploy/helm", KEYS, rules, "--set", values]);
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

/// An upgrade can fail between the two objects, and its repetition changes only the other one.
#[test]
fn a_pod_can_mount_only_the_configuration_of_its_own_release() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let name = |values| {
        let manifests = template(values).unwrap();
        assert!(manifests.contains("\nimmutable: true\n"), "{manifests}");
        let name_after = |text| manifests.split_once(text).unwrap().1.lines().next().unwrap();
        let name = name_after("kind: ConfigMap\nmetadata:\n  name: ");
        assert_eq!(name, name_after("configMap:\n            name: "));
        name.to_owned()
    };
    assert_ne!(name(""), name("config.keys=keys.json"));
    assert_eq!(name(""), name("service.port=80"), "the pod would restart without a reason");
}

#[test]
fn an_empty_value_is_omitted_unless_it_overrides_a_default() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let default = template("").unwrap();
    for empty in ["", "null", "''", "{}"] {
        let keys = ["retention-rule", "max-body", "drain_delay", "allow-host"];
        let config = keys.map(|key| format!("  {key}: {empty}\n")).concat();
        assert_eq!(
            template_with_file(&format!("config:\n  keys: /keys.json\n{config}")),
            default,
            "{empty}"
        );
    }
    let values = "config: {allow-host: [], max-compressed-page: 0, anonymous: [null, 'read:a/']}";
    let shown = shown_config(&template_with_file(values));
    assert!(!shown.contains("s.default.svc"), "{shown}");
    for expected in ["max-compressed-page = \"0\" # file", "anonymous = \"read:a/\" # file"] {
        assert!(shown.contains(expected), "no {expected} in\n{shown}");
    }
    assert!(
        shown_config(&template_with_file("envSecretName: s\nconfig:")).contains("s.default.svc")
    );
}

#[test]
fn a_release_must_say_who_may_use_the_server() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let plain = |values| run("helm", &["template", "s", "deploy/helm", "--set", values]);
    for values in ["", "config.keys=null", "config.anonymous=null", "secretName=keys"] {
        let error = plain(values).unwrap_err();
        assert!(error.contains("config.keys=") && error.contains("config.anonymous="), "{error}");
    }
    // With a Secret of variables, only the server can tell.
    for values in ["config.keys=/k", "config.jwks=/k", "config.anonymous=*:*", "envSecretName=s"] {
        assert!(plain(values).is_ok(), "{values}");
    }
    assert!(plain("config.anonymous=*:*,adminListen=:4438").unwrap_err().contains("admin:*"));
    assert!(plain("config.anonymous={*:*,admin:*},adminListen=:4438").is_ok());
    for values in ["config.keys=", "config.jwks="] {
        assert!(template(values).unwrap_err().contains("unset variable"), "{values}");
    }
}

#[test]
fn the_pod_has_the_requested_user_secrets_and_volumes() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let pull_secrets = "imagePullSecrets:\n        - name: \"registry\"\n";
    for (values, text, is_expected) in [
        ("", "fsGroupChangePolicy: OnRootMismatch", true),
        // `--reuse-values` of an older installation lacks the key.
        ("fixedUser=null", "runAsUser: 65532", true),
        ("fixedUser=false", "65532", false),
        ("fixedUser=false", "runAsNonRoot: true", true),
        ("", "imagePullSecrets", false),
        ("imagePullSecrets[0].name=registry", pull_secrets, true),
        ("imagePullSecrets={registry}", pull_secrets, true),
        ("", "backups", false),
        ("backupClaimName=mine", "claimName: mine\n", true),
        ("backupClaimName=mine", "mountPath: /backups\n", true),
    ] {
        assert_eq!(template(values).unwrap().contains(text), is_expected, "{values}: {text}");
    }
}

#[test]
fn in_maintenance_the_pod_mounts_its_data_but_neither_opens_nor_serves_it() {
    if !rig::require(Tool::Program("helm")) {
        return;
    }
    let manifests = template("maintenance=true,envSecretName=bucket").unwrap();
    for expected in ["mountPath: /data\n", "name: bucket\n"] {
        assert!(manifests.contains(expected), "no {expected} in\n{manifests}");
    }
    for unexpected in ["Probe:", "containerPort", "--config"] {
        assert!(!manifests.contains(unexpected), "{unexpected} in\n{manifests}");
    }
    let shown = shown_config(&manifests);
    for expected in ["\nstorage = \"memory\"", "\"127.0.0.1:0\" # --listen"] {
        assert!(shown.contains(expected), "no {expected} in\n{shown}");
    }
}
