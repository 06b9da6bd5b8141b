//! Names the setting of NATS behind a refusal. NATS's own messages do not.

/// A part of a refusal, and its cure. Errors of a connection have no numbers.
const CURES: &[(&str, &str)] = &[
    ("connections exceeded", "raise `max_connections` in NATS: each node needs three"),
    ("maximum subscriptions exceeded", "raise `max_subscriptions` in NATS"),
    ("maximum control line exceeded", "raise `max_control_line` in NATS"),
    ("too many tokens", "raise `max_subscription_tokens` in NATS"),
    (
        "maximum number of streams reached",
        "raise the account's `max_streams`: a cluster needs one for each shard, and one more",
    ),
    ("maximum consumers limit reached", "raise the account's `max_consumers`"),
    (
        "requires a stream config to have max bytes",
        "turn off the account's `max_bytes_required`: shards have no fixed size",
    ),
    (
        "insufficient storage resources",
        "raise the account's `max_file`, or the servers' `max_file_store`",
    ),
    ("placement, miscellaneous issue", "check whether the servers have reached `max_ha_assets`"),
];

/// Adds the cure to an error that a limit of NATS has caused.
pub(crate) fn with_cure(error: String) -> String {
    match CURES.iter().find(|(refusal, _)| error.contains(refusal)) {
        Some((_, cure)) => format!("{error}; {cure}"),
        None => error,
    }
}
