//! Every kind of request under every rule, over HTTP/1.1 and HTTP/2, against the real binary.
//!
//! `requests.rs` has the table of requests, and this file the table of rules. A rule derives its
//! expectation from the columns of a request, so a new request is checked by all rules.
//!
//! A seed selects base paths, stream names and the order of requests. Odd seeds use TLS, and each
//! second pair of seeds the log storage.
//!
//! | variable | meaning | default |
//! |---|---|---|
//! | `STREAMKEEPER_MATRIX_SEEDS` | number of seeds | 1 |
//! | `STREAMKEEPER_SEED` | first seed | 1 |

mod cell;
mod client;
mod requests;
mod rules;
mod server;

use std::ops::Range;

use streamkeeper_testkit::rig;

use self::rules::{access, headers, lifecycle, limits};

fn seeds() -> Range<u64> {
    rig::seeds("STREAMKEEPER_MATRIX_SEEDS", 1)
}

/// Makes a test of each rule. A rule returns its server, with the cells that were wrong.
macro_rules! rules {
    ($($test:ident: $rule:path,)*) => {$(
        #[tokio::test]
        async fn $test() {
            for seed in seeds() {
                Box::pin($rule(seed)).await.judge();
            }
        }
    )*};
}

rules! {
    requests_need_exactly_their_grants: access::permissions,
    concealed_refusals_look_like_missing_streams: access::concealment,
    tenants_see_their_own_names: access::tenants,
    a_signature_covers_one_operation: access::signatures,
    requests_end_when_their_key_is_revoked: access::revocation,
    requests_end_when_their_credential_expires: access::expiry,
    both_versions_of_http_get_the_same_response: headers::versions,
    only_allowed_origins_and_hosts_get_access: headers::origins,
    shared_caches_store_only_public_data: headers::caching,
    each_request_is_counted_once: headers::metrics,
    large_heads_and_bodies_are_refused: limits::sizes,
    requests_beyond_the_rate_are_refused: limits::rate,
    only_live_requests_need_a_live_slot: limits::live_slots,
    live_reads_get_half_of_a_connection: limits::connection_share,
    quotas_refuse_only_what_does_not_fit: limits::quotas,
    live_requests_follow_their_stream_to_its_end: lifecycle::closure,
    live_requests_notice_a_deletion: lifecycle::deletion,
    requests_are_served_while_the_server_drains: lifecycle::drain,
    a_shutdown_ends_live_requests_and_answers_others: lifecycle::shutdown,
}
