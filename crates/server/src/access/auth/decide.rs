//! Maps actions to the permissions that they need.

use streamkeeper_auth::{AccessGrant, Permission, Principal, Scope};
use streamkeeper_http::{Access, Action, Resource};

/// Whether the grants of a principal allow an access.
pub(super) fn allows(principal: &Principal, access: &Access<'_>) -> bool {
    let is_operator = || principal.may_all(Permission::Admin, "");
    match access.action {
        // Alerts send operators to the backlogs. The errors in them still need `Read`.
        Action::InspectSubscription if is_operator() => true,
        Action::Subscribe | Action::Append if access.is_inspection && is_operator() => true,
        // The streams of the subscription are checked later, when they are known.
        Action::InspectSubscription | Action::ManageSubscription | Action::Claim => {
            principal.grants.have(Permission::Subscribe)
        }
        // The request is rejected afterwards, and the response reveals no stream.
        Action::Unknown => !principal.grants.is_empty(),
        // Each entry is checked later.
        Action::Batch => !principal.grants.is_empty(),
        Action::ReadKeys | Action::Acknowledge => true,
        action => {
            needed(action).is_some_and(|all| all.iter().all(|one| has(principal, *one, access)))
        }
    }
}

/// Names the grant that a principal lacks for an access, without its tenant.
pub(super) fn lack(principal: &Principal, access: &Access<'_>) -> Option<String> {
    let shown = |name: &str| name.strip_prefix(&principal.tenant).map(str::to_owned);
    let scope = match access.resource {
        Resource::Stream(name) => Scope::Name(shown(name.as_str())?),
        Resource::Streams { prefix } => Scope::Prefix(shown(prefix)?),
        _ => return None,
    };
    let needed = needed(access.action)?.iter().copied();
    let actions = needed.filter(|one| !has(principal, *one, access)).collect();
    Some(format!("the credential lacks the grant `{}`", AccessGrant { actions, scope }))
}

/// The permissions for an action on streams.
fn needed(action: Action) -> Option<&'static [Permission]> {
    use Permission::{Append, Close, Create, Delete, Fork, List, Read, Subscribe};
    Some(match action {
        Action::Read | Action::Inspect => &[Read],
        Action::Create => &[Create],
        Action::Fork => &[Fork, Read],
        Action::Append => &[Append],
        Action::Close => &[Close],
        Action::AppendAndClose => &[Append, Close],
        Action::Delete | Action::EraseInherited => &[Delete],
        Action::List | Action::ListAll => &[List, Read],
        Action::Subscribe => &[Subscribe, Read],
        // Deny actions that are added later until this function handles them.
        _ => return None,
    })
}

fn has(principal: &Principal, permission: Permission, access: &Access<'_>) -> bool {
    match access.resource {
        Resource::Stream(name) => principal.may(permission, name.as_str()),
        // Each name on the page is checked separately.
        Resource::Streams { prefix } if access.action == Action::List => {
            principal.may_some(permission, prefix)
        }
        Resource::Streams { prefix } => principal.may_all(permission, prefix),
        _ => false,
    }
}
