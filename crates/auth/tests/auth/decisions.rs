//! Compares the decisions with a naive definition, for random grants and names.

use proptest::prelude::*;
use streamkeeper_auth::{
    AccessGrant, Grants, InvalidGrant, Permission, Permissions, Principal, Scope,
};

/// Generates names from few characters, so that they often share prefixes. Includes the characters
/// that grants escape.
fn name() -> impl Strategy<Value = String> {
    "[ab/*% ,:é]{0,5}"
}

fn action() -> impl Strategy<Value = Permission> {
    proptest::sample::select(&Permission::ALL[..])
}

fn grant() -> impl Strategy<Value = AccessGrant> {
    let actions = proptest::collection::vec(action(), 1..4);
    (actions, name(), any::<bool>()).prop_filter_map(
        "a name is not empty",
        |(actions, name, prefix)| {
            let scope = if prefix { Scope::Prefix(name) } else { Scope::Name(name) };
            (scope != Scope::Name(String::new()))
                .then(|| AccessGrant { actions: actions.into_iter().collect(), scope })
        },
    )
}

fn grants() -> impl Strategy<Value = Grants> {
    proptest::collection::vec(grant(), 0..4).prop_map(Grants::from_iter)
}

/// The naive definition of what grants allow.
fn means(grants: &Grants, action: Permission, name: &str) -> bool {
    grants.iter().any(|grant| {
        grant.actions.contain(action)
            && match &grant.scope {
                Scope::Name(one) => one.as_bytes() == name.as_bytes(),
                Scope::Prefix(prefix) => {
                    name.len() >= prefix.len()
                        && name.as_bytes()[..prefix.len()] == *prefix.as_bytes()
                }
            }
    })
}

proptest! {
    #[test]
    fn a_grant_is_read_as_it_is_written(grant in grant()) {
        prop_assert_eq!(grant.to_string().parse::<AccessGrant>(), Ok(grant));
    }

    #[test]
    fn several_are_read_as_they_are_written(grants in grants()) {
        prop_assert_eq!(grants.to_string().parse::<Grants>(), Ok(grants));
    }

    #[test]
    fn only_what_a_grant_says_is_allowed(grants in grants(), action in action(), name in name()) {
        prop_assert_eq!(grants.allow(action, &name), means(&grants, action, &name));
    }

    #[test]
    fn one_more_grant_takes_nothing_away(
        grants in grants(), more in grant(), action in action(), name in name()
    ) {
        let both: Grants = grants.iter().cloned().chain([more]).collect();
        prop_assert!(!grants.allow(action, &name) || both.allow(action, &name));
    }

    #[test]
    fn a_prefix_that_is_covered_is_allowed_whatever_follows(
        grants in grants(), action in action(), prefix in name(), rest in name()
    ) {
        let name = format!("{prefix}{rest}");
        if grants.cover(action, &prefix) {
            prop_assert!(grants.allow(action, &name));
        }
        if grants.allow(action, &name) {
            prop_assert!(grants.meet(action, &prefix));
            prop_assert!(grants.have(action));
        }
    }

    #[test]
    fn a_prefix_is_covered_or_met_exactly_if_names_below_it_are_allowed(
        grants in grants(), action in action(), prefix in "[ab/]{0,2}"
    ) {
        // No grant names this character, so only one for the whole prefix allows the name.
        let is_covered = means(&grants, action, &format!("{prefix}z"));
        prop_assert_eq!(grants.cover(action, &prefix), is_covered);
        let principal = Principal::anonymous(grants.clone());
        prop_assert_eq!(principal.may_all(action, &prefix), is_covered);
        let shortest_names = grants.iter().map(|grant| match &grant.scope {
            Scope::Name(name) | Scope::Prefix(name) => name,
        });
        let mut below = shortest_names.filter(|name| name.starts_with(&prefix));
        let is_met = is_covered || below.any(|name| means(&grants, action, name));
        prop_assert_eq!(grants.meet(action, &prefix), is_met);
        prop_assert_eq!(principal.may_some(action, &prefix), is_met);
        prop_assert_eq!(grants.is_empty(), grants.iter().next().is_none());
    }

    #[test]
    fn a_tenant_reaches_nothing_outside_of_its_prefix(
        grants in grants(), action in action(), name in name(), tenant in "[ab]/"
    ) {
        let principal = Principal { tenant: tenant.clone(), ..Principal::anonymous(grants.clone()) };
        if principal.may(action, &name) || principal.may_all(action, &name) {
            prop_assert!(name.starts_with(&tenant));
        }
        prop_assert_eq!(principal.may(action, &format!("{tenant}{name}")), grants.allow(action, &name));
        if principal.may_some(action, &name) {
            prop_assert!(name.starts_with(&tenant) || tenant.starts_with(&name));
        }
        if grants.allow(action, &name) {
            for prefix in ["", &tenant[..1], &tenant, &format!("{tenant}{name}")] {
                prop_assert!(principal.may_some(action, prefix), "{prefix}");
            }
        }
        let has_action = grants.iter().any(|grant| grant.actions.contain(action));
        prop_assert_eq!(principal.may_some(action, ""), has_action);
    }

    #[test]
    fn nothing_that_is_read_panics(text in "\\PC{0,20}") {
        let _ = text.parse::<Grants>();
    }
}

#[test]
fn the_star_is_everything_but_administration() {
    let grants: Grants = "*:*".parse().unwrap();
    for action in Permission::ALL {
        assert_eq!(grants.allow(action, "any/name"), action != Permission::Admin, "{action}");
    }
    assert_eq!(
        "*,admin:*".parse::<AccessGrant>().unwrap().actions,
        Permissions::from_iter(Permission::ALL)
    );
    assert_eq!("read,*:*".parse(), Ok(grants));
}

#[test]
fn only_the_set_without_permissions_is_empty() {
    assert!(Permissions::NONE.is_empty() && !Permissions::NONE.with(Permission::Read).is_empty());
}

#[test]
fn a_grant_for_a_subject_includes_no_stream_of_another_one() {
    for (template, subject, expected) in [
        ("read:users/{sub}/", "ada", Some("read:users/ada/")),
        ("read:inbox/{sub}", "ada", Some("read:inbox/ada")),
        ("read:news", "ada/x", Some("read:news")),
        ("read:users/{sub}/", "bob/x", None),
        ("read:users/{sub}/", "", None),
        ("read:users/{sub}*", "ada", None),
    ] {
        let grant = template.parse::<AccessGrant>().unwrap().for_subject(subject);
        assert_eq!(grant.map(|it| it.to_string()).as_deref(), expected, "{template} for {subject}");
    }
}

#[test]
fn a_slash_or_a_star_at_the_end_makes_a_prefix() {
    for (text, allowed, denied) in [
        ("read:a", "a", "a/b"),
        ("read:a/", "a/b", "a"),
        ("read:a*", "ab", "b"),
        ("read:a/*", "a/", "a"),
        ("read:a%2F", "a/", "a/b"),
        ("read:a%2A", "a*", "ab"),
        ("read:a%20b", "a b", "a"),
        ("read:x:y", "x:y", "x"),
    ] {
        let grants: Grants = text.parse().unwrap();
        assert!(grants.allow(Permission::Read, allowed), "{text} {allowed}");
        assert!(!grants.allow(Permission::Read, denied), "{text} {denied}");
    }
    for bad in ["read", ":a", "read:", "fly:a", "read,:a", "READ:a", "read:%FF"] {
        assert!(bad.parse::<Grants>().is_err(), "{bad}");
    }
}

#[test]
fn two_grants_are_not_taken_for_one_with_a_strange_name() {
    for text in ["read:a delete:b", "read:a\tdelete:b", "read: a", "read:a/\n"] {
        assert_eq!(text.parse::<AccessGrant>(), Err(InvalidGrant::Form(text.to_owned())));
    }
}
