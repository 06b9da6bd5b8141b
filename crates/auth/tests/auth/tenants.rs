//! Compares the warning about a key file with a naive definition, for random tenants.

use proptest::prelude::*;
use streamkeeper_auth::keys::tenant;
use streamkeeper_auth::{Grants, KeyEntry, KeyFile};
use streamkeeper_protocol::Timestamp;

fn key((tenant, is_revoked): &(String, bool)) -> KeyEntry {
    let now = Timestamp::from_millis(0);
    let entry = KeyEntry::for_certificate("id", "name", &Grants::NONE, now);
    KeyEntry { tenant: tenant.clone(), revoked_at: is_revoked.then(|| now.to_rfc3339()), ..entry }
}

proptest! {
    #[test]
    fn a_file_causes_a_warning_exactly_if_a_valid_key_without_a_slash_contains_another_tenant(
        keys in proptest::collection::vec(("[a1/:]{0,3}", any::<bool>()), 0..6),
    ) {
        let begins_another = |tenant: &String| {
            keys.iter().any(|(other, _)| other != tenant && other.starts_with(tenant))
        };
        let expected = keys.iter().any(|(tenant, is_revoked)| {
            !is_revoked && !tenant.is_empty() && !tenant.ends_with('/') && begins_another(tenant)
        });
        let warning = tenant::of_file(&KeyFile { keys: keys.iter().map(key).collect() });
        prop_assert_eq!(warning.is_some(), expected, "{:?}", warning);
    }
}

#[test]
fn a_new_key_causes_a_warning_unless_its_tenant_ends_with_a_slash() {
    let warning = tenant::of_new_key;
    assert_eq!(warning("acme/"), None);
    assert!(warning("acme").unwrap().contains("does not end with a slash"));
    assert!(warning("").unwrap().contains("not confined"));
}
