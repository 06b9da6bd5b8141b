//! Mistakes of an operator with the configuration and the clock, through the binary.
#![allow(clippy::unwrap_used, reason = "a failed test panics")]

mod limits;

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use streamkeeper_testkit::{Server, rig};
use tempfile::TempDir;

use crate::kit::BINARY;
use crate::kit::client::succeeded;
use crate::operators::ask;
use crate::supervision::eventually;

const HOLD: &str = "own-limits=replace:cases/";
const OTHER: &str = "max-age=1d:tmp/";
const VARIABLE: &str = "STREAMKEEPER_RETENTION_RULE";

/// A data directory with a configuration file, and the server that runs on it.
struct Machine {
    server: Option<Server>,
    admin: String,
    dir: TempDir,
}

impl Machine {
    fn new(configuration: &str) -> Self {
        let mut machine = Self { server: None, admin: String::new(), dir: TempDir::new().unwrap() };
        machine.write(configuration);
        machine.restart(&["--config", "rules.toml"], &[]);
        machine
    }

    /// A server with a stream that only a rule keeps.
    fn with_hold() -> Self {
        let machine = Self::new(&rules(&[HOLD]));
        let expired =
            "PUT /v1/stream/cases/1 HTTP/1.1\r\nStream-Expires-At: 2020-01-01T00:00:00Z\r\nX:";
        assert_eq!(ask(machine.url(), expired, "evidence").0, 201);
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, configuration: &str) {
        fs::write(self.path("rules.toml"), configuration).unwrap();
    }

    fn command(&self) -> Command {
        let mut command = Command::new(BINARY);
        command.env_clear().current_dir(self.dir.path()).env("STREAM_ADMIN_URL", &self.admin);
        command
    }

    /// Kills the server, and starts another one.
    fn restart(&mut self, flags: &[&str], variables: &[(&str, &str)]) {
        self.server = None;
        let mut command = self.command();
        command.args([
            "--listen",
            "127.0.0.1:0",
            "--admin-listen",
            "127.0.0.1:0",
            "--admin-actions",
        ]);
        command.args(["--data-dir", "data"]).args(flags).envs(variables.iter().copied());
        self.server = Some(Server::spawn(command).unwrap());
        self.expect_log("operators at ");
        let log = self.log();
        let address = log.split("operators at ").nth(1).unwrap().split("/observer").next();
        self.admin = address.unwrap().to_owned();
    }

    fn reload(&self, configuration: &str) -> String {
        self.write(configuration);
        ask(&self.admin, "POST /v1/admin/reload", "").1
    }

    fn url(&self) -> &str {
        self.server.as_ref().unwrap().url()
    }

    fn log(&self) -> String {
        self.server.as_ref().unwrap().log()
    }

    fn expect_log(&self, text: &str) {
        eventually(text, || self.log().contains(text));
    }

    fn does(&self, arguments: &[&str]) -> String {
        succeeded(self.command().args(arguments))
    }

    fn ask(&self, method: &str, stream: &str, body: &str) -> u16 {
        ask(self.url(), &format!("{method} /v1/stream/{stream}"), body).0
    }

    fn doctor(&self) -> String {
        self.does(&["doctor", self.url()])
    }

    fn metric(&self, name: &str) -> f64 {
        let page = ask(&self.admin, "GET /metrics", "").1;
        let start = format!("streamkeeper_{name} ");
        page.lines().find_map(|line| line.strip_prefix(&start)).expect(name).parse().unwrap()
    }

    /// Ends the server, and replaces its directory by a backup.
    fn restore_backup(&mut self) {
        self.does(&["backup", &self.admin, "copy"]);
        self.server = None;
        fs::remove_dir_all(self.path("data")).unwrap();
        fs::rename(self.path("copy"), self.path("data")).unwrap();
    }

    /// Ends the server, and rewrites the file of its clock as if that had been ahead by `days`.
    fn shift_last_clock(&mut self, days: i64, reboots: bool) {
        self.server = None;
        let files = fs::read_dir(self.path("data")).unwrap();
        let mut names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        let name = names.find(|name| name.starts_with("CLOCK-1_")).expect("the file of the clock");
        let shift = |(index, part): (usize, &str)| match index {
            1 if reboots => "earlier-boot".to_owned(),
            0 | 1 => part.to_owned(),
            _ => (part.parse::<i64>().unwrap() + days * 24 * 3_600_000).to_string(),
        };
        let shifted: Vec<String> = name.split('_').enumerate().map(shift).collect();
        fs::rename(self.path("data").join(&name), self.path("data").join(shifted.join("_")))
            .unwrap();
    }
}

fn rules(rules: &[&str]) -> String {
    format!("retention-rule = {}\n", json!(rules))
}

#[test]
fn a_hold_outlasts_each_accident_until_it_is_repaired() {
    let config = ["--config", "rules.toml"];
    let accidents: [&dyn Fn(&mut Machine); 9] = [
        &|machine| drop(machine.reload(&rules(&[OTHER]))),
        &|machine| drop(machine.reload("")),
        &|machine| drop(machine.reload("\u{feff}# Retention\r\n")),
        &|machine| drop(machine.reload(&format!("{}retention_rule = '{OTHER}'", rules(&[HOLD])))),
        &|machine| machine.restart(&[], &[]),
        &|machine| machine.restart(&[&config[..], &["--retention-rule", OTHER]].concat(), &[]),
        &|machine| machine.restart(&config, &[(VARIABLE, OTHER)]),
        &|machine| {
            fs::write(machine.path("other.toml"), rules(&[OTHER])).unwrap();
            machine.restart(&["--config", "other.toml"], &[]);
            machine.restart(&[], &[]);
        },
        &|machine| {
            machine.restore_backup();
            machine.restart(&[], &[]);
        },
    ];
    let mut machine = Machine::with_hold();
    for (number, accident) in accidents.iter().enumerate() {
        accident(&mut machine);
        assert_eq!(machine.ask("GET", "cases/1", ""), 200, "accident {number}");
        let warning = format!("retention_rule_lost: the retention rule `{HOLD}` is missing");
        assert!(machine.doctor().contains(&warning), "accident {number}");
        machine.write(&rules(&[HOLD]));
        machine.restart(&config, &[]);
        assert!(!machine.doctor().contains("retention_rule_lost"), "accident {number}");
    }
}

#[test]
fn a_hold_outlasts_the_loss_of_its_flag_or_variable() {
    let mut machine = Machine::with_hold();
    machine.restart(&["--retention-rule", HOLD], &[]);
    machine.restart(&[], &[]);
    assert_eq!(machine.ask("GET", "cases/1", ""), 200, "without the flag");
    for blank in [" ", "\"\"", "''", "\r\n"] {
        machine.restart(&[], &[(VARIABLE, HOLD)]);
        machine.restart(&[], &[(VARIABLE, blank)]);
        assert_eq!(machine.ask("GET", "cases/1", ""), 200, "{blank:?}");
    }
}

#[test]
fn another_file_tightens_a_limit_at_once_but_does_not_end_an_exemption() {
    let mut machine = Machine::new(&rules(&["max-messages=9:a/", "own-limits=keep:a/audit/"]));
    let other = rules(&["max-messages=1:a/", "max-messages=1:a/audit/"]);
    fs::write(machine.path("other.toml"), other).unwrap();
    for _ in 0..2 {
        machine.restart(&["--config", "other.toml"], &[]);
        let in_effect = machine.does(&["retention", "rules"]);
        assert_eq!(in_effect, "max-messages=1:a/\nown-limits=keep:a/audit/\n");
    }
}

#[test]
fn a_hold_that_was_never_in_effect_is_reported_while_a_flag_hides_it() {
    let mut machine = Machine::new("");
    machine.restart(&["--config", "rules.toml", "--retention-rule", OTHER], &[]);
    machine.reload(&rules(&[HOLD, OTHER]));
    let doctor = machine.doctor();
    assert!(doctor.contains("warn  retention_rule_hidden"), "{doctor}");
    assert!(doctor.contains(&format!("(1 in all, such as `{HOLD}`)")), "{doctor}");
    machine.reload(&rules(&[OTHER]));
    assert!(!machine.doctor().contains("retention_rule_hidden"));
}

#[test]
fn an_operator_sees_what_a_lost_rule_keeps_and_ends_the_wait() {
    let machine = Machine::with_hold();
    assert!(machine.reload("").contains("It keeps its data until 20"));
    machine.expect_log("would delete 1 and trim 0 of them, and remove 8 B");
    assert!(ask(&machine.admin, "GET /observer/retention", "").1.contains("would delete 1"));
    let listed = machine.does(&["retention", "rules", "--output", "json"]);
    assert_eq!(serde_json::from_str::<Value>(&listed).unwrap()["protections"][0]["rule"], HOLD);
    assert_eq!(machine.metric("retention_rules_lost"), 1.0);
    assert_eq!(machine.does(&["retention", "release"]), format!("{HOLD}\n"));
    assert_eq!(machine.metric("retention_rules_lost"), 0.0);
    assert_eq!(machine.ask("GET", "cases/1", ""), 404);
    machine.expect_log("a protection ends");
}

#[test]
fn a_file_can_be_cut_anywhere() {
    let whole =
        format!("# Holds\nconceal = false\nretention-rule = [\n  '{OTHER}',\n  '{HOLD}',\n]\n");
    let machine = Machine::with_hold();
    for (end, _) in whole.match_indices('\n') {
        machine.reload(&whole);
        machine.reload(&whole[..=end]);
        assert_eq!(machine.ask("GET", "cases/1", ""), 200, "{}", &whole[..end]);
    }
}

#[test]
fn a_rule_below_a_hidden_hold_removes_only_what_its_own_limits_demand() {
    let mut machine = Machine::with_hold();
    machine.ask("PUT", "cases/12", "a");
    machine.ask("POST", "cases/12", "b");
    machine
        .restart(&["--config", "rules.toml", "--retention-rule", "max-messages=1:cases/1*"], &[]);
    ask(&machine.admin, "POST /v1/admin/retention", "");
    assert!(ask(machine.url(), "GET /v1/stream/cases/12", "").1.ends_with("\r\n\r\nb"));
    assert_eq!(machine.ask("GET", "cases/1", ""), 200);
    // The file contains the hold, but a reload would not bring it back.
    let preview = machine.does(&["retention", "preview", "--config", "rules.toml"]);
    assert!(preview.contains("delete  1         8 B   cases/1\n"), "{preview}");
    assert!(preview.contains("because --retention-rule replaces the whole list"), "{preview}");
    machine.does(&["retention", "release"]);
    assert_eq!(machine.ask("GET", "cases/1", ""), 404);
}

#[test]
fn the_log_names_each_of_many_rules() {
    let holds: Vec<String> = (100..160).map(|n| format!("own-limits=replace:{n}/")).collect();
    let machine = Machine::new(&format!("retention-rule = {}", json!(holds)));
    machine.reload("");
    for hold in &holds {
        machine.expect_log(&format!("{hold} matches no"));
        machine.expect_log(&format!("`{hold}` is missing"));
    }
    let doctor = machine.doctor();
    assert_eq!(doctor.matches("warn  retention_rule_lost").count(), 11, "{doctor}");
    assert!(doctor.contains("60 retention rules are missing in all"), "{doctor}");
    machine.does(&["retention", "release"]);
    holds.iter().for_each(|hold| machine.expect_log(&format!("removed rule={hold}")));
}

#[test]
fn a_preview_takes_more_rules_than_fit_into_a_url() {
    let machine = Machine::with_hold();
    for name in ["logs/1", "logs/z/1"] {
        machine.ask("PUT", name, "a");
        machine.ask("POST", name, "b");
    }
    // They sort between the rule and its exemption.
    let others = (0..200).map(|n| format!("max-age=1d:logs/{}/{n}/", "m".repeat(400)));
    let mut all: Vec<String> = others.collect();
    all.extend(["max-messages=1:logs/", "own-limits=keep:logs/z/"].map(String::from));
    machine.write(&format!("retention-rule = {}", json!(all)));
    let preview = machine.does(&["retention", "preview", "--config", "rules.toml"]);
    assert!(preview.contains("applies to 3 streams with 12 B\nit would trim 1 and delete 1 of"));
    assert_eq!(preview.matches("applies to no existing stream").count(), 200);
}

#[test]
fn the_tools_do_not_count_the_stored_rules_as_a_stream() {
    let mut machine = Machine::with_hold();
    let other = Machine::new("");
    machine.server = None;
    for (arguments, expected) in [
        (&["log", "check", "data"][..], "1 streams, 1 messages of 8 B"),
        (&["backup", "data", "copy"], "1 stream, 1 message: clean"),
        (&["log", "export", "data", "-o", "export"], "1 stream, 8 B"),
        (&["log", "import", "export", "imported"], "1 stream, 8 B"),
        (&["log", "import", "export", &format!("{}/v1/stream", other.url())], ""),
    ] {
        let output = machine.command().args(arguments).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(text.contains(expected) && !text.contains("__ds/notes"), "{arguments:?}: {text}");
    }
    fs::remove_dir_all(machine.path("data")).unwrap();
    fs::rename(machine.path("imported"), machine.path("data")).unwrap();
    machine.restart(&[], &[]);
    assert_eq!(machine.ask("GET", "cases/1", ""), 200, "the export contains the rules");
}

#[test]
fn quotas_and_metrics_do_not_count_the_stored_rules() {
    let configuration = format!("{}quota = 'streams=1,bytes=8:*'", rules(&[HOLD]));
    let mut machine = Machine::new(&configuration);
    machine.restart(&["--config", "rules.toml"], &[]);
    assert_eq!(machine.ask("PUT", "cases/1", "evidence"), 201);
    assert_eq!(machine.metric("streams_stored"), 1.0);
    assert_eq!(machine.metric("storage_readable_bytes"), 8.0);
}

#[test]
fn an_export_of_a_prefix_keeps_the_ages_and_reveals_no_rules() {
    if !rig::require_linux("the time since boot") {
        return;
    }
    let mut machine = Machine::with_hold();
    machine.ask("PUT", "jobs/1", "a");
    machine.shift_last_clock(-10, false);
    machine.restart(&["--config", "rules.toml"], &[]);
    machine.server = None;
    machine.does(&["log", "export", "data", "--prefix", "jobs/", "-o", "export"]);
    assert!(!fs::read_to_string(machine.path("export")).unwrap().contains("retention-rules"));
    fs::remove_dir_all(machine.path("data")).unwrap();
    machine.does(&["log", "import", "export", "data"]);
    machine.restart(&[], &[]);
    assert_eq!(machine.metric("clock_corrections"), 1.0);
}

#[test]
fn a_deliberate_removal_waits_until_the_prefix_has_a_new_rule() {
    let machine = Machine::with_hold();
    machine.reload("retention-rule = []");
    assert_eq!(machine.ask("GET", "cases/1", ""), 200);
    machine.reload(&rules(&["own-limits=keep:cases/"]));
    assert_eq!(machine.ask("GET", "cases/1", ""), 404);
    machine.expect_log("a protection ends");
}

#[test]
fn a_setting_without_effect_says_so() {
    let mut machine = Machine::new("");
    machine.ask("PUT", "logs/audit/1", "a");
    let unmatched = "own-limits=keep:v1/stream/logs/audit/";
    let report = machine
        .reload(&format!("{}quota = 'streams=1:a,'", rules(&["max-age=6m:logs/", unmatched])));
    for warning in
        [&format!("{unmatched} matches no"), "streams=1:a, matches no", "6m means minutes"]
    {
        assert!(report.contains(warning), "{warning}: {report}");
    }
    assert!(!report.contains(":logs/ matches no"), "{report}");
    machine.restart(&["--config", "rules.toml", "--quota", "streams=9:logs/"], &[]);
    machine.expect_log("`quota` in the configuration file has no effect");
    machine.expect_log(&format!("{unmatched} matches no"));

    machine.reload("retention-rule = [");
    assert!(machine.doctor().contains("warn  reload_failed"));
    machine.reload("");
    assert!(!machine.doctor().contains("reload_failed"));
}

#[test]
fn a_new_server_warns_only_about_prefixes_that_can_delete_data() {
    let others = "restart-policy = 'restarts=100:orders/'\nquota = 'streams=9:users/'";
    let configuration = format!("{}{others}", rules(&[HOLD]));
    let machine = Machine::new(&configuration);
    machine.expect_log(&format!("{HOLD} matches no"));
    let report = machine.reload(&configuration);
    assert_eq!(report.matches("matches no").count(), 1, "{report}");

    machine.ask("PUT", "order/1", "a");
    let report = machine.reload(&configuration);
    for setting in ["--restart-policy for orders/", "--quota streams=9:users/"] {
        assert!(report.contains(&format!("{setting} matches no")), "{setting}: {report}");
    }
    machine.ask("PUT", "orders/1", "a");
    let report = machine.reload(&configuration);
    assert!(!report.contains("--restart-policy"), "{report}");
}

#[test]
fn a_new_server_warns_about_a_prefix_that_looks_mistaken() {
    let quotas = ["users/ada%40example.org/", "users/ada@example.org/", "users/*", "100%/"];
    let quotas = quotas.map(|prefix| format!("streams=1:{prefix}"));
    let configuration = format!("quota = {quotas:?}\nrestart-policy = 'restarts=9:a%20b/'");
    let machine = Machine::new(&configuration);
    machine.expect_log("--quota streams=1:users/ada%40example.org/ matches no");
    machine.expect_log("without percent-encoding");
    machine.expect_log("--restart-policy for a%20b/ matches no");
    let report = machine.reload(&configuration);
    assert_eq!(report.matches("matches no").count(), 2, "{report}");
}

#[test]
fn a_preview_shows_the_joint_effect_and_the_log_reports_it() {
    let machine = Machine::with_hold();
    for name in ["logs/1", "logs/audit/1"] {
        machine.ask("PUT", name, "a");
        machine.ask("POST", name, "b");
    }
    let new = ["max-messages=1:logs/", "own-limits=keep:logs/audit/", "own-limits=keep:log/"];
    assert_eq!(
        machine.does(&[&["retention", "preview"][..], &new].concat()),
        "EFFECT  MESSAGES  SIZE  STREAM\n\
         trim    1         1 B   logs/1\n\
         the change applies to 2 streams with 4 B\n\
         it would trim 1 and delete 0 of them, and remove 1 message with 1 B\n\
         own-limits=keep:log/ applies to no existing stream\n"
    );
    machine.write(&rules(&new));
    let preview = machine.does(&["retention", "preview", "--config", "rules.toml"]);
    assert!(preview.contains("delete  1         8 B   cases/1\n"), "{preview}");
    assert!(preview.contains("it would trim 1 and delete 1 of them"), "{preview}");
    machine.reload(&rules(&new));
    ask(&machine.admin, "POST /v1/admin/retention", "");
    machine.expect_log("max-messages=1:logs/: 1 trimmed, 0 deleted (logs/1)");
}

#[test]
fn a_step_of_the_clock_between_a_backup_and_its_restore_is_no_downtime() {
    if !rig::require_linux("the time since boot") {
        return;
    }
    let mut machine = Machine::new("");
    machine.ask("PUT", "a", "a");
    machine.restore_backup();
    machine.shift_last_clock(-10, false);
    for _ in 0..2 {
        machine.restart(&[], &[]);
        assert_eq!(machine.doctor().matches("warn  clock_stepped").count(), 1);
        assert_eq!(machine.metric("clock_corrections"), 1.0);
    }
    assert!(machine.metric("clock_lag_seconds").abs() < 3600.0);
}

#[test]
fn a_clock_that_has_gone_back_is_reported_and_its_correction_is_no_downtime() {
    if !rig::require_linux("the time since boot") {
        return;
    }
    let mut machine = Machine::new("");
    machine.shift_last_clock(10, true);
    machine.restart(&[], &[]);
    assert!(machine.doctor().contains("warn  clock_stepped: the clock has gone back"));
    machine.shift_last_clock(-11, true);
    machine.restart(&[], &[]);
    assert!(machine.doctor().contains("which does not count towards any age"));
}
