//! Descriptions of the metrics, which Prometheus shows as `HELP`.

use metrics::Unit;

/// The name and the description of each metric. Names follow the conventions of Prometheus: they
/// end with the type and contain the unit.
const METRICS: &[(&str, &str)] = &[
    ("streamkeeper_requests_total", "Requests, by operation and class of status"),
    (
        "streamkeeper_request_duration_seconds",
        "Time from the head of a request to the head of its response",
    ),
    ("streamkeeper_received_bytes_total", "Bytes read from the sockets of clients"),
    ("streamkeeper_sent_bytes_total", "Bytes written to the sockets of clients"),
    ("streamkeeper_page_cache_hits_total", "Reads that found their page in the cache of pages"),
    ("streamkeeper_connections", "Open connections"),
    (
        "streamkeeper_live_readers",
        "Reads that wait for data: long-polls, server-sent events and raw reads",
    ),
    (
        "streamkeeper_live_appends",
        "Appends whose messages are stored as they arrive (--max-live-appends)",
    ),
    ("streamkeeper_live_appends_refused_total", "Live appends beyond --max-live-appends"),
    ("streamkeeper_streams_awake", "Streams with a running actor; the others are dormant"),
    (
        "streamkeeper_streams_quarantined",
        "Streams in quarantine, because they have crashed too often",
    ),
    ("streamkeeper_process_restarts", "Restarts of the processes below the top supervisor"),
    ("streamkeeper_commit_duration_seconds", "Time to make a batch of records durable"),
    (
        "streamkeeper_sync_duration_seconds",
        "Time to sync a batch to disk, which is most of its commit",
    ),
    ("streamkeeper_commit_records", "Records that share one commit"),
    ("streamkeeper_journal_segments_waiting", "Full journal segments that wait for compaction"),
    (
        "streamkeeper_journal_spare_bytes",
        "Size of a compacted journal segment that is kept for reuse",
    ),
    ("streamkeeper_disk_reserve_bytes", "Preallocated space, used to reclaim space on a full disk"),
    (
        "streamkeeper_archive_lag_seconds",
        "Age of the oldest acknowledged data that a restore from the archive would lack",
    ),
    ("streamkeeper_archive_lag_bytes", "Bytes of the journal that the archive lacks"),
    (
        "streamkeeper_archive_backlog_bytes",
        "Journal files that are kept only until they are uploaded (--archive-backlog)",
    ),
    ("streamkeeper_archive_replay_bytes", "Journal that a restore has to read (--archive-replay)"),
    (
        "streamkeeper_archive_requests_total",
        "Uploads and reads of the archive, by operation and outcome",
    ),
    ("streamkeeper_archive_sent_bytes_total", "Bytes uploaded to the archive, by kind"),
    (
        "streamkeeper_archive_last_cut_timestamp_seconds",
        "Time of the newest complete list of files in the archive",
    ),
    (
        "streamkeeper_archive_oldest_cut_timestamp_seconds",
        "Earliest time that can be restored from the archive (--archive-history)",
    ),
    ("streamkeeper_archive_deleted_objects_total", "Objects deleted from the archive, by kind"),
    ("streamkeeper_archive_stalled_jobs", "Jobs of the archive that fail, as listed by /readyz"),
    ("streamkeeper_archive_damaged_objects", "Missing or damaged objects of the archive"),
    ("streamkeeper_archive_local_bytes", "Compacted history on the disk (--local-bytes)"),
    ("streamkeeper_archive_offloaded_bytes", "Compacted history that is only in the archive"),
    ("streamkeeper_archive_received_bytes_total", "Bytes of history read from the archive"),
    ("streamkeeper_archive_cache_bytes", "Cached history from the archive (--archive-cache)"),
    ("streamkeeper_archive_reads_waiting", "Reads that wait for the archive (--archive-reads)"),
    ("streamkeeper_archive_read_failures_total", "Failed reads of the archive, by cause"),
    ("streamkeeper_webhook_deliveries_total", "Webhook calls, by result"),
    ("streamkeeper_pending_bytes", "Bytes of pending requests"),
    ("streamkeeper_pending_bytes_limit", "The limit of pending requests (--max-pending)"),
    ("streamkeeper_memory_bytes", "Resident memory of the process"),
    ("streamkeeper_memory_limit_bytes", "Memory that limits and caches must fit into (--memory)"),
    ("streamkeeper_storage_problems", "Number of storage problems, as listed by /readyz"),
    ("streamkeeper_log_damage_total", "Damage found in the files of the log"),
    ("streamkeeper_storage_writable", "Whether appends are accepted"),
    ("streamkeeper_disk_size_bytes", "Size of the file system of the data"),
    ("streamkeeper_disk_free_bytes", "Free space on the file system of the data"),
    ("streamkeeper_cluster_nodes", "Live nodes, as seen by this one"),
    ("streamkeeper_cluster_shards", "Shards that this node serves"),
    ("streamkeeper_cluster_shards_without_owner", "Shards that no node serves"),
    ("streamkeeper_cluster_relayed_total", "Requests forwarded to the node that owns their stream"),
    ("streamkeeper_auth_failures_total", "Requests that were refused by authentication, by reason"),
    ("streamkeeper_requests_limited_total", "Requests beyond --max-request-rate"),
    ("streamkeeper_appends_limited_total", "Appends beyond --max-append-rate"),
    ("streamkeeper_erased_messages_total", "Messages that were erased"),
    (
        "streamkeeper_quota_refusals_total",
        "Requests beyond --quota or --max-stream-bytes, by exceeded limit",
    ),
    (
        "streamkeeper_connections_refused_total",
        "Connections beyond --max-connections, --max-connections-per-address or --max-connection-rate",
    ),
    ("streamkeeper_connections_ended_total", "Connections that the server has ended, by cause"),
    ("streamkeeper_acme_failures_total", "Failed attempts to get a certificate by ACME"),
    ("streamkeeper_tls_failures_total", "Failed TLS handshakes"),
    ("streamkeeper_stream_crashed_total", "Crashes of streams, by cause"),
    ("streamkeeper_stream_restarting_total", "Restarts of streams"),
    ("streamkeeper_stream_started_total", "Starts of tasks of streams"),
    ("streamkeeper_stream_stopped_total", "Stops of tasks of streams"),
    (
        "streamkeeper_stream_dormant_total",
        "Tasks of streams that were stopped because they were idle",
    ),
    ("streamkeeper_stream_woken_total", "Dormant streams that became active"),
    ("streamkeeper_stream_quarantined_total", "Streams that were put in quarantine, by cause"),
    ("streamkeeper_stream_released_total", "Streams whose quarantine has ended"),
    (
        "streamkeeper_stream_escalated_total",
        "Crashes after which all streams were restarted, by cause",
    ),
    ("streamkeeper_stream_degraded_total", "Streams whose storage became unavailable"),
    ("streamkeeper_stream_resumed_total", "Streams whose storage became available again"),
    ("streamkeeper_task_failed_total", "Panics of short tasks, by task"),
    ("streamkeeper_clock_jumps_total", "Jumps of the machine's clock"),
    ("streamkeeper_tail_cache_bytes", "Size of the cache of the newest messages"),
    ("streamkeeper_early_appends_total", "Appends that waited for their predecessor, by result"),
    ("streamkeeper_webhook_circuits_opened_total", "Webhook hosts that failed repeatedly"),
    ("streamkeeper_subscription_streams_unlinked_total", "Streams beyond a subscription's limit"),
    ("streamkeeper_commits_held_up_total", "Appends that were slowed down by --max-journal"),
    ("streamkeeper_journal_limit_refusals_total", "Appends that were refused by --max-journal"),
    ("streamkeeper_file_limit_refusals_total", "Appends refused for lack of file descriptors"),
    ("streamkeeper_compression_bytes_total", "Size of pages before and after compression"),
    ("streamkeeper_live_reads_refused_total", "Live reads beyond a limit of readers"),
    ("streamkeeper_body_timeouts_total", "Request bodies that were too slow"),
    ("streamkeeper_arriving_bodies_refused_total", "Bodies refused while too many were arriving"),
    ("streamkeeper_accept_failures_total", "Failures to accept a connection"),
    ("streamkeeper_connection_panics_total", "Connections that were ended by a bug"),
    ("streamkeeper_handler_panics_total", "Requests that were ended by a bug"),
    ("streamkeeper_jwks_fetch_failures_total", "Failed fetches of --jwks"),
    ("streamkeeper_log_lines_dropped_total", "Log lines that standard error did not accept"),
];

/// Describes all metrics to the installed recorder.
pub(super) fn describe() {
    metrics::with_recorder(|recorder| {
        for (name, text) in METRICS.iter().copied() {
            let unit = unit(name);
            match name {
                _ if name.ends_with("_total") => {
                    recorder.describe_counter(name.into(), unit, text.into());
                }
                _ if is_histogram(name) => {
                    recorder.describe_histogram(name.into(), unit, text.into());
                }
                _ => recorder.describe_gauge(name.into(), unit, text.into()),
            }
        }
    });
}

fn is_histogram(name: &str) -> bool {
    let is_gauge = name.starts_with("streamkeeper_archive_");
    !is_gauge && (name.ends_with("_seconds") || name.ends_with("_records"))
}

fn unit(name: &str) -> Option<Unit> {
    let has = |unit: &str| name.split('_').any(|word| word == unit);
    match (has("bytes"), has("seconds")) {
        (true, _) => Some(Unit::Bytes),
        (_, true) => Some(Unit::Seconds),
        _ => None,
    }
}
