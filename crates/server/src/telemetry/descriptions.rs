//! The declarations of all metrics. Prometheus shows their texts as `HELP`, and `tests/tidy`
//! generates the tables of `docs/reference/metrics.md` from them.

use metrics::Unit;

use Kind::{Counter, Gauge, Histogram};
use Start::{Labels, Later, Zero};

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A number that only grows.
    Counter,
    /// A current value.
    Gauge,
    /// A distribution.
    Histogram,
}

/// The time from which a metric exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// From the start, as 0, so that an alert sees its first increase.
    Zero,
    /// From its first value: it is measured on request, or belongs to an optional part.
    Later,
    /// From its first value, as one series for each combination of values of these labels.
    Labels(&'static [&'static str]),
}

/// The type, start, name and text of each metric. Names follow the conventions of Prometheus: they
/// contain the unit, and those of counters end with `_total`.
#[rustfmt::skip]
pub const METRICS: &[(Kind, Start, &str, &str)] = &[
    // Traffic
    (Counter, Labels(&["operation", "status"]), "streamkeeper_requests_total", "Requests, by operation and class of status"),
    (Histogram, Labels(&["operation"]), "streamkeeper_request_duration_seconds", "Time from the request headers to the response headers"),
    (Counter, Labels(&["status"]), "streamkeeper_batch_entries_total", "Batch entries, counted on every node that handles them. The batch itself, or a line of a live batch, counts as one `append` request"),
    (Counter, Labels(&["code"]), "streamkeeper_batches_refused_total", "Batches refused with `invalid_batch` or `too_many_entries`"),
    (Counter, Zero, "streamkeeper_received_bytes_total", "Bytes from clients"),
    (Counter, Zero, "streamkeeper_sent_bytes_total", "Bytes to clients"),
    (Gauge, Zero, "streamkeeper_connections", "Open connections"),
    (Gauge, Zero, "streamkeeper_live_readers", "Open long-polls, SSE reads and raw reads"),
    (Gauge, Zero, "streamkeeper_live_appends", "Open live appends and live batches"),
    (Counter, Labels(&["gap"]), "streamkeeper_early_appends_total", "Producer appends that waited for their predecessor: `closed` if it arrived, otherwise `refused`"),
    (Counter, Labels(&["form"]), "streamkeeper_compression_bytes_total", "Page bytes before (`plain`) and after (`compressed`) compression"),
    (Counter, Zero, "streamkeeper_erased_messages_total", "Erased messages"),
    (Counter, Labels(&["outcome"]), "streamkeeper_webhook_deliveries_total", "Webhook calls"),
    (Counter, Zero, "streamkeeper_webhook_circuits_opened_total", "Subscriptions whose webhook failed five times in a row"),
    // Limits
    (Counter, Zero, "streamkeeper_requests_limited_total", "Requests beyond --max-request-rate"),
    (Counter, Zero, "streamkeeper_appends_limited_total", "Appends beyond --max-append-rate"),
    (Counter, Labels(&["quota"]), "streamkeeper_quota_refusals_total", "Requests beyond --quota or --max-stream-bytes"),
    (Counter, Zero, "streamkeeper_connections_refused_total", "Connections beyond --max-connections, --max-connections-per-address or --max-connection-rate"),
    (Counter, Labels(&["cause"]), "streamkeeper_connections_ended_total", "Connections closed because of a timeout, --min-rate or an HTTP/2 flood guard"),
    (Counter, Zero, "streamkeeper_live_reads_refused_total", "Live reads beyond a reader limit"),
    (Counter, Zero, "streamkeeper_live_appends_refused_total", "Live appends beyond --max-live-appends"),
    (Counter, Zero, "streamkeeper_memory_refusals_total", "Connections and requests refused because --memory is nearly used up"),
    (Counter, Zero, "streamkeeper_future_epochs_refused_total", "Appends of temporary producers whose epoch is more than a year ahead"),
    (Counter, Zero, "streamkeeper_long_parameters_refused_total", "Requests to the observer or the admin API with a prefix or search text that is longer than a stream's name can be"),
    (Counter, Zero, "streamkeeper_body_timeouts_total", "Request bodies that were too slow"),
    (Counter, Zero, "streamkeeper_arriving_bodies_refused_total", "Request bodies refused because too many others were still arriving"),
    (Counter, Zero, "streamkeeper_commits_held_up_total", "Appends delayed because of --max-journal"),
    (Counter, Zero, "streamkeeper_journal_limit_refusals_total", "Appends refused because of --max-journal"),
    (Counter, Zero, "streamkeeper_file_limit_refusals_total", "Appends refused for lack of file descriptors"),
    (Counter, Zero, "streamkeeper_subscription_streams_unlinked_total", "Changes of streams that had to wait because a subscription was full"),
    (Counter, Zero, "streamkeeper_webhook_calls_queued_total", "Webhook calls that waited because of the limits on concurrent calls"),
    // Storage and memory
    (Gauge, Later, "streamkeeper_storage_writable", "1 if appends are accepted, otherwise 0"),
    (Gauge, Later, "streamkeeper_storage_problems", "Storage problems, as listed by `/readyz`"),
    (Histogram, Later, "streamkeeper_commit_duration_seconds", "Time until a commit is durable"),
    (Histogram, Later, "streamkeeper_sync_duration_seconds", "Disk sync time per commit"),
    (Histogram, Later, "streamkeeper_commit_records", "Records per commit"),
    (Gauge, Later, "streamkeeper_storage_readable_bytes", "With `--storage log`: messages that can be read. Inherited messages count only for their source"),
    (Gauge, Later, "streamkeeper_storage_fork_bytes", "With `--storage log`: trimmed or deleted messages that remain only for forks"),
    (Gauge, Later, "streamkeeper_storage_garbage_bytes", "With `--storage log`: garbage in compacted segments"),
    (Gauge, Later, "streamkeeper_disk_size_bytes", "Size of the file system of the data"),
    (Gauge, Later, "streamkeeper_disk_free_bytes", "Free space on the file system of the data"),
    (Gauge, Later, "streamkeeper_disk_reserve_bytes", "Preallocated reserve for a full disk"),
    (Gauge, Zero, "streamkeeper_journal_segments_waiting", "Full journal segments that wait for compaction"),
    (Gauge, Later, "streamkeeper_journal_spare_bytes", "Compacted journal segment that is kept for reuse"),
    (Gauge, Later, "streamkeeper_memory_bytes", "Resident memory of the process"),
    (Gauge, Later, "streamkeeper_memory_limit_bytes", "The value of --memory"),
    (Gauge, Later, "streamkeeper_pending_bytes", "Bytes of pending requests"),
    (Gauge, Later, "streamkeeper_pending_bytes_limit", "The value of --max-pending"),
    (Gauge, Zero, "streamkeeper_outgoing_bytes", "Bytes that unread responses hold, out of --max-outgoing"),
    (Gauge, Zero, "streamkeeper_tail_cache_bytes", "Size of the cache of the newest messages"),
    (Gauge, Zero, "streamkeeper_response_cache_bytes", "Size of the response cache"),
    (Counter, Zero, "streamkeeper_page_cache_hits_total", "Pages served from the response cache"),
    // Streams and supervision
    (Gauge, Labels(&["version"]), "streamkeeper_build_info", "Always 1"),
    (Gauge, Later, "streamkeeper_streams_stored", "With `--storage log`: all streams, including deleted ones that forks still read"),
    (Gauge, Later, "streamkeeper_streams_awake", "Active streams, whose actor is running"),
    (Gauge, Later, "streamkeeper_streams_quarantined", "Streams in quarantine, because they have crashed too often"),
    (Gauge, Later, "streamkeeper_streams_suspended", "Streams that refuse appends after a crash: in quarantine, or more than 5 s before their restart"),
    (Gauge, Later, "streamkeeper_most_producers", "The highest number of producers in one stream, without temporary ones, or 0 while it is below 100,000. The limit is 500,000"),
    (Counter, Zero, "streamkeeper_stream_started_total", "Stream actors that started"),
    (Counter, Zero, "streamkeeper_stream_stopped_total", "Stream actors that stopped"),
    (Counter, Zero, "streamkeeper_stream_dormant_total", "Streams that became dormant"),
    (Counter, Zero, "streamkeeper_stream_woken_total", "Dormant streams that became active again"),
    (Counter, Labels(&["cause"]), "streamkeeper_stream_crashed_total", "Stream crashes"),
    (Counter, Zero, "streamkeeper_stream_restarting_total", "Restarts after a crash"),
    (Counter, Labels(&["cause"]), "streamkeeper_stream_quarantined_total", "Quarantines that began"),
    (Counter, Zero, "streamkeeper_stream_released_total", "Quarantines that ended"),
    (Counter, Labels(&["cause"]), "streamkeeper_stream_escalated_total", "Crashes after which all streams were restarted"),
    (Counter, Zero, "streamkeeper_stream_degraded_total", "Streams whose storage became unavailable"),
    (Counter, Zero, "streamkeeper_stream_resumed_total", "Streams whose storage became available again"),
    (Gauge, Later, "streamkeeper_process_restarts", "Restarts of supervisors and schedulers"),
    (Counter, Zero, "streamkeeper_stream_expired_total", "Streams deleted because their TTL or expiry time had passed"),
    (Counter, Zero, "streamkeeper_stream_deleted_by_rule_total", "Streams deleted by `delete-after` of a retention rule"),
    (Counter, Zero, "streamkeeper_retention_failures_total", "Failed attempts of retention to trim or delete a stream"),
    (Gauge, Later, "streamkeeper_retention_rules_lost", "Lost rules that still keep their data"),
    (Gauge, Later, "streamkeeper_clock_lag_seconds", "Lead of the machine's clock over the server's, after a step; negative if it is behind"),
    (Gauge, Later, "streamkeeper_clock_corrections", "Steps of the clock by which stored times are corrected. Beyond 64, small ones are joined"),
    (Counter, Zero, "streamkeeper_trims_total", "Trims by retention or on request"),
    (Counter, Zero, "streamkeeper_trimmed_messages_total", "Messages that trims have removed"),
    (Counter, Zero, "streamkeeper_trimmed_bytes_total", "Bytes of messages that trims have removed"),
    // Backlog
    (Gauge, Labels(&["subscription"]), "streamkeeper_backlog_streams", "Streams with data that is not acknowledged, including running and failing ones"),
    (Gauge, Labels(&["subscription"]), "streamkeeper_backlog_bytes", "Bytes that are not acknowledged"),
    (Gauge, Labels(&["subscription"]), "streamkeeper_backlog_running_streams", "Pending streams that a worker or a webhook has"),
    (Gauge, Labels(&["subscription"]), "streamkeeper_backlog_runnable_streams", "Streams that run or could run now"),
    (Gauge, Labels(&["subscription"]), "streamkeeper_backlog_failing_streams", "Pending streams whose last attempt has failed"),
    (Gauge, Labels(&["subscription"]), "streamkeeper_backlog_oldest_seconds", "Longest time that a pending stream has waited without an acknowledgement. A restart may shorten it"),
    (Gauge, Labels(&["subscription"]), "streamkeeper_subscription_workers", "Workers that hold a stream or ask for one. A claim or a webhook call counts while it lasts"),
    (Gauge, Later, "streamkeeper_subscriptions_unmeasured", "Subscriptions that these gauges omit, because their storage fails or they have not answered within 3 s"),
    // Failures
    (Counter, Labels(&["reason"]), "streamkeeper_auth_failures_total", "Requests refused by authentication"),
    (Gauge, Labels(&["code"]), "streamkeeper_warnings", "1 while `/readyz` has this warning"),
    (Counter, Zero, "streamkeeper_jwks_fetch_failures_total", "Failed fetches of --jwks"),
    (Counter, Zero, "streamkeeper_acme_failures_total", "Failed ACME orders"),
    (Counter, Zero, "streamkeeper_tls_failures_total", "Failed TLS handshakes"),
    (Counter, Zero, "streamkeeper_accept_failures_total", "Failures to accept a connection"),
    (Counter, Zero, "streamkeeper_handler_panics_total", "Requests ended by a bug; the log has the details"),
    (Counter, Zero, "streamkeeper_connection_panics_total", "Connections ended by a bug; the log has the details"),
    (Counter, Labels(&["task"]), "streamkeeper_task_failed_total", "Panics of short-lived background tasks"),
    (Counter, Labels(&["cause"]), "streamkeeper_storage_faults_total", "Calls of the storage that panicked or timed out: `panic` or `timeout`"),
    (Counter, Zero, "streamkeeper_log_damage_total", "Damage found in the files of the log"),
    (Counter, Zero, "streamkeeper_log_lines_dropped_total", "Log lines that standard error did not accept"),
    (Counter, Zero, "streamkeeper_clock_jumps_total", "Jumps of the machine's clock"),
    // Archive
    (Gauge, Later, "streamkeeper_archive_lag_seconds", "Age of the oldest acknowledged data that a restore would lack"),
    (Gauge, Later, "streamkeeper_archive_lag_bytes", "Journal bytes not yet uploaded"),
    (Gauge, Later, "streamkeeper_archive_backlog_bytes", "Journal files that are kept only until they are uploaded; at most --archive-backlog"),
    (Gauge, Later, "streamkeeper_archive_replay_bytes", "Journal bytes that a restore would replay; limited by --archive-replay"),
    (Counter, Labels(&["operation", "outcome"]), "streamkeeper_archive_requests_total", "Uploads by object kind (`step`, `journal`, `filed`, `cut`, `keys`, `log`) and downloads (`read`); `ok` or `failed`"),
    (Counter, Labels(&["kind"]), "streamkeeper_archive_sent_bytes_total", "Uploaded bytes"),
    (Gauge, Later, "streamkeeper_archive_last_cut_timestamp_seconds", "Time of the newest manifest (a complete list of files)"),
    (Gauge, Later, "streamkeeper_archive_oldest_cut_timestamp_seconds", "Earliest time that can be restored; follows --archive-history"),
    (Counter, Labels(&["kind"]), "streamkeeper_archive_deleted_objects_total", "Objects deleted from the archive"),
    (Gauge, Later, "streamkeeper_archive_stalled_jobs", "Jobs that keep failing: the number of `archive_stalled` warnings in `/readyz`"),
    (Gauge, Later, "streamkeeper_archive_damaged_objects", "Objects that the last audit found missing or damaged"),
    (Gauge, Later, "streamkeeper_archive_local_bytes", "Compacted files on the disk; limited by --local-bytes"),
    (Gauge, Later, "streamkeeper_archive_offloaded_bytes", "Compacted files that are only in the archive"),
    (Counter, Later, "streamkeeper_archive_received_bytes_total", "Bytes of offloaded files read from the archive"),
    (Gauge, Later, "streamkeeper_archive_cache_bytes", "Cached parts of offloaded files; at most --archive-cache"),
    (Gauge, Later, "streamkeeper_archive_reads_waiting", "Reads that wait for the archive; at most --archive-reads"),
    (Counter, Labels(&["cause"]), "streamkeeper_archive_read_failures_total", "Failed reads of offloaded files: `busy`, `timeout` or `store`"),
    // Cluster
    (Gauge, Later, "streamkeeper_cluster_nodes", "Live nodes of the cluster, as seen by this one"),
    (Gauge, Later, "streamkeeper_cluster_shards", "Shards of this node"),
    (Gauge, Later, "streamkeeper_cluster_shards_without_owner", "Shards that no node serves"),
    (Gauge, Later, "streamkeeper_cluster_shards_missing", "Shards whose stream JetStream has lost"),
    (Gauge, Later, "streamkeeper_cluster_shards_degraded", "Shards with a replica that is unreachable or behind"),
    (Gauge, Later, "streamkeeper_cluster_journal_bytes", "Size of this node's shard journals, which a takeover would read; about 4 MiB each at most"),
    (Counter, Later, "streamkeeper_cluster_relayed_total", "Requests forwarded to another node"),
];

/// Describes all metrics to the installed recorder, and creates those that start at zero.
pub(super) fn describe() {
    for &(kind, start, name, text) in METRICS {
        let has = |unit: &str| name.split('_').any(|word| word == unit);
        let unit = [Unit::Bytes, Unit::Seconds].into_iter().find(|unit| has(unit.as_str()));
        metrics::with_recorder(|recorder| match kind {
            Counter => recorder.describe_counter(name.into(), unit, text.into()),
            Gauge => recorder.describe_gauge(name.into(), unit, text.into()),
            Histogram => recorder.describe_histogram(name.into(), unit, text.into()),
        });
        match (start, kind) {
            (Zero, Counter) => metrics::counter!(name).increment(0),
            (Zero, Gauge) => metrics::gauge!(name).increment(0.0),
            _ => {}
        }
    }
    metrics::gauge!("streamkeeper_build_info", "version" => env!("CARGO_PKG_VERSION")).set(1.0);
}

#[cfg(test)]
mod tests {
    use metrics_exporter_prometheus::PrometheusBuilder;

    use super::*;

    #[test]
    fn a_new_server_has_exactly_the_metrics_that_start_at_zero() {
        let recorder = PrometheusBuilder::new().build_recorder();
        metrics::with_local_recorder(&recorder, describe);
        let page = recorder.handle().render();
        for &(kind, start, name, text) in METRICS {
            assert_eq!(kind == Counter, name.ends_with("_total"), "{name}");
            assert_eq!(page.contains(&format!("\n{name} 0\n")), start == Zero, "{name}");
            assert!(start != Zero || page.contains(&format!("# HELP {name} {text}\n")), "{name}");
        }
        assert!(page.contains("streamkeeper_log_damage_total 0"), "{page}");
        assert!(page.contains("streamkeeper_build_info{version=\"0."), "{page}");
    }
}
