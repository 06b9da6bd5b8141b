//! An operator who changes the retention rules while the server runs.

use std::collections::BTreeMap;

use rand::Rng;
use rand::rngs::SmallRng;
use streamkeeper::{Retention, RetentionRule};

use super::faults::some_time;
use super::model::{Limits, Rule};
use super::plan::{Feature, pick};
use super::world::{DAY, World, duration};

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
        longest.map(|(_, rule)| *rule).unwrap_or_default()
    }

    pub(super) fn for_server(&self) -> Vec<RetentionRule> {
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
    let mut converted = RetentionRule::for_prefix(prefix).expect("a prefix").retention(limits);
    if let Some(time) = rule.delete_after {
        converted = converted.delete_after(duration(time));
    }
    if rule.replaces { converted.replace_own_limits() } else { converted }
}

/// Replaces all rules in some shifts.
pub(super) async fn change_sometimes(world: &World) {
    let mut rng = world.rng();
    if world.plan.has(Feature::Rules) && rng.random_ratio(1, 4) {
        some_time(&mut rng).await;
        set(world, Rules::draw(&mut rng));
    }
}

pub(super) fn set(world: &World, rules: Rules) {
    world.note(format!("the rules are now {rules:?}"));
    world.server().keeper.retention().set_rules(rules.for_server());
    world.add_rules(rules);
}
