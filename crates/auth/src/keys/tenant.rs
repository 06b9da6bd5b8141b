//! Warnings about tenants that do not keep customers apart.
//!
//! A tenant is a plain prefix, so `org1` also contains the streams of `org12`. Such keys are valid,
//! because a prefix such as `acme:` is safe, and existing keys must keep working.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use super::KeyFile;

/// The warning about a tenant that was given for a new key, if it needs one.
pub fn of_new_key(tenant: &str) -> Option<String> {
    if tenant.is_empty() {
        return Some("the tenant is empty, so the key is not confined to any customer".to_owned());
    }
    let tenant = lacks_slash(tenant).then(|| tenant.escape_debug())?;
    Some(format!(
        "the tenant `{tenant}` does not end with a slash, so the key also reaches the streams of \
         tenants such as `{tenant}2/`; revoke it, and create one with the tenant `{tenant}/`"
    ))
}

/// The warning about the keys of a file that reach the streams of another tenant, if there are any.
pub fn of_file(file: &KeyFile) -> Option<String> {
    // The streams of a tenant outlast its revoked keys.
    let tenants: BTreeSet<&str> = file.keys.iter().map(|key| key.tenant.as_str()).collect();
    let keys = file.keys.iter().filter(|key| key.revoked_at.is_none() && lacks_slash(&key.tenant));
    let mut overlaps = keys.filter_map(|key| {
        // In sorted order, the texts that begin with a prefix follow it directly.
        let next = tenants.range::<&str, _>((Excluded(key.tenant.as_str()), Unbounded)).next()?;
        next.starts_with(&key.tenant).then_some((key, next))
    });
    let (key, other) = overlaps.next()?;
    let further = match overlaps.count() {
        0 => String::new(),
        count => format!(" (further keys with this fault: {count})"),
    };
    Some(format!(
        "the key {} reaches the streams of the tenant `{}`, because its own tenant `{}` does not \
         end with a slash{further}",
        key.id.escape_debug(),
        other.escape_debug(),
        key.tenant.escape_debug(),
    ))
}

fn lacks_slash(tenant: &str) -> bool {
    !tenant.is_empty() && !tenant.ends_with('/')
}
