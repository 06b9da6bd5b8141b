//! The table of all metrics: their types, their start, and the texts that Prometheus shows as
//! `HELP`.

use metrics::Unit;

use Kind::{Counter, Gauge, Histogram};
use Start::{Later, Zero};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Counter,
    Gauge,
    Histogram,
}

/// The time from which a metric exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Start {
    /// From the start, as 0, so that an alert sees its first increase.
    Zero,
    /// From its first value: it has labels, is measured on request, or belongs to an optional part.
    Later,
}

/// Names follow the conventions of Prometheus: they contain the unit, and those of counters end
/// with `_total`.
#[rustfmt::skip]
const METRICS: &[(Kind, Start, &str, &str)] = &[
    (Gauge, Later, "streamkeeper_build_info", "Always 1, with the version of the server as a label"),
    (Counter, Later, "streamkeeper_requests_total", "Requests, by operation and class of status"),
    (Histogram, Later, "streamkeeper_request_duration_seconds", "Time from the head of a request to the head of its response"),
    (Counter, Later, "streamkeeper_batch_entries_total", "Entries of batch requests, by class of status"),
    (Counter, Later, "streamkeeper_batches_refused_total", "Batch requests that are malformed or have too many entries, by error code"),
    (Counter, Zero, "streamkeeper_received_bytes_total", "Bytes read from the sockets of clients"),
    (Counter, Zero, "streamkeeper_sent_bytes_total", "Bytes written to the sockets of clients"),
    (Counter, Zero, "streamkeeper_page_cache_hits_total", "Reads that found their page in the response cache"),
    (Gauge, Zero, "streamkeeper_connections", "Open connections"),
    (Gauge, Zero, "streamkeeper_live_readers", "Reads that wait for data: long-polls, server-sent events and raw reads"),
    (Gauge, Zero, "streamkeeper_live_appends", "Appends whose messages are stored as they arrive (--max-live-appends)"),
    (Counter, Zero, "streamkeeper_live_appends_refused_total", "Live appends beyond --max-live-appends"),
    (Counter, Zero, "streamkeeper_memory_refusals_total", "Connections and requests refused because --memory is nearly used up"),
    (Gauge, Later, "streamkeeper_streams_stored", "Stored streams, including deleted ones that forks still read"),
    (Gauge, Later, "streamkeeper_storage_readable_bytes", "Messages that can be read in the stream that stores them"),
    (Gauge, Later, "streamkeeper_storage_fork_bytes", "Trimmed or deleted messages that are kept only for forks"),
    (Gauge, Later, "streamkeeper_storage_garbage_bytes", "Space in compacted segments that nothing needs any more"),
    (Gauge, Later, "streamkeeper_streams_awake", "Streams with a running actor; the others are dormant"),
    (Gauge, Later, "streamkeeper_most_producers", "Highest number of producers with chosen ids in one stream, or 0 while it is below a fifth of the limit"),
    (Gauge, Later, "streamkeeper_streams_quarantined", "Streams in quarantine, because they have crashed too often"),
    (Gauge, Later, "streamkeeper_streams_suspended", "Streams that refuse appends after a crash: in quarantine, or more than 5 s before their restart"),
    (Counter, Zero, "streamkeeper_stream_expired_total", "Streams that were deleted because their TTL or expiry time had passed"),
    (Counter, Zero, "streamkeeper_stream_deleted_by_rule_total", "Streams that a retention rule has deleted (delete-after)"),
    (Counter, Zero, "streamkeeper_trims_total", "Removals of a stream's oldest messages, by retention or on request"),
    (Counter, Zero, "streamkeeper_trimmed_messages_total", "Messages that trims have removed"),
    (Counter, Zero, "streamkeeper_trimmed_bytes_total", "Bytes of messages that trims have removed"),
    (Gauge, Later, "streamkeeper_process_restarts", "Restarts of the processes below the top supervisor"),
    (Histogram, Later, "streamkeeper_commit_duration_seconds", "Time to make a batch of records durable"),
    (Histogram, Later, "streamkeeper_sync_duration_seconds", "Time to sync a batch to disk, which is most of its commit"),
    (Histogram, Later, "streamkeeper_commit_records", "Records that share one commit"),
    (Gauge, Zero, "streamkeeper_journal_segments_waiting", "Full journal segments that wait for compaction"),
    (Gauge, Later, "streamkeeper_journal_spare_bytes", "Size of a compacted journal segment that is kept for reuse"),
    (Gauge, Later, "streamkeeper_disk_reserve_bytes", "Preallocated space, used to reclaim space on a full disk"),
    (Gauge, Later, "streamkeeper_archive_lag_seconds", "Age of the oldest acknowledged data that a restore from the archive would lack"),
    (Gauge, Later, "streamkeeper_archive_lag_bytes", "Bytes of the journal that the archive lacks"),
    (Gauge, Later, "streamkeeper_archive_backlog_bytes", "Journal files that are kept only until they are uploaded (--archive-backlog)"),
    (Gauge, Later, "streamkeeper_archive_replay_bytes", "Journal that a restore has to read (--archive-replay)"),
    (Counter, Later, "streamkeeper_archive_requests_total", "Uploads and reads of the archive, by operation and outcome"),
    (Counter, Later, "streamkeeper_archive_sent_bytes_total", "Bytes uploaded to the archive, by kind"),
    (Gauge, Later, "streamkeeper_archive_last_cut_timestamp_seconds", "Time of the newest complete list of files in the archive"),
    (Gauge, Later, "streamkeeper_archive_oldest_cut_timestamp_seconds", "Earliest time that can be restored from the archive (--archive-history)"),
    (Counter, Later, "streamkeeper_archive_deleted_objects_total", "Objects deleted from the archive, by kind"),
    (Gauge, Later, "streamkeeper_archive_stalled_jobs", "Jobs of the archive that fail, as listed by /readyz"),
    (Gauge, Later, "streamkeeper_archive_damaged_objects", "Missing or damaged objects of the archive"),
    (Gauge, Later, "streamkeeper_archive_local_bytes", "Compacted history on the disk (--local-bytes)"),
    (Gauge, Later, "streamkeeper_archive_offloaded_bytes", "Compacted history that is only in the archive"),
    (Counter, Later, "streamkeeper_archive_received_bytes_total", "Bytes of history read from the archive"),
    (Gauge, Later, "streamkeeper_archive_cache_bytes", "Cached history from the archive (--archive-cache)"),
    (Gauge, Later, "streamkeeper_archive_reads_waiting", "Reads that wait for the archive (--archive-reads)"),
    (Counter, Later, "streamkeeper_archive_read_failures_total", "Failed reads of the archive, by cause"),
    (Counter, Later, "streamkeeper_webhook_deliveries_total", "Webhook calls, by result"),
    (Gauge, Later, "streamkeeper_pending_bytes", "Bytes of pending requests"),
    (Gauge, Later, "streamkeeper_pending_bytes_limit", "The limit of pending requests (--max-pending)"),
    (Gauge, Later, "streamkeeper_memory_bytes", "Resident memory of the process"),
    (Gauge, Later, "streamkeeper_memory_limit_bytes", "Memory that limits and caches must fit into (--memory)"),
    (Gauge, Later, "streamkeeper_storage_problems", "Number of storage problems, as listed by /readyz"),
    (Counter, Zero, "streamkeeper_log_damage_total", "Damage found in the files of the log"),
    (Gauge, Later, "streamkeeper_storage_writable", "Whether appends are accepted"),
    (Gauge, Later, "streamkeeper_disk_size_bytes", "Size of the file system of the data"),
    (Gauge, Later, "streamkeeper_disk_free_bytes", "Free space on the file system of the data"),
    (Gauge, Later, "streamkeeper_cluster_nodes", "Live nodes, as seen by this one"),
    (Gauge, Later, "streamkeeper_cluster_shards", "Shards that this node serves"),
    (Gauge, Later, "streamkeeper_cluster_shards_without_owner", "Shards that no node serves"),
    (Gauge, Later, "streamkeeper_cluster_journal_bytes", "Size of the journals of the shards of this node"),
    (Gauge, Later, "streamkeeper_cluster_shards_missing", "Shards whose stream JetStream has lost"),
    (Counter, Later, "streamkeeper_cluster_relayed_total", "Requests forwarded to the node that owns their stream"),
    (Counter, Later, "streamkeeper_auth_failures_total", "Requests that were refused by authentication, by reason"),
    (Counter, Zero, "streamkeeper_requests_limited_total", "Requests beyond --max-request-rate"),
    (Counter, Zero, "streamkeeper_appends_limited_total", "Appends beyond --max-append-rate"),
    (Counter, Zero, "streamkeeper_erased_messages_total", "Messages that were erased"),
    (Counter, Later, "streamkeeper_quota_refusals_total", "Requests beyond --quota or --max-stream-bytes, by exceeded limit"),
    (Counter, Zero, "streamkeeper_connections_refused_total", "Connections beyond --max-connections, --max-connections-per-address or --max-connection-rate"),
    (Counter, Later, "streamkeeper_connections_ended_total", "Connections that the server has ended, by cause"),
    (Counter, Zero, "streamkeeper_acme_failures_total", "Failed attempts to get a certificate by ACME"),
    (Counter, Zero, "streamkeeper_tls_failures_total", "Failed TLS handshakes"),
    (Counter, Later, "streamkeeper_stream_crashed_total", "Crashes of streams, by cause"),
    (Counter, Zero, "streamkeeper_stream_restarting_total", "Restarts of streams"),
    (Counter, Zero, "streamkeeper_stream_started_total", "Starts of tasks of streams"),
    (Counter, Zero, "streamkeeper_stream_stopped_total", "Stops of tasks of streams"),
    (Counter, Zero, "streamkeeper_stream_dormant_total", "Tasks of streams that were stopped because they were idle"),
    (Counter, Zero, "streamkeeper_stream_woken_total", "Dormant streams that became active"),
    (Counter, Later, "streamkeeper_stream_quarantined_total", "Streams that were put in quarantine, by cause"),
    (Counter, Zero, "streamkeeper_stream_released_total", "Streams whose quarantine has ended"),
    (Counter, Later, "streamkeeper_stream_escalated_total", "Crashes after which all streams were restarted, by cause"),
    (Counter, Zero, "streamkeeper_stream_degraded_total", "Streams whose storage became unavailable"),
    (Counter, Zero, "streamkeeper_stream_resumed_total", "Streams whose storage became available again"),
    (Counter, Later, "streamkeeper_task_failed_total", "Panics of short tasks, by task"),
    (Counter, Later, "streamkeeper_storage_faults_total", "Calls of the storage that panicked or timed out, by cause"),
    (Counter, Zero, "streamkeeper_clock_jumps_total", "Jumps of the machine's clock"),
    (Gauge, Later, "streamkeeper_clock_lag_seconds", "Lead of the machine's clock over the server's; negative if it is behind"),
    (Gauge, Later, "streamkeeper_clock_corrections", "Steps of the clock by which stored times are corrected"),
    (Gauge, Later, "streamkeeper_retention_rules_lost", "Retention rules that were lost by accident, and still keep their data"),
    (Counter, Zero, "streamkeeper_future_epochs_refused_total", "Appends of temporary producers whose epoch is more than a year ahead"),
    (Counter, Zero, "streamkeeper_long_parameters_refused_total", "Requests of operators with a parameter that is longer than a stream's name"),
    (Gauge, Zero, "streamkeeper_response_cache_bytes", "Size of the cache of bytes that responses share"),
    (Gauge, Zero, "streamkeeper_tail_cache_bytes", "Size of the cache of the newest messages"),
    (Counter, Later, "streamkeeper_early_appends_total", "Appends that waited for their predecessor, by result"),
    (Counter, Zero, "streamkeeper_webhook_circuits_opened_total", "Webhooks that failed five times in a row"),
    (Counter, Zero, "streamkeeper_webhook_calls_queued_total", "Webhook calls that waited for other calls to end"),
    (Counter, Zero, "streamkeeper_subscription_streams_unlinked_total", "Streams beyond a subscription's limit"),
    (Counter, Zero, "streamkeeper_commits_held_up_total", "Appends that were slowed down by --max-journal"),
    (Counter, Zero, "streamkeeper_journal_limit_refusals_total", "Appends that were refused by --max-journal"),
    (Counter, Zero, "streamkeeper_file_limit_refusals_total", "Appends refused for lack of file descriptors"),
    (Counter, Later, "streamkeeper_compression_bytes_total", "Size of pages before and after compression"),
    (Counter, Zero, "streamkeeper_live_reads_refused_total", "Live reads beyond a limit of readers"),
    (Counter, Zero, "streamkeeper_body_timeouts_total", "Request bodies that were too slow"),
    (Counter, Zero, "streamkeeper_arriving_bodies_refused_total", "Bodies refused while too many were arriving"),
    (Counter, Zero, "streamkeeper_accept_failures_total", "Failures to accept a connection"),
    (Counter, Zero, "streamkeeper_connection_panics_total", "Connections that were ended by a bug"),
    (Counter, Zero, "streamkeeper_handler_panics_total", "Requests that were ended by a bug"),
    (Counter, Zero, "streamkeeper_jwks_fetch_failures_total", "Failed fetches of --jwks"),
    (Counter, Zero, "streamkeeper_log_lines_dropped_total", "Log lines that standard error did not accept"),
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
            assert!(start == Later || page.contains(&format!("# HELP {name} {text}\n")), "{name}");
        }
        assert!(page.contains("streamkeeper_log_damage_total 0"), "{page}");
        assert!(page.contains("streamkeeper_build_info{version=\"0."), "{page}");
    }
}
