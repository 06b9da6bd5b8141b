//! No value of a claim can widen a grant with placeholders.

use std::collections::BTreeMap;

use proptest::prelude::*;
use streamkeeper_auth::{AccessGrant, Permission, Scope};

/// The claims `a` and `b` of one token.
type Holder = BTreeMap<&'static str, String>;

/// Joins a few of these parts.
fn text_of(parts: &'static [&str], most: usize) -> impl Strategy<Value = String> {
    proptest::collection::vec(proptest::sample::select(parts), 0..=most)
        .prop_map(|all| all.concat())
}

fn holder() -> impl Strategy<Value = Holder> {
    let value = || text_of(&["x", "x", "x", "-", "/", "*", "%2F", " ", "{a}", "{b}", "é"], 2);
    (value(), value()).prop_map(|(a, b)| Holder::from([("a", a), ("b", b)]))
}

fn template() -> impl Strategy<Value = AccessGrant> {
    (text_of(&["{a}", "{b}", "/", "/", "-", "x"], 5), any::<bool>()).prop_map(
        |(text, is_prefix)| {
            let scope = if is_prefix { Scope::Prefix(text) } else { Scope::Name(text) };
            AccessGrant { actions: [Permission::Read].into_iter().collect(), scope }
        },
    )
}

fn fill(template: &AccessGrant, holder: &Holder) -> Option<AccessGrant> {
    template.for_claims(|name| holder.get(name).cloned())
}

fn text(grant: &AccessGrant) -> &str {
    let (Scope::Name(text) | Scope::Prefix(text)) = &grant.scope;
    text
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5000))]

    #[test]
    fn holders_with_different_claims_share_no_stream(
        template in template(), one in holder(), other in holder(),
    ) {
        let is_used = |name: &str| text(&template).contains(&format!("{{{name}}}"));
        let differ = one.iter().any(|(name, value)| is_used(name) && other[name] != *value);
        if let (Some(first), Some(second)) = (fill(&template, &one), fill(&template, &other)) {
            // Two scopes share a stream exactly if one contains the shortest name of the other.
            let share = first.scope.contains(text(&second)) || second.scope.contains(text(&first));
            prop_assert_eq!(share, !differ, "{} and {}", first, second);
        }
    }

    #[test]
    fn a_value_is_inserted_literally_or_not_at_all(holder in holder()) {
        let filled = fill(&"read:o/{a}/u/{b}/".parse().unwrap(), &holder);
        let is_plain = holder.values().all(|value| !value.is_empty() && !value.contains('/'));
        let expected = Scope::Prefix(format!("o/{}/u/{}/", holder["a"], holder["b"]));
        prop_assert_eq!(filled.map(|grant| grant.scope), is_plain.then_some(expected));
    }
}

#[test]
fn the_subject_replaces_only_its_own_placeholder() {
    let grant: AccessGrant = "read:{{sub}}/{other}*".parse().unwrap();
    assert_eq!(grant.for_subject("ada").unwrap().to_string(), "read:{ada}/{other}*");
}

#[test]
fn a_segment_may_repeat_one_claim_but_not_mix_two() {
    let holder = Holder::from([("a", "x".to_owned()), ("b", "y".to_owned())]);
    let filled =
        |template: &str| fill(&template.parse().unwrap(), &holder).map(|it| it.to_string());
    assert_eq!(filled("read:{a}-{a}/").as_deref(), Some("read:x-x/"));
    assert_eq!(filled("read:{a}-{b}/"), None);
}
