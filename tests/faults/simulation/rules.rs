//! An operator who changes the retention rules while the server runs, and sometimes loses them by
//! accident.

use std::collections::BTreeMap;
use std::rc::Rc;

use rand::RngExt;
use rand::rngs::SmallRng;
use streamkeeper::protocol::stream::RetentionRules;
use streamkeeper::{Retention, RetentionRule, Streamkeeper};
use streamkeeper_server::protection::{RuleGuard, RuleOrigin};

use super::client::Client;
use super::faults::some_time;
use super::model::{Limits, Rule};
use super::plan::{Feature, pick};
use super::reads::{Mode, Start};
use super::state::{DAY, HOUR, Millis, Simulation, duration};

/// Rules by their prefix.
#[derive(Debug, Clone, Default)]
pub(super) struct Rules(BTreeMap<&'static str, Rule>);

impl Rules {
    /// Draws rules that shorten and lengthen what the streams ask for.
    fn draw(rng: &mut SmallRng) -> Self {
        let age = |days: i64| Limits { age: Some(days * DAY), ..Limits::default() };
        let messages = |count| Limits { messages: Some(count), ..Limits::default() };
        let bytes = |bytes| Limits { bytes: Some(bytes), ..Limits::default() };
        let supplies = |limits| Rule { limits, ..Rule::default() };
        let replaces = |limits| Rule { limits, replaces: true, ..Rule::default() };
        let deletes = |days: i64| Rule { delete_after: Some(days * DAY), ..Rule::default() };
        let choices = [
            ("rings/", [supplies(messages(6)), replaces(age(5))]),
            ("rings/b", [replaces(bytes(8_000)), supplies(age(2))]),
            ("journals/", [supplies(age(10)), supplies(messages(20))]),
            ("answers/", [Rule { replaces: true, ..deletes(2) }, deletes(1)]),
            ("forks/", [deletes(3), supplies(bytes(1_000))]),
        ];
        let mut choose = |rules: &[Rule]| rng.random_bool(0.5).then(|| pick(rng, rules));
        let chosen = choices.iter().filter_map(|(prefix, rules)| Some((*prefix, choose(rules)?)));
        Self(chosen.collect())
    }

    /// Returns the rule with the longest prefix of a name.
    pub(super) fn of(&self, name: &str) -> Rule {
        let longest = self.0.iter().rfind(|(prefix, _)| name.starts_with(**prefix));
        longest.map_or_default(|(_, rule)| *rule)
    }

    /// The rules for the day after these were lost: those that keep data, without their limits.
    fn protections(&self) -> Self {
        let holds = self.0.iter().filter(|(_, rule)| rule.replaces);
        Self(
            holds
                .map(|(prefix, _)| (*prefix, Rule { replaces: true, ..Rule::default() }))
                .collect(),
        )
    }

    fn for_server(&self) -> RetentionRules {
        self.0.iter().map(|(prefix, rule)| for_server(prefix, rule)).collect()
    }
}

fn for_server(prefix: &str, rule: &Rule) -> RetentionRule {
    let limits = [
        rule.limits.age.map(|age| Retention::max_age(duration(age))),
        rule.limits.messages.map(Retention::max_messages),
        rule.limits.bytes.map(Retention::max_bytes),
    ];
    let limits = limits.into_iter().flatten().fold(Retention::default(), Retention::and);
    let mut converted =
        RetentionRule::new(streamkeeper::Prefix::from_plain(prefix)).retention(limits);
    if let Some(time) = rule.delete_after {
        converted = converted.delete_after(duration(time));
    }
    if rule.replaces { converted.replace_own_limits() } else { converted }
}

/// A way to lose all rules of the configuration file.
#[derive(Debug, Clone, Copy)]
enum Accident {
    /// The file is empty, or is not given.
    NoFile,
    /// Another file, or a flag, has a rule for another prefix.
    OtherRule,
}

/// The configuration of the server.
#[derive(Default)]
pub(super) struct Operator {
    /// The rules that the operator wants.
    wanted: Rules,
    /// The present accident, and its time plus the downtime since.
    accident: Option<(Accident, Millis)>,
    /// Whether the server has had the chance to store the wanted rules.
    is_remembered: bool,
}

impl Operator {
    /// Returns what the server finds at a start or a reload.
    pub(super) fn configuration(&self) -> RetentionRules {
        let limits = Limits { messages: Some(1), ..Limits::default() };
        let other = Rules([("tmp/", Rule { limits, ..Rule::default() })].into());
        match self.accident {
            None => self.wanted.for_server(),
            Some((Accident::NoFile, _)) => RetentionRules::default(),
            Some((Accident::OtherRule, _)) => other.for_server(),
        }
    }
}

/// In some shifts, replaces all rules or loses them.
pub(super) async fn change_sometimes(sim: &Simulation) {
    let mut rng = sim.rng();
    if !sim.plan.has(Feature::Rules) || !rng.random_ratio(1, 3) {
        return;
    }
    some_time(&mut rng).await;
    if have_accident_sometimes(sim) {
        reload(sim).await;
    } else if !sim.plan.has(Feature::Accidents) || sim.operator.borrow().is_remembered {
        set(sim, Rules::draw(&mut rng)).await;
    }
}

pub(super) fn start_by_accident_sometimes(sim: &Simulation) {
    have_accident_sometimes(sim);
}

/// During an accident, sometimes keeps the server down for longer than a protection lasts. Returns
/// the downtime.
pub(super) fn prolong_during_accident(sim: &Simulation, downtime: Millis) -> Millis {
    let mut operator = sim.operator.borrow_mut();
    let Some((_, since)) = &mut operator.accident else { return downtime };
    let downtime = pick(&mut sim.rng(), &[downtime, 30 * HOUR]);
    *since += downtime;
    downtime
}

fn have_accident_sometimes(sim: &Simulation) -> bool {
    let mut rng = sim.rng();
    let mut operator = sim.operator.borrow_mut();
    if !sim.plan.has(Feature::Accidents) || !operator.is_remembered || !rng.random_ratio(1, 3) {
        return false;
    }
    let accident = pick(&mut rng, &[Accident::NoFile, Accident::OtherRule]);
    sim.note(format!("the rules are lost: {accident:?}"));
    operator.accident = Some((accident, sim.now()));
    operator.is_remembered = false;
    sim.add_rules(operator.wanted.protections());
    true
}

/// Checks late in the day that an accident has cost no data. Then repairs the configuration,
/// sometimes only after the protections have ended.
pub(super) async fn end_accident(sim: &Rc<Simulation>) {
    let Some((_, since)) = sim.operator.borrow().accident else { return };
    let server = sim.server();
    sim.skip_to(since + 22 * HOUR).await;
    server.guard.check(&server.keeper).await;
    let lost = server.guard.lost();
    for prefix in sim.operator.borrow().wanted.protections().0.keys() {
        let is_protected = lost.iter().any(|lost| lost.rule().prefix() == *prefix);
        assert!(is_protected, "the protection of {prefix} has ended early");
    }
    let mut client = Client::reliable(sim);
    for name in sim.names() {
        client.read(&name, Start::Beginning, Mode::Head).await;
    }
    if client.rng.random_ratio(1, 4) && sim.allowed_delay() == 0 {
        sim.add_rules(Rules::default());
        // A process that is killed has not stored all of its running time.
        sim.skip_to(since + 26 * HOUR).await;
        server.guard.check(&server.keeper).await;
        assert_eq!(server.guard.lost(), [], "a protection lasts for a day");
    }
    let wanted = sim.operator.borrow().wanted.clone();
    set(sim, wanted).await;
}

/// Notes that the server has stored its rules, at a time without faults.
pub(super) async fn remember(sim: &Simulation) {
    let server = sim.server();
    server.guard.check(&server.keeper).await;
    let mut operator = sim.operator.borrow_mut();
    operator.is_remembered = operator.accident.is_none();
}

pub(super) async fn set(sim: &Simulation, rules: Rules) {
    sim.note(format!("the rules are now {rules:?}"));
    sim.add_rules(rules.clone());
    sim.operator.replace(Operator { wanted: rules, accident: None, is_remembered: false });
    reload(sim).await;
}

async fn reload(sim: &Simulation) {
    let server = sim.server();
    let rules = sim.operator.borrow().configuration();
    server.guard.reload(&server.keeper, &rules, &RuleOrigin::default());
    release_unwanted(sim, &server.guard, &server.keeper).await;
    server.guard.check(&server.keeper).await;
}

/// Ends the protections of the rules that the operator has removed on purpose.
pub(super) async fn release_unwanted(sim: &Simulation, guard: &RuleGuard, keeper: &Streamkeeper) {
    if sim.operator.borrow().accident.is_none() && !guard.lost().is_empty() {
        guard.release(keeper).await;
    }
}
