//! Settings that no longer exist. Each is refused as a flag, a key and a variable, because an
//! operator who still gives it relies on its effect.

/// The name of each removed flag, and its upgrade step.
const REMOVED: [(&str, &str); 2] = [
    (
        "jwt-grant-only",
        "Delete it: tokens now receive only the grants of --jwt-grant, unless you pass \
         --jwt-token-grants",
    ),
    (
        "no-batch",
        "Use --confined, which restricts every request to its own path, including batches, lists \
         and forks",
    ),
];

/// The rest of the sentence that refuses a setting, if the setting was removed.
pub(super) fn step(name: &str) -> Option<String> {
    let (_, step) = REMOVED.iter().find(|(removed, _)| *removed == name)?;
    Some(format!("was removed. {step}"))
}
